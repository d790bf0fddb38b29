// The leases of a store. They count ticks, so no clock ends one, an outage ends none, and an election renews none.
#pragma once

#include "types/etcd/history.h"

namespace flux::types::etcd {

class Leases {
 public:
  // The references must outlive this object.
  Leases(Head& head, Parts& parts, History& history) : head_(head), parts_(parts), history_(history) {}

  std::optional<LeaseInfo> find(int64_t id) const;
  std::vector<LeaseInfo> list(std::optional<int64_t> after) const;
  // Adds the first keys of the page's lease, from a key on.
  void add_keys(LeasePage& page, std::string_view from) const;

  // REQUIRES: there is no such lease.
  void grant(int64_t id, int64_t seconds);
  void renew(LeaseInfo lease);
  // `ranges` ascend. It looks at no more keys than fit one revision.
  bool has_key_outside(const LeaseInfo& lease, const std::vector<Range>& ranges) const;
  // Whether revoke() can delete all its keys at once.
  bool fits_one_revision(const LeaseInfo& lease) const;
  // Deletes up to kTouchedKeysMax keys of the lease in one revision, and the lease with its last key. Returns their
  // number.
  uint64_t revoke(const LeaseInfo& lease);
  // Revokes some of the leases that are due.
  void expire_some();

 private:
  void store(LeaseInfo lease);

  Head& head_;
  Parts& parts_;
  History& history_;
};

}  // namespace flux::types::etcd
