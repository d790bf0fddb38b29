// The user of one connection or request, and what he may do now. A change of users takes effect with the next question,
// so a connection that is open does not keep rights that were taken away.
//
// Owned by one loop; may be copied, for example for each stream of a connection.
#pragma once

#include <absl/functional/function_ref.h>

#include <memory>
#include <string>
#include <string_view>

#include "server/access/access.h"
#include "server/proxy.h"

namespace flux::server::access {

class Principal {
 public:
  // `access` null: there are no users, and everybody may do everything. `address`: HOST:PORT of the client. `door`: the
  // protocol, for the records. With a `proxy` the users are those that it has logged in at the cluster.
  Principal(env::Loop& loop, Access* access, std::string address, std::string_view door, Proxy* proxy = nullptr);

  // The user; null if the client must log in (again).
  const AccountPtr& account() {
    if (access_ == nullptr) return caller_ != nullptr ? caller_->account() : account_;
    if (access_->version() != seen_) refresh();
    return account_;
  }
  // Null unless there is a proxy.
  const CallerPtr& caller() const { return caller_; }
  // The name of the user, also if he exists no longer.
  const std::string& name() const { return name_; }
  const std::string& address() const { return address_; }
  Client client() const { return {.user = name_, .address = address_, .details = details(), .door = door_}; }
  // Begins a line of the audit stream about an act of this client.
  AuditLine audit(std::string action, std::string details = {}, Repeats repeats = Repeats::kRecorded) const;
  // `action`: what the client has asked for, if the command is only the right for that.
  void audit_refusal(std::string_view command, std::string_view action = {}) const;

  // The name in the client's certificate. Until he logs in, he is the user of this name, if there is one who is on;
  // otherwise he is the default user, as without a certificate.
  void set_certified_name(std::string_view name) {
    if (name != certified_name_) certify(name);
  }
  void become(const AccountPtr& account);
  // Forgets the login.
  void reset();

  // Logs in with the header `authorization` of a request; without one, forgets the login. The answer may come inside
  // the call, and this object must exist until then. The same header once more costs nothing, until users change.
  using Done = absl::AnyInvocable<void(Status)>;
  void log_in(std::string_view header, Done done);
  // The same with credentials, as Access::log_in(). After an error the client stays who he was. REQUIRES: has_users().
  void log_in(Credentials credentials, Client client, std::string_view way, Done done);
  bool has_users() const { return access_ != nullptr || proxy_ != nullptr; }

  // Whether the user may do it: kUnauthenticated if he must log in for it, kPermissionDenied if that would not help.
  Status check(const acl::Use& use, std::string_view action = {});
  // The error for a client without an account: kUnauthenticated, or Access::users_unknown().
  Status refusal_of_stranger();
  // The same for sessions, which only serve writes: the user must be allowed to write something.
  Status check_session();
  // Returns whether `checks`, which call check(), succeed. Their refusals stay out of the log of refusals.
  bool passes(absl::FunctionRef<Status()> checks);

 private:
  // How the client has shown who he is.
  enum class Proof : uint8_t {
    kNone,  // he is the default user, as long as that one needs no password
    kCertificate,
    kLogin,
  };

  void certify(std::string_view name);
  void refresh();
  std::string details() const;

  env::Loop* loop_;
  Access* access_;
  Proxy* proxy_;
  CallerPtr caller_;
  std::string address_;
  std::string_view door_;
  bool is_only_trying_ = false;  // inside passes()
  std::string name_{api::kDefaultUser};
  uint64_t created_ = 0;  // of the user who has logged in
  Proof proof_ = Proof::kNone;
  std::string certified_name_;
  uint64_t seen_ = 0;  // the version of the users that account_ is from
  AccountPtr account_;
  std::string header_;        // the one that was accepted last
  uint64_t header_seen_ = 0;  // the version of the users then
};

}  // namespace flux::server::access
