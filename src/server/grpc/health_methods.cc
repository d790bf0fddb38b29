// grpc.health.v1.Health, for load balancers and orchestrators.
#include <grpc/health/v1/health.pb.h>

#include <memory>
#include <string>
#include <vector>

#include "server/grpc/answer.h"
#include "server/grpc/services.h"

namespace flux::server::grpc {
namespace {

namespace health = ::grpc::health::v1;
using health::HealthCheckResponse;
using rpc::CallPtr;

// Strangers may ask, so they may not send much.
constexpr size_t kHealthBytesMax = 4_KiB;
// How often a node with watchers looks whether it is ready.
constexpr Micros kLookInterval = Millis(1'000);

HealthCheckResponse::ServingStatus status_of(const std::vector<api::Check>& checks) {
  const bool ready = std::all_of(checks.begin(), checks.end(), [](const api::Check& check) { return check.ok; });
  return ready ? HealthCheckResponse::SERVING : HealthCheckResponse::NOT_SERVING;
}

void answer_status(const CallPtr& call, HealthCheckResponse::ServingStatus status, bool is_last) {
  HealthCheckResponse response;
  response.set_status(status);
  is_last ? answer(*call, response) : send(*call, response);
}

// Tells the watchers of one loop about every change. While there are any, the node looks once in each interval.
class Watchers : public std::enable_shared_from_this<Watchers> {
 public:
  explicit Watchers(const LoopServices& services) : services_(services) {}

  void add(const CallPtr& call) {
    calls_.push_back(call);
    call->when_cancelled([self = shared_from_this(), gone = call.get()] {
      std::erase_if(self->calls_, [gone](const CallPtr& each) { return each.get() == gone; });
    });
    if (known_ != HealthCheckResponse::UNKNOWN) answer_status(call, known_, false);
    if (!std::exchange(is_looking_, true)) look();
  }

 private:
  void look() {
    services_.admin->readiness(
        [self = shared_from_this()](const std::vector<api::Check>& checks) { self->tell(checks); });
  }

  void tell(const std::vector<api::Check>& checks) {
    const HealthCheckResponse::ServingStatus now = calls_.empty() ? HealthCheckResponse::UNKNOWN : status_of(checks);
    if (std::exchange(known_, now) != now) {
      for (const CallPtr& call : std::vector<CallPtr>(calls_)) answer_status(call, now, false);
    }
    // A node that stops would otherwise wait for its watchers.
    const bool is_stopping = std::any_of(checks.begin(), checks.end(), [](const api::Check& check) {
      return !check.ok && check.name == "not_draining";
    });
    if (is_stopping) {
      for (const CallPtr& call : std::exchange(calls_, {})) call->finish();
    }
    is_looking_ = !calls_.empty();
    if (is_looking_) services_.loop->call_after(kLookInterval, [self = shared_from_this()] { self->look(); });
  }

  const LoopServices& services_;
  std::vector<CallPtr> calls_;
  HealthCheckResponse::ServingStatus known_ = HealthCheckResponse::UNKNOWN;
  bool is_looking_ = false;
};

}  // namespace

void add_health_methods(Methods& methods, const LoopServices& services) {
  // All services of a node are ready together.
  static constexpr std::string_view kServices[] = {"", "fluxkv.v1.KV", "fluxkv.v1.Cluster", "fluxkv.v1.Migration"};
  static const auto is_known = [](std::string_view name) {
    return std::find(std::begin(kServices), std::end(kServices), name) != std::end(kServices);
  };
  using Handler = void (*)(const health::HealthCheckRequest&, const LoopServices&, const CallPtr&);
  const Handler check = [](const health::HealthCheckRequest& request, const LoopServices& here, const CallPtr& call) {
    if (!is_known(request.service())) return fail(*call, Status(ErrorCode::kNotFound, "there is no such service"));
    here.admin->readiness(
        [call](const std::vector<api::Check>& checks) { answer_status(call, status_of(checks), true); });
  };
  const auto watchers = std::make_shared<Watchers>(services);
  const auto watch = [watchers](const CallPtr& call, std::string_view bytes) {
    health::HealthCheckRequest request;
    if (!request.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
      return fail(*call, Status(ErrorCode::kInvalidArgument, "the request is not a HealthCheckRequest"));
    }
    // A service may appear later, says the protocol, so this is no error.
    if (!is_known(request.service())) return answer_status(call, HealthCheckResponse::SERVICE_UNKNOWN, false);
    watchers->add(call);
  };
  rpc::Method check_method = method(services, check);
  check_method.bytes_max = kHealthBytesMax;
  methods.add("/grpc.health.v1.Health/Check", {kNoLogin, kNoLine, kAddsNothing}, std::move(check_method));
  methods.add("/grpc.health.v1.Health/Watch", {kNoLogin, kNoLine, kAddsNothing},
              rpc::Method{.take = watch, .receive = nullptr, .bytes_max = kHealthBytesMax});
}

}  // namespace flux::server::grpc
