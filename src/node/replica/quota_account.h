// A node's accounts of the quotas of keyspaces and of their use (docs/design/0040-quotas.md). Thread-safe.
#pragma once

#include <absl/functional/function_ref.h>

#include <algorithm>
#include <atomic>
#include <map>
#include <mutex>
#include <span>

#include "api/cluster.h"
#include "api/command.h"
#include "api/keyspace.h"
#include "api/traffic.h"

namespace flux::node {

struct SpaceUse {
  uint64_t bytes = 0;
  uint64_t keys = 0;
  SpaceUse& operator+=(SpaceUse more) { return bytes += more.bytes, keys += more.keys, *this; }
  static void fields(auto& self, auto& io) { io(self.bytes, self.keys); }
};

// The answer of the controller's leader to a node's report about one keyspace.
struct QuotaStanding {
  SpaceUse others;                       // of the groups that the report lacks
  SpaceUse cap{UINT64_MAX, UINT64_MAX};  // if no group has more, the keyspace is within its quota
  double rate = 0;                       // that the node may serve; 0: any
  uint64_t requests_per_second = 0;      // of all nodes
  bool is_complete = false;              // see api::QuotaUse
  static void fields(auto& self, auto& io) {
    io(self.others, self.cap, self.rate, self.requests_per_second, self.is_complete);
  }
};

// The account of one keyspace. A changed quota gets a new account.
class QuotaAccount {
 public:
  QuotaAccount(std::string of, api::KeyspaceRef ref, api::KeyspaceQuota limit, bool has_policy)
      : name(std::move(of)), keyspace(ref), quota(limit), is_cache(has_policy), evicts_(has_policy) {}

  // Call it before the account is shared.
  void succeed(const QuotaAccount& old) { bytes_ = old.bytes_.load(), keys_ = old.keys_.load(); }
  // Takes the newest measure of a group that this node leads, and that has applied the configuration `config`.
  void note(GroupId group, ConfigNum config, SpaceUse use);
  // Takes the answer to a report of these groups, which was made in the configuration `config`.
  void settle(std::map<GroupId, SpaceUse> reported, ConfigNum config, const QuotaStanding& standing);
  // The controller's leader has not answered for a while, or has another quota. Ends the caps until settle().
  void mark_outdated();
  // A cache that finds nothing to evict refuses writes like any keyspace.
  void set_evicts(bool evicts) { evicts_ = is_cache && evicts; }

  bool lacks_bytes() const { return lacks(bytes_, quota.bytes, kCacheLead.bytes); }
  bool lacks_keys() const { return lacks(keys_, quota.keys, kCacheLead.keys); }
  // Commands such as LMOVE and XREADGROUP may add to a full keyspace, so that its queues drain. They may add as much as
  // the quota, counted from the lowest use since it is full.
  bool has_overdrawn_bytes() const { return lacks_bytes() && overdraws(bytes_, full_at_bytes_, quota.bytes); }
  bool has_overdrawn_keys() const { return lacks_keys() && overdraws(keys_, full_at_keys_, quota.keys); }
  // How much a keyspace that refuses writes may grow before its use must be measured again: what is left of its quota,
  // but not so little that overwrites would take a commit each. UINT64_MAX: any amount.
  SpaceUse step() const { return {step_of(bytes_, quota.bytes), step_of(keys_, quota.keys)}; }
  SpaceUse cap() const;
  api::QuotaUse describe() const;

  const std::string name;
  const api::KeyspaceRef keyspace;
  const api::KeyspaceQuota quota;
  const bool is_cache;

 private:
  // So far the writers of a cache may outrun its eviction, or by its whole quota.
  static constexpr SpaceUse kCacheLead{.bytes = 256'000'000, .keys = 1'000'000};

  bool lacks(uint64_t used, uint64_t limit, uint64_t lead) const {
    return limit != 0 && used >= limit && (!evicts_ || used - limit > std::max(limit, lead));
  }
  uint64_t step_of(uint64_t used, uint64_t limit) const {
    return limit == 0 || evicts_ ? UINT64_MAX : std::max(limit - std::min(limit, used), limit / 8 + 1);
  }
  static bool overdraws(uint64_t used, uint64_t full_at, uint64_t limit) {
    return used > full_at && used - full_at >= limit;
  }
  void add_up();  // REQUIRES: mutex_ is held

  mutable std::mutex mutex_;  // guards the next four
  std::map<GroupId, SpaceUse> reported_;
  ConfigNum reported_in_;
  QuotaStanding standing_;
  bool is_outdated_ = false;
  std::atomic<uint64_t> bytes_ = 0;
  std::atomic<uint64_t> keys_ = 0;
  std::atomic<uint64_t> full_at_bytes_ = UINT64_MAX;
  std::atomic<uint64_t> full_at_keys_ = UINT64_MAX;
  std::atomic<bool> evicts_;
};

// Shared with the replicas and scripts that have not seen the newest ones yet.
using QuotaAccounts = std::map<KeyspaceId, std::shared_ptr<QuotaAccount>>;

struct Quotas {
  Published<QuotaAccounts> accounts;
  std::atomic<int64_t> meters = 1;  // pairs of a keyspace and a group that this node measures
  api::Traffic traffic;
};

// Whether a command changes data, and only removes or moves it.
bool takes_away(const api::Command& command);

// kOutOfMemory if the commands may let a keyspace grow that is full. `exists` may say no in doubt. `drains`: they
// belong to a script that has taken something away before it added anything, as that of a queue's worker does. They
// may then add what LMOVE may.
using KeyExists = absl::FunctionRef<bool(api::KeyspaceRef keyspace, std::string_view key)>;
Status check_quotas(const QuotaAccounts& accounts, api::KeyspaceRef keyspace, std::span<const api::Command> commands,
                    KeyExists exists, bool drains = false);

}  // namespace flux::node
