// Logins, changes of users and the record of refusals, for all doors of a node. Thread-safe.
#pragma once

#include <absl/functional/any_invocable.h>

#include <atomic>
#include <deque>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/admin_service.h"
#include "api/users.h"
#include "base/types.h"
#include "env/loop.h"
#include "server/access/audit_line.h"
#include "server/access/authorization.h"
#include "server/access/login_delays.h"
#include "server/access/user_table.h"

namespace flux::server::access {

// An entry of ACL LOG: refusals that differ only in time are counted together.
struct Refusal {
  enum class Reason : uint8_t { kLogin, kCommand, kKey, kChannel, kDatabase };
  Reason reason = Reason::kLogin;
  std::string object;  // the command, the key, the channel, or the way of the login
  std::string user;
  std::string client;  // Client::details
  uint64_t count = 1;
  MonoTime when;  // the last time
};

class Access {
 public:
  // Passwords are hashed on `hashing`, which needs a thread of its own. All outlive this object.
  Access(const api::UserSource& source, env::Executor& hashing, AuditLog* audit = nullptr);

  // A number that changes with every change of users.
  uint64_t version() const { return source_.version(); }
  // The newest users. Compiles them if they have changed.
  std::shared_ptr<const UserTable> table();
  // A node that joins its cluster answers with users_unknown(), so that no client concludes that it lacks a login.
  bool is_joining() const { return source_.is_joining(); }
  static Status users_unknown();

  // Checks who a client is. The answer may come inside the call, or later on `loop`. kUnauthenticated: the secret is
  // wrong, or the user does not exist or is off; nothing tells which. kOverloaded: too many logins wait. `way`: "AUTH",
  // "HELLO",
  // ...: for the records.
  using LoggedIn = absl::AnyInvocable<void(Result<AccountPtr>)>;
  void log_in(env::Loop& loop, Credentials credentials, Client client, std::string_view way, LoggedIn done);

  // For a door with users of its own. Returns how long a login must wait before it is checked; nullopt: it is refused.
  std::optional<Micros> take_login_turn(std::string_view address, const Credentials& given, MonoTime now) {
    return delays_.trusts(fingerprint(address, given)) ? Micros(0) : delays_.take_turn(address, now);
  }
  void note_login(std::string_view address, const Credentials& given) { delays_.trust(fingerprint(address, given)); }
  // Counts and records a wrong secret, and delays the next logins from that address. The client's user is empty if no
  // user has the name that was given.
  void note_failed_login(env::Loop& loop, Client by, std::string details = {});

  // Changes a user by the modifiers of ACL SETUSER, or creates him. `done` runs later on `loop`.
  using Done = absl::AnyInvocable<void(Status)>;
  enum class Exists : uint8_t { kMaybe, kNo, kYes };  // the change fails otherwise
  void change_user(env::Loop& loop, api::AdminService& admin, Client by, std::string name,
                   std::vector<std::string> modifiers, Done done, Exists exists = Exists::kMaybe);
  // Removes the users of these names that exist, and answers with their number.
  using Removed = absl::AnyInvocable<void(Result<size_t>)>;
  void remove_users(env::Loop& loop, api::AdminService& admin, Client by, std::vector<std::string> names, Removed done);

  void note_refusal(Refusal refusal);
  std::vector<Refusal> refusals() const;  // the newest first
  void forget_refusals();

  AuditLog* audit_log() const { return audit_; }
  uint64_t failed_logins() const { return failed_logins_; }

 private:
  struct Login;
  struct Change;
  // Whether logins must wait, because the cluster is about to replace the default user that this node began with.
  bool awaits_first_users(const UserTable& users, MonoTime now);
  void check(std::shared_ptr<Login> login);
  void finish(std::shared_ptr<Login> login, bool fits);
  void refuse(Login& login);
  // Answers a login, and those that have waited for the same answer.
  void answer(Login& login, const Result<AccountPtr>& result);
  std::string fingerprint(std::string_view address, const Credentials& given) const;
  static void propose(const std::shared_ptr<Change>& change);

  const api::UserSource& source_;
  env::Executor& hashing_;
  AuditLog* const audit_;
  std::atomic<uint64_t> failed_logins_ = 0;
  const std::string process_key_;
  LoginDelays delays_;
  std::atomic<size_t> hashes_ = 0;  // waiting or being computed, for logins

  mutable std::mutex mutex_;
  uint64_t compiled_ = 0;                      // the version of table_; guarded by mutex_
  std::shared_ptr<const UserTable> table_;     // guarded by mutex_
  std::optional<MonoTime> first_users_until_;  // see awaits_first_users(); guarded by mutex_
  // The logins that have succeeded since users changed last: the name by fingerprint. Guarded by mutex_.
  std::map<std::string, std::string> known_;
  // Logins under way by fingerprint, each with those that came later with the same secret: programs open many
  // connections at once. Guarded by mutex_.
  std::map<std::string, std::vector<std::shared_ptr<Login>>> under_way_;
  std::deque<Refusal> refusals_;  // the newest first; guarded by mutex_
};

}  // namespace flux::server::access
