// Measures the keyspaces with a quota in one group, and refuses their growth at its leader
// (docs/design/0040-quotas.md).
//
// Owned by the replica's worker; not thread-safe.
#pragma once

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
  // As check_quotas(). The second form takes an encoded request.
  Status check(const api::WriteRequest& request);
  Status check(std::string_view request);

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
};

}  // namespace flux::node
