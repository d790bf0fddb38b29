#include "upstream/upstream.h"

#include <grpc/health/v1/health.pb.h>

#include <algorithm>

#include "base/log.h"

namespace flux::upstream {
namespace {

constexpr Micros kHealthInterval = Millis(5'000);
constexpr Micros kHealthTimeout = Millis(2'000);
constexpr int kFailuresToEject = 5;
constexpr Micros kEjectionTime = Millis(30'000);
constexpr Micros kReflectionTimeout = Millis(3'000);
constexpr Micros kReflectionIntervalMin = Millis(1'000);
constexpr Micros kReflectionIntervalMax = Millis(60'000);

// A server that has no health service, or refuses it to strangers, counts as serving.
bool says_serving(const rpc::CallEnd& end, std::string_view message) {
  if (!end.ok()) return !is_failure(end);
  using ::grpc::health::v1::HealthCheckResponse;
  HealthCheckResponse response;
  return response.ParseFromArray(message.data(), static_cast<int>(message.size())) &&
         response.status() == HealthCheckResponse::SERVING;
}

}  // namespace

bool is_failure(const rpc::CallEnd& end) {
  // One client who asks for too much must not open the breaker for all.
  if (end.status.code == rpc::Code::kResourceExhausted) return false;
  return end.kind == rpc::CallEnd::Kind::kBroken || end.status.code == rpc::Code::kUnavailable ||
         end.status.code == rpc::Code::kDeadlineExceeded;
}

Upstream::Upstream(env::Loop& loop, rpc::Transport transport, std::string name, std::optional<Catalog> fixed,
                   std::function<void()> on_change)
    : loop_(loop),
      transport_(transport),
      name_(std::move(name)),
      is_fixed_(fixed.has_value()),
      on_change_(std::move(on_change)),
      timer_(loop),
      catalog_(std::move(fixed).value_or(Catalog())) {
  schedule_checks();
}

void Upstream::set_addresses(const std::vector<env::Address>& addresses) {
  const auto before = std::exchange(instances_, {});
  for (const env::Address& address : addresses) {
    const auto known =
        std::ranges::find_if(before, [&](const auto& each) { return each->channel.address() == address; });
    if (known != before.end()) {
      instances_.push_back(*known);
    } else {
      instances_.push_back(std::make_shared<Instance>(loop_, transport_, address));
      check_health(*instances_.back());
    }
  }
  if (instances_ != before) reflect();
}

void Upstream::schedule_checks() {
  timer_.start(kHealthInterval, [this] {
    schedule_checks();
    for (const auto& instance : instances_) check_health(*instance);
    const bool is_old = reflected_at_ && loop_.now() - *reflected_at_ >= kReflectionIntervalMax;
    if (is_old || is_outdated_ || !reflection_status_.ok()) reflect();
    on_change_();  // an ejection may have ended
  });
}

void Upstream::check_health(Instance& instance, bool is_repeated) {
  auto on_end = [this, &instance, is_repeated](const rpc::CallEnd& end, std::string_view message) {
    // A server may close an idle connection just as the check arrives. A node does that to clients without a login.
    const bool is_cut = end.kind != rpc::CallEnd::Kind::kAnswered && end.status.code == rpc::Code::kUnavailable;
    if (is_cut && instance.is_serving && !is_repeated) return check_health(instance, true);
    const bool is_serving = says_serving(end, message);
    if (std::exchange(instance.is_serving, is_serving) == is_serving) return;
    log::info("upstream {}: {} is {}", name_, instance.channel.address().to_string(),
              is_serving ? "healthy" : "unhealthy");
    if (is_serving) reflect();
    on_change_();
  };
  instance.health_check = instance.channel.call(
      {.path = "/grpc.health.v1.Health/Check", .deadline = loop_.now() + kHealthTimeout}, std::move(on_end));
}

void Upstream::reflect() {
  if (is_fixed_ || instances_.empty()) return;
  is_outdated_ = reflection_ != nullptr || (reflected_at_ && loop_.now() - *reflected_at_ < kReflectionIntervalMin);
  if (is_outdated_) return;
  reflected_at_ = loop_.now();
  start_reflection(instances_.size());
}

void Upstream::start_reflection(size_t attempts) {
  const std::shared_ptr<Instance> instance = pick();
  const MonoTime deadline = *reflected_at_ + kReflectionTimeout;
  reflection_ =
      Reflection::start({instance, &instance->channel}, deadline, [this, attempts, deadline](Result<Catalog> catalog) {
        const bool may_retry = attempts > 1 && !instances_.empty() && loop_.now() < deadline;
        if (catalog.status().code() == ErrorCode::kUnavailable && may_retry) return start_reflection(attempts - 1);
        reflection_.reset();
        if (!catalog.ok() && catalog.status() != reflection_status_) {
          log::warn("upstream {}: reflection failed: {} -> trying again later", name_, catalog.status().message());
        }
        reflection_status_ = catalog.status();
        if (catalog.ok()) catalog_ = std::move(catalog).value();
        on_change_();
      });
}

std::shared_ptr<Upstream::Instance> Upstream::pick(const Instance* avoid) {
  for (const bool takes_any : {false, true}) {
    for (size_t i = 0; i < instances_.size(); ++i) {
      const auto& instance = instances_[next_++ % instances_.size()];
      if (instance.get() != avoid && (takes_any || (instance->is_serving && !is_ejected(*instance)))) return instance;
    }
  }
  return instances_.empty() ? nullptr : instances_.front();
}

void Upstream::record(Instance& instance, bool failed) {
  instance.failures = failed && !is_ejected(instance) ? std::min(instance.failures + 1, kFailuresToEject) : 0;
  if (instance.failures < kFailuresToEject || (stats().ejected + 1) * 2 > instances_.size()) return;
  log::warn("upstream {}: {} calls in a row failed at {} -> ejected", name_, kFailuresToEject,
            instance.channel.address().to_string());
  instance.failures = 0;
  instance.ejected_until = loop_.now() + kEjectionTime;
  on_change_();
}

void Upstream::record(Admission admission, bool failed) {
  const bool was_open = breaker_.is_open();
  breaker_.record(loop_.now(), admission, failed);
  if (breaker_.is_open() != was_open) on_change_();
}

UpstreamStats Upstream::stats() const {
  UpstreamStats stats{.name = name_, .breaker_open = breaker_.is_open()};
  for (const auto& instance : instances_) {
    ++(is_ejected(*instance) ? stats.ejected : instance->is_serving ? stats.healthy : stats.unhealthy);
  }
  return stats;
}

}  // namespace flux::upstream
