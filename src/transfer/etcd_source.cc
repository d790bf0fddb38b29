#include "transfer/etcd_source.h"

#include <thread>

#include "api/key_text.h"
#include "base/log.h"
#include "server/access/secret.h"

namespace flux::transfer {
namespace {

constexpr Micros kEtcdCallTime = Millis(60'000);
constexpr int kEtcdAttemptsMax = 20;
constexpr Millis kEtcdPause{500};

bool is_without_logins(const rpc::CallStatus& status) {
  return status.message.ends_with("authentication is not enabled");
}

Status error_of_etcd(const rpc::CallStatus& status) {
  const ErrorCode code = status.message.ends_with("has been compacted") ? ErrorCode::kDataLoss
                         : status.code == rpc::Code::kResourceExhausted ? ErrorCode::kTooLarge
                                                                        : ErrorCode::kPrecondition;
  return {code, "the source: " + api::key_text(status.message)};
}

void select_all(auto& request) {
  request.set_key(std::string(types::etcd::Range::kNoEnd));
  request.set_range_end(request.key());
}

}  // namespace

EtcdSource::~EtcdSource() {
  watch_.reset();
  channel_.reset();
}

rpc::ClientRequest EtcdSource::request_for(std::string_view method,
                                           const google::protobuf::MessageLite& message) const {
  rpc::ClientRequest request{.path = "/etcdserverpb." + std::string(method), .message = message.SerializeAsString()};
  if (!token_.value_or("").empty()) request.metadata.emplace_back("token", *token_);
  return request;
}

EtcdSource::Answer EtcdSource::call_once(std::string_view method, const google::protobuf::MessageLite& request) {
  std::optional<Answer> answer;
  rpc::ClientRequest sent = request_for(method, request);
  sent.deadline = loop_.precise_now() + kEtcdCallTime;
  std::unique_ptr<rpc::ClientCall> pending;
  loop_.post([&] {
    pending = channel_->call(std::move(sent), [&](const rpc::CallEnd& end, std::string_view message) {
      answer = {end.status, std::string(message)};
      loop_.stop();
    });
  });
  while (!answer) loop_.run();
  return *std::move(answer);
}

Status EtcdSource::log_in() {
  if (user_.empty()) return token_ = "", Status();
  etcdpb::AuthenticateRequest request;
  request.set_name(user_);
  request.set_password(password_);
  const Answer answer = call_once("Auth/Authenticate", request);
  etcdpb::AuthenticateResponse response;
  if (answer.status.code == rpc::Code::kUnavailable) return {};
  if (answer.status.code != rpc::Code::kOk && !is_without_logins(answer.status)) return error_of_etcd(answer.status);
  response.ParseFromString(answer.message);
  return token_ = response.token(), Status();
}

template <typename Response>
Result<Response> EtcdSource::call(std::string_view method, const google::protobuf::MessageLite& request) {
  for (int attempt = 1;; ++attempt) {
    if (!token_) FLUX_RETURN_IF_ERROR(log_in());
    const Answer answer = call_once(method, request);
    if (Response response; answer.status.code == rpc::Code::kOk && response.ParseFromString(answer.message))
      return response;
    const bool may_pass =
        answer.status.code == rpc::Code::kUnavailable || answer.status.code == rpc::Code::kUnauthenticated;
    if (!may_pass || attempt == kEtcdAttemptsMax) return error_of_etcd(answer.status);
    if (attempt == 2) log::warn("{} -> trying again", error_of_etcd(answer.status).message());
    token_.reset();
    std::this_thread::sleep_for(kEtcdPause);
  }
}

Result<etcdpb::ResponseHeader> EtcdSource::header() {
  etcdpb::RangeRequest request;
  request.set_key(std::string(types::etcd::Range::kNoEnd));
  FLUX_TRY(const auto response, call<etcdpb::RangeResponse>("KV/Range", request));
  return response.header();
}

Status EtcdSource::list(int64_t revision, absl::FunctionRef<Status(const etcdpb::RangeResponse&)> take) {
  constexpr int64_t kPageKeysMax = 10'000;
  etcdpb::RangeRequest request;
  select_all(request);
  request.set_revision(revision);
  request.set_limit(64);
  for (;;) {
    const Result<etcdpb::RangeResponse> page = call<etcdpb::RangeResponse>("KV/Range", request);
    if (page.status().code() == ErrorCode::kTooLarge && request.limit() > 1) {
      request.set_limit(request.limit() / 2);
      continue;
    }
    FLUX_RETURN_IF_ERROR(page.ok() ? take(*page) : page.status());
    if (!page->more() || page->kvs().empty()) return {};
    request.set_key(page->kvs().rbegin()->key() + '\0');
    if (page->ByteSizeLong() < rpc::kReceivedBytesMax / 4)
      request.set_limit(std::min(2 * request.limit(), kPageKeysMax));
  }
}

Result<std::set<int64_t>> EtcdSource::lease_ids() {
  FLUX_TRY(const auto all, call<etcdpb::LeaseLeasesResponse>("Lease/LeaseLeases", etcdpb::EmptyRequest()));
  std::set<int64_t> ids;
  for (const etcdpb::LeaseStatus& each : all.leases()) ids.insert(each.id());
  return ids;
}

Result<std::vector<types::etcd::LeaseInfo>> EtcdSource::leases() {
  FLUX_TRY(const std::set<int64_t> ids, lease_ids());
  std::vector<types::etcd::LeaseInfo> leases;
  for (const int64_t id : ids) {
    etcdpb::LeaseTimeToLiveRequest request;
    request.set_id(id);
    FLUX_TRY(const auto lease, call<etcdpb::LeaseTimeToLiveResponse>("Lease/LeaseTimeToLive", request));
    if (lease.grantedttl() > 0) leases.push_back({.id = id, .seconds = lease.grantedttl()});
  }
  return leases;
}

Result<server::etcd::Rules> EtcdSource::rules() {
  server::etcd::Rules rules{.secret = server::access::random_hex(64)};
  FLUX_TRY(const auto roles, call<etcdpb::AuthRolesResponse>("Auth/RoleList", etcdpb::EmptyRequest()));
  for (const std::string& name : roles.roles()) {
    etcdpb::AuthRoleRequest request;
    request.set_role(name);
    FLUX_TRY(const auto role, call<etcdpb::AuthRoleGetResponse>("Auth/RoleGet", request));
    std::vector<server::etcd::Permission>& permissions = rules.roles[name];
    for (const etcdpb::Permission& each : role.perm()) {
      if (etcdpb::Permission::Type_IsValid(each.permtype()))
        permissions.push_back({each.key(), each.range_end(), static_cast<server::etcd::Use>(each.permtype())});
    }
  }
  FLUX_TRY(const auto users, call<etcdpb::AuthUserListResponse>("Auth/UserList", etcdpb::EmptyRequest()));
  for (const std::string& name : users.users()) {
    etcdpb::AuthUserRequest request;
    request.set_name(name);
    FLUX_TRY(const auto user, call<etcdpb::AuthRolesResponse>("Auth/UserGet", request));
    const bool is_own = name == user_ && !token_.value_or("").empty();
    rules.users[name] = {is_own ? server::access::hash_password(password_, {}) : "",
                         {user.roles().begin(), user.roles().end()}};
  }
  // Releases before 3.5 have no AuthStatus. In doubt the copy wants logins.
  const Answer probe = call_once("Auth/Authenticate", etcdpb::AuthenticateRequest());
  if (probe.status.code == rpc::Code::kUnavailable) return error_of_etcd(probe.status);
  rules.is_enabled = !is_without_logins(probe.status);
  return rules;
}

Result<std::optional<etcdpb::WatchResponse>> EtcdSource::next_events(int64_t from) {
  if (watch_ == nullptr) {
    FLUX_RETURN_IF_ERROR(header().status());  // renews the token
    etcdpb::WatchRequest request;
    select_all(*request.mutable_create_request());
    request.mutable_create_request()->set_start_revision(from);
    request.mutable_create_request()->set_fragment(true);
    rpc::ClientRequest sent = request_for("Watch/Watch", request);
    sent.stays_open = true;
    watch_ = channel_->stream(
        std::move(sent),
        [this](std::string_view message) { watched_.emplace_back(message), watch_->pause(), loop_.stop(); },
        [this](const rpc::CallEnd& end) { watch_end_ = end.status, loop_.stop(); });
  }
  if (watched_.empty() && !watch_end_) {
    watch_->resume();
    const env::TimerId timer = loop_.call_at(loop_.precise_now() + Millis(1'000), [this] { loop_.stop(); });
    loop_.run();
    loop_.cancel(timer);
  }
  if (watched_.empty() && !watch_end_) return std::optional<etcdpb::WatchResponse>();
  if (watched_.empty()) {
    watch_.reset();
    const rpc::CallStatus end = *std::exchange(watch_end_, std::nullopt);
    if (end.code == rpc::Code::kResourceExhausted) return error_of_etcd(end);
    std::this_thread::sleep_for(kEtcdPause);
    return Status(ErrorCode::kUnavailable, "the watch on the source has ended: " + api::key_text(end.message));
  }
  etcdpb::WatchResponse response;
  const bool is_valid = response.ParseFromString(watched_.front());
  watched_.pop_front();
  if (response.compact_revision() != 0)
    return Status(ErrorCode::kDataLoss, "the source has compacted events that the copy lacks");
  if (!is_valid || response.canceled())
    return error_of_etcd({rpc::Code::kUnknown, "it refuses the watch: " + response.cancel_reason()});
  return std::optional(std::move(response));
}

}  // namespace flux::transfer
