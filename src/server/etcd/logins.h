// Tells who a caller is, by one loop's copy of the store's rules. The copy may be old. So commands name its revision,
// and the store refuses them if it has another. A denial is final only after refresh().
#pragma once

#include "server/etcd/exchange.h"
#include "server/etcd/link.h"
#include "server/etcd/rules.h"

namespace flux::server::etcd {

class Logins {
 public:
  // The references must outlive this object.
  Logins(env::Loop& loop, Link& link, const DoorOptions& options, TokenUses& tokens)
      : loop_(loop), link_(link), options_(options), tokens_(tokens) {}

  // Valid until the loop's next task.
  const Rules& rules() const { return rules_; }
  uint64_t revision() const { return revision_; }
  // Forgets the rules of a store that was dropped.
  void check_keyspace();

  // Returns null with `why`. The rights are valid until the next call.
  const Rights* identify(const Caller& caller, rpc::CallStatus& why);
  // For a stream that has begun as `user`, and outlasts its token. Empty: logins were off then.
  const Rights* identify_again(const Caller& caller, const std::string& user, rpc::CallStatus& why) {
    return rules_.is_enabled && !user.empty() ? rights_of(user) : identify(caller, why);
  }
  // REQUIRES: there is such a user.
  std::string make_token(const std::string& user) const;

  // Calls `done` when the copy has all changes before this call.
  using Refreshed = absl::AnyInvocable<void(const rpc::CallStatus&)>;
  void refresh(Refreshed done);
  // The same for the changes that a read with this freshness sees.
  void catch_up(Freshness freshness, Refreshed done);

 private:
  std::optional<std::string> use_token(std::string_view text);
  const Rights* rights_of(const std::string& user);
  void read();
  // Whether the answer has older rules than the copy.
  bool is_behind(const Outcome& outcome) const;
  rpc::CallStatus take(const Outcome& outcome, std::string_view stored);

  env::Loop& loop_;
  Link& link_;
  const DoorOptions& options_;
  TokenUses& tokens_;
  const Rights root_ = Rights::of_root();
  Rules rules_;
  uint64_t revision_ = 0;
  KeyspaceId keyspace_;
  std::map<std::string, Rights> rights_;  // of recent users
  std::vector<Refreshed> waiting_;
  bool is_reading_ = false;
};

}  // namespace flux::server::etcd
