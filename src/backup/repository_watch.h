// Notices that objects vanish behind an agent, as by a bucket's rule of expiry. Each look costs a few listings: it
// covers the oldest links that the newest cut needs, and takes the others and the bases in turn.
//
// Not thread-safe.
#pragma once

#include "backup/repository.h"

namespace flux::backup {

class RepositoryWatch {
 public:
  explicit RepositoryWatch(const Repository& repository) : repository_(repository) {}

  // `bases` are those of the cut in link `cut`. is_damage(): the status names an object that is missing.
  Status look(const std::vector<Base>& bases, LinkNumber cut);

 private:
  // Checks one page of links from `first` on. Returns the link after them.
  Result<LinkNumber> look_at_links(LinkNumber first, LinkNumber last) const;
  Status look_at_base(const Base& base);
  Status look_for_gaps(const Base& base, const std::vector<uint64_t>& offsets) const;

  const Repository& repository_;
  LinkNumber next_link_;
  size_t next_base_ = 0;
  std::map<uint64_t, std::vector<uint64_t>> pieces_;  // the offsets that each base has had, by its id
};

}  // namespace flux::backup
