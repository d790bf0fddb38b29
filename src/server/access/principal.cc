#include "server/access/principal.h"

#include <fmt/core.h>

#include <utility>

#include "api/key_text.h"
#include "base/planted.h"

namespace flux::server::access {

Principal::Principal(env::Loop& loop, Access* access, std::string address, std::string_view door, Proxy* proxy)
    : loop_(&loop), access_(access), proxy_(proxy), address_(std::move(address)), door_(door) {
  access_ != nullptr ? refresh() : static_cast<void>(account_ = open_account());
  if (proxy_ != nullptr) caller_ = proxy_->anonymous();
}

void Principal::refresh() {
  seen_ = access_->version();
  const std::shared_ptr<const UserTable> users = access_->table();
  if (proof_ != Proof::kLogin) {
    const AccountPtr certified = certified_name_.empty() ? nullptr : users->find(certified_name_);
    proof_ = certified != nullptr && certified->rules().on ? Proof::kCertificate : Proof::kNone;
    name_ = proof_ == Proof::kCertificate ? certified_name_ : std::string(api::kDefaultUser);
  }
  account_ = users->find(name_);
  if (account_ == nullptr) return;
  const bool is_same = proof_ == Proof::kLogin  ? account_->created == created_
                       : proof_ == Proof::kNone ? account_->rules().nopass
                                                : true;
  if (!is_same || !account_->rules().on) account_ = nullptr;
}

void Principal::certify(std::string_view name) {
  certified_name_ = name;
  if (access_ != nullptr) refresh();
}

void Principal::become(const AccountPtr& account) {
  name_ = account->user.name();
  created_ = account->created;
  proof_ = Proof::kLogin;
  account_ = account;
  seen_ = 0;  // the account may be outdated already
  header_.clear();
}

void Principal::reset() {
  name_ = api::kDefaultUser;
  proof_ = Proof::kNone;
  header_.clear();
  if (proxy_ != nullptr) caller_ = proxy_->anonymous();
  if (access_ != nullptr) refresh();
}

void Principal::log_in(std::string_view header, Done done) {
  if (!has_users()) return done({});
  if (header.empty()) {
    if (proof_ == Proof::kLogin) reset();
    return done({});
  }
  // The client compares only with what he has sent himself, so the time tells him nothing.
  const uint64_t seen = access_ != nullptr ? access_->version() : 0;
  if (header == header_ && header_seen_ == seen && account() != nullptr) return done({});
  reset();
  Result<Credentials> credentials = parse_authorization(header);
  if (!credentials.ok()) return done(Status(ErrorCode::kUnauthenticated, credentials.status().message()));
  log_in(std::move(credentials).value(), client(), door_,
         [this, seen, header = std::string(header), done = std::move(done)](Status status) mutable {
           if (status.ok()) header_ = std::move(header), header_seen_ = seen;
           done(std::move(status));
         });
}

void Principal::log_in(Credentials credentials, Client client, std::string_view way, Done done) {
  if (proxy_ != nullptr) {
    return proxy_->log_in(std::move(credentials), address_,
                          [this, done = std::move(done)](const Result<CallerPtr>& caller) mutable {
                            if (caller.ok()) {
                              caller_ = *caller;
                              become(caller_->account());
                            }
                            done(caller.status());
                          });
  }
  access_->log_in(*loop_, std::move(credentials), std::move(client), way,
                  [this, done = std::move(done)](const Result<AccountPtr>& account) mutable {
                    if (account.ok()) become(*account);
                    done(account.status());
                  });
}

Status Principal::refusal_of_stranger() {
  // The node may have learnt the users since the caller has looked.
  const bool is_early = access_ != nullptr && (access_->is_joining() || account() != nullptr);
  return is_early ? Access::users_unknown() : Status(ErrorCode::kUnauthenticated, "log in first");
}

Status Principal::check(const acl::Use& use, std::string_view action) {
  if (is_planted("rights_only_for_resp")) return {};
  const AccountPtr& user = account();
  if (user == nullptr) return refusal_of_stranger();
  const acl::Decision decision = user->user.check(use);
  if (decision.ok()) return {};
  const std::string_view command = acl::commands()[use.command].name;
  const bool is_key = decision.verdict == acl::Verdict::kDeniedKey;
  const bool is_database = decision.verdict == acl::Verdict::kDeniedDatabase;
  if (access_ != nullptr && !is_only_trying_) {
    using enum Refusal::Reason;
    const std::string_view object = is_key        ? use.keys[decision.place]
                                    : is_database ? decision.database_of(use)
                                                  : command;
    access_->note_refusal({.reason = is_key        ? kKey
                                     : is_database ? kDatabase
                                                   : kCommand,
                           .object = std::string(object),
                           .user = name_,
                           .client = details(),
                           .when = loop_->now()});
  }
  if (!is_only_trying_) audit_refusal(command, action);
  if (proof_ == Proof::kNone) return {ErrorCode::kUnauthenticated, "log in first: this needs more rights"};
  if (is_database) {
    return {ErrorCode::kPermissionDenied,
            fmt::format("the user '{}' may not use '{}' in this database", api::key_text(name_), command)};
  }
  return {ErrorCode::kPermissionDenied,
          is_key ? fmt::format("the user '{}' may not use this key with '{}'", api::key_text(name_), command)
                 : fmt::format("the user '{}' has no permission for '{}'", api::key_text(name_), command)};
}

AuditLine Principal::audit(std::string action, std::string details, Repeats repeats) const {
  AuditLog* const log = access_ != nullptr ? access_->audit_log() : proxy_ != nullptr ? proxy_->audit_log() : nullptr;
  return {log, loop_->wall_now(), {name_, address_, {}, door_}, std::move(action), std::move(details), repeats};
}

void Principal::audit_refusal(std::string_view command, std::string_view action) const {
  if (command == "flux.forward") return;  // fluxctl tries it unasked
  audit(action.empty() ? action_of(command) : std::string(action), {}, Repeats::kCountedRefusals).end_as("denied");
}

bool Principal::passes(absl::FunctionRef<Status()> checks) {
  is_only_trying_ = true;
  const bool is_ok = checks().ok();
  is_only_trying_ = false;
  return is_ok;
}

Status Principal::check_session() {
  const AccountPtr& user = account();
  if (user != nullptr && user->user.may_write()) return {};
  if (user == nullptr) return refusal_of_stranger();
  if (proof_ == Proof::kNone) return {ErrorCode::kUnauthenticated, "log in first"};
  return {ErrorCode::kPermissionDenied, "sessions are for users who may write"};
}

std::string Principal::details() const {
  // Clients of Redis fail on an entry of ACL LOG that lacks the numbers.
  return fmt::format(
      "addr={} cmd={} user={} id=0 age=0 idle=0 db=0 sub=0 psub=0 ssub=0 multi=-1 qbuf=0 qbuf-free=0 argv-mem=0 "
      "multi-mem=0 obl=0 oll=0 omem=0 tot-mem=0",
      address_, door_, api::key_text(name_));
}

}  // namespace flux::server::access
