// Measures the keyspaces with a quota in one group, and refuses their growth at its leader
// (docs/design/0040-quotas.md).
//
// Owned by the replica's worker; not thread-safe.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <deque>
#include <map>

#include "node/replica/quota_account.h"
#include "node/replica/replica_context.h"

namespace flux::node {

class QuotaGuard {
 public:
  // The replica must outlive the guard.
  explicit QuotaGuard(ReplicaContext& replica);

  // False spares the checks.
  bool has_quotas() { return !accounts_.get().empty(); }
  // As check_quotas(). kTooLarge: a mixed run may add more than a step.
  Status check(const api::WriteRequest& request);
  // The same for a request that a coordinator will run.
  Status check_transaction(const api::WriteRequest& request);
  // The request that has just passed will copy so many stored bytes.
  void note_copies(KeyspaceId keyspace, uint64_t bytes);

  // Whether the requests that have passed may add more than QuotaAccount::step(). Then the next ones cannot be judged.
  bool is_ahead_of_measure() const { return is_ahead_; }
  // Whether they may add a good part of it.
  bool is_near_step() const;
  bool has_growth() const { return !growths_.empty(); }
  // Call it when those requests are applied, once a turn. Returns false while a scan is still counting their bytes.
  bool measure_growth();
  // Call it after that.
  void forget_growth();

  // Returns the newest measure of what the group serves, and tells it to the account. Keys are exact. Bytes are
  // measured anew as often as a small share of the time allows.
  enum class Urgency : uint8_t { kWhenCheap, kNow };
  SpaceUse measure(QuotaAccount& account, Urgency urgency = Urgency::kWhenCheap);
  // Forgets the measures of the keyspaces without a quota, or all.
  void forget(bool all);

 private:
  struct Stretch {
    engine::Family family;
    api::KeyRange range;
  };
  struct Meter {
    Index counted_at;  // the applied index of `keys`
    uint64_t keys = 0;
    SpaceUse passed;              // the result of the last pass over the records
    Index pass_began;             // the applied index then
    std::deque<Stretch> left;     // of the pass under way
    SpaceUse seen;                // by it
    uint64_t written = 0;         // bytes of requests since the last finished pass began
    uint64_t written_before = 0;  // those among them from before the pass under way
    bool has_passed = false;
    MonoTime stepped_at;
    Micros step_time{0};
    SpaceUse estimate() const;
  };
  // The bytes and keys that the requests since forget_growth() may add to a keyspace.
  struct Growth {
    SpaceUse step;  // of the account, before the first of them
    SpaceUse amount = {};
    absl::flat_hash_set<size_t> new_keys = {};  // their hashes; only while the step is small
    int slices = 0;                             // of scans in measure_growth()
    Index applied = {};                         // at the first of them
  };
  bool exists(api::KeyspaceRef keyspace, std::string_view key) const;
  Status note_growth(const QuotaAccount& account, const api::WriteRequest& request);
  void add(Growth& growth, SpaceUse more);
  void begin_pass(Meter& meter, api::KeyspaceRef keyspace) const;
  // Whether the quota of bytes depends on scans.
  bool is_scanned(const QuotaAccount& account) const;
  // The meter pauses so many times as long as it works.
  int64_t pause_factor(const Meter& meter, const QuotaAccount& account) const;
  void continue_pass(Meter& meter, Micros time);

  ReplicaContext& replica_;
  Quotas& quotas_;
  Published<QuotaAccounts>::Reader accounts_{quotas_.accounts};
  std::map<KeyspaceId, Meter> meters_;
  std::map<KeyspaceId, Growth> growths_;
  bool is_ahead_ = false;
};

}  // namespace flux::node
