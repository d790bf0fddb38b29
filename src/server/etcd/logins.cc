#include "server/etcd/logins.h"

namespace flux::server::etcd {

void Logins::check_keyspace() {
  if (revision_ == 0 || link_.keyspace().value_or(api::KeyspaceRef()).id == keyspace_) return;
  rules_ = {}, revision_ = 0;
  rights_.clear();
}

std::string Logins::make_token(const std::string& user) const {
  return rules_.make_token(
      {user, loop_.wall_now() + static_cast<uint64_t>(options_.tuning.token_lifetime / Millis(1))});
}

std::optional<std::string> Logins::use_token(std::string_view text) {
  std::optional<Token> token = rules_.read_token(text);
  if (!token) return std::nullopt;
  const WallMillis now = loop_.wall_now();
  const auto lifetime = std::chrono::duration_cast<Millis>(options_.tuning.token_lifetime);
  const bool holds =
      options_.tuning.renews_tokens ? tokens_.use(text, token->until, now, lifetime) : now <= token->until;
  return holds ? std::optional(std::move(token->user)) : std::nullopt;
}

const Rights* Logins::identify(const Caller& caller, rpc::CallStatus& why) {
  if (!rules_.is_enabled && (options_.trusts_network || !caller.is_remote)) return &root_;
  if (!rules_.is_enabled) {
    why = Error{rpc::Code::kPermissionDenied,
                "clients at other machines need a certificate (--etcd-door-ca) or a login ('etcdctl auth enable')"};
    return nullptr;
  }
  const std::optional<std::string> user = caller.token.empty() ? caller.certified_name : use_token(caller.token);
  if (!user || user->empty()) return why = user ? errors::kNoUserName : errors::kInvalidToken, nullptr;
  return rights_of(*user);
}

const Rights* Logins::rights_of(const std::string& user) {
  constexpr size_t kRecentUsersMax = 1'024;
  if (const auto known = rights_.find(user); known != rights_.end()) return &known->second;
  if (rights_.size() == kRecentUsersMax) rights_.clear();
  return &rights_.emplace(user, Rights::of_user(rules_, user)).first->second;
}

void Logins::refresh(Refreshed done) {
  waiting_.push_back(std::move(done));
  if (!is_reading_) read();
}

void Logins::catch_up(Freshness freshness, Refreshed done) {
  if (freshness == Freshness::kLinearizable) return refresh(std::move(done));
  link_.ask(store::ReadRules(), {.freshness = freshness},
            [this, done = std::move(done)](const Outcome& outcome, std::string& stored) mutable {
              // Older rules would never pass as those of a command, but watchers would be judged by them.
              is_behind(outcome) ? refresh(std::move(done)) : done(take(outcome, stored));
            });
}

void Logins::read() {
  is_reading_ = true;
  link_.ask(store::ReadRules(), {},
            [this, known = revision_, waiting = std::exchange(waiting_, {})](const Outcome& outcome,
                                                                             std::string& stored) mutable {
              // A call that has begun with the newer rules of catch_up() must not go on with these.
              const bool is_overtaken = revision_ != known && is_behind(outcome);
              const rpc::CallStatus status = is_overtaken ? rpc::CallStatus() : take(outcome, stored);
              for (Refreshed& done : waiting) done(status);
              is_reading_ = false;
              if (!waiting_.empty()) read();
            });
}

bool Logins::is_behind(const Outcome& outcome) const {
  return outcome.ok() && outcome.keyspace == keyspace_ && outcome.head.rules < revision_;
}

rpc::CallStatus Logins::take(const Outcome& outcome, std::string_view stored) {
  if (!outcome.ok() || (outcome.head.rules == revision_ && outcome.keyspace == keyspace_)) return outcome.status;
  Result<Rules> rules = stored.empty() ? Rules() : read_fields<Rules>(stored, "the users of an etcd store");
  if (!rules.ok()) return status_of(rules.status());
  rules_ = *std::move(rules), revision_ = outcome.head.rules, keyspace_ = outcome.keyspace;
  rights_.clear();
  return {};
}

}  // namespace flux::server::etcd
