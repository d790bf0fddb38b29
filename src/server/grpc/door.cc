#include "server/grpc/door.h"

#include <map>

#include "acl/commands.h"
#include "server/grpc/answer.h"
#include "server/grpc/services.h"

namespace flux::server::grpc {
namespace {

// Returns false if it has ended the call.
bool pass_gate(rpc::Call& call, const Policy& policy) {
  CallContext& context = context_of(call);
  context.policy = &policy;
  if (const Status right = check_right(policy, *context.principal, {.is_in_any_database = true}); !right.ok())
    return fail(call, right), false;
  context.line = begin_line(policy.audit, *context.principal);
  return true;
}

// The users of one connection. Most clients send the same credentials with each call.
class Guard final : public rpc::Guard {
 public:
  Guard(const LoopServices& services, std::string address) : services_(services), address_(std::move(address)) {}

  void admit(const rpc::CallPtr& call, Done done) override {
    const auto context = std::make_shared<CallContext>();
    call->context = context;
    context->services = &services_;
    context->timer.begin(services_, call->metadata("traceparent").value_or(""));
    const std::string_view header = call->metadata("authorization").value_or("");
    const std::shared_ptr<User> user = user_of(header, call->peer_name());
    context->principal = {user, &user->principal};
    if (is_open_to_all(call->path())) return done({});
    if (const auto waiting = user->waiting.lock()) return waiting->push_back(std::move(done));  // the answer is for all
    const auto waiting = std::make_shared<std::vector<Done>>();
    waiting->push_back(std::move(done));
    user->waiting = waiting;
    user->principal.log_in(header,
                           [user, waiting](const Status& status) { decide(*user, std::move(*waiting), status); });
  }

  void ended(const rpc::Call& call, rpc::Code code) override {
    CallContext& context = context_of(call);
    if (code != rpc::Code::kOk && context.outcome == ErrorCode::kOk) context.outcome = ErrorCode::kCancelled;
    if (context.line && context.outcome != ErrorCode::kCancelled)
      context.line.end(code == rpc::Code::kOk ? Status() : Status(context.outcome, {}));
    if (context.is_stream && !context.timer.context()) return;
    context.timer.end(services_, [&]() -> api::FinishedRequest {
      return {.door = "grpc", .command = call.path().substr(1), .client = address_, .outcome = context.outcome};
    });
  }

  bool may_stay(std::string_view peer_name) override { return make_principal(peer_name).account() != nullptr; }

 private:
  struct User {
    User(access::Principal who, uint64_t newest) : principal(std::move(who)), version(newest) {}
    access::Principal principal;
    const uint64_t version;  // of the users, when this one logged in
    // The calls that wait for a login. They own their user, so the login owns them.
    std::weak_ptr<std::vector<Done>> waiting;
  };

  static void decide(User& user, std::vector<Done> waiting, Status status) {
    user.waiting.reset();
    static const acl::CommandId kPing = acl::find_command("ping");
    // Without a login, strangers are refused before their messages are read.
    if (status.ok() && user.principal.account() == nullptr) status = user.principal.check({.command = kPing});
    for (Done& done : waiting) done(status.ok() ? rpc::CallStatus() : call_status(status));
  }

  access::Principal make_principal(std::string_view peer_name) const {
    access::Principal principal(*services_.loop, services_.access, address_, "grpc");
    principal.set_certified_name(peer_name);
    return principal;
  }

  std::shared_ptr<User> user_of(std::string_view header, std::string_view peer_name) {
    const uint64_t newest = services_.access != nullptr ? services_.access->version() : 0;
    const auto known = users_.find(header);
    if (known != users_.end() && known->second->version == newest) return known->second;
    // After a change of users the credentials are checked again. Calls under way keep their user, who is judged anew.
    if (known != users_.end()) users_.erase(known);
    constexpr size_t kUsersMax = 16;
    if (users_.size() == kUsersMax) users_.clear();
    auto user = std::make_shared<User>(make_principal(peer_name), newest);
    users_.emplace(header, user);
    return user;
  }

  const LoopServices& services_;
  const std::string address_;
  std::map<std::string, std::shared_ptr<User>, std::less<>> users_;  // by the header `authorization`
};

// Keeps the services to which the methods refer.
class Door final : public rpc::Server {
 public:
  explicit Door(const std::vector<LoopServices>& services) : services_(services) {}

  Status open(env::Network& network, rpc::ServerOptions options) {
    std::vector<rpc::Server::PerLoop> loops;
    for (const LoopServices& here : services_) {
      const auto make_guard = [&here](std::string address) {
        return std::make_unique<Guard>(here, std::move(address));
      };
      Methods methods(loops.emplace_back(PerLoop{.loop = here.loop, .methods = {}, .make_guard = make_guard}).methods);
      add_kv_methods(methods, here);
      add_watch_method(methods, here);
      add_cluster_methods(methods, here);
      add_index_methods(methods, here);
      add_migration_methods(methods, here);
      add_health_methods(methods, here);
      add_reflection_methods(methods);
    }
    FLUX_TRY(server_, rpc::Server::open(network, std::move(loops), std::move(options)));
    return {};
  }

  env::Address local() const override { return server_->local(); }
  void drain(env::Task done) override { server_->drain(std::move(done)); }
  rpc::ServerStats stats() const override { return server_->stats(); }
  void set_connections_max(size_t count) override { server_->set_connections_max(count); }

 private:
  const std::vector<LoopServices> services_;
  std::unique_ptr<rpc::Server> server_;
};

}  // namespace

void Methods::add(const std::string& path, const Policy& policy, rpc::Method method) {
  FLUX_CHECK(is_open_to_all(path) == (policy.right.kind() == kNoLogin), "{}", path);
  if (method.take != nullptr) {
    method.take = [policy, take = std::move(method.take)](const rpc::CallPtr& call, std::string_view request) {
      if (pass_gate(*call, policy)) take(call, request);
    };
  } else {
    method.receive = [policy, receive = std::move(method.receive)](rpc::Call& call) {
      return pass_gate(call, policy) ? receive(call) : nullptr;
    };
  }
  all_.emplace(path, std::move(method));
}

Result<std::unique_ptr<rpc::Server>> open(env::Network& network, const std::vector<LoopServices>& services,
                                          rpc::ServerOptions options) {
  auto door = std::make_unique<Door>(services);
  FLUX_RETURN_IF_ERROR(door->open(network, std::move(options)));
  return std::unique_ptr<rpc::Server>(std::move(door));
}

}  // namespace flux::server::grpc
