// The spans of cuts, bases and flushes of a repository, read from a few of its objects. A value type.
#pragma once

#include <set>

#include "backup/repository.h"

namespace flux::backup {

// The oldest objects that pruning has kept. All zeros: nothing was pruned.
struct Start {
  CutPlace cut;              // the oldest one
  LinkNumber link;           // the oldest one
  std::set<uint64_t> bases;  // the ids of those that the cut uses
  // The last cut of each earlier timeline stays, too, with the objects that it alone needs. Oldest first.
  std::vector<Start> last_cuts = {};

  // Whether pruning keeps the link, or the base with this id although it is older than the oldest cut.
  bool keeps_link(LinkNumber number) const;
  bool keeps_base(uint64_t id) const;
};

struct Inventory {
  LinkNumber newest;        // of all links, also if it is damaged
  std::string fingerprint;  // of that link; empty if it is damaged
  Progress progress;        // of the newest link that can be used
  History history;          // without what was pruned; its last span is up to date
  Start start;
  std::vector<Status> damage;  // of the links after the newest one that can be used

  // The base from which the stored log leads to a cut of this link. Null: there is none.
  const Base* base_for(api::GroupLife life, LinkNumber cut) const;
  // Null: the link is in no span.
  const Span* span_of(LinkNumber cut) const;
};

Result<Inventory> read_inventory(const Repository& repository);
// The link of the oldest cut that pruning has kept; 0 if nothing was pruned.
Result<LinkNumber> read_start(const Repository& repository);
// Returns the oldest objects that this cut and all later ones need.
Result<Start> start_at(const Repository& repository, const Inventory& inventory, LinkNumber cut);
// Returns the links that the names in a folder stand for, ascending.
Result<std::vector<LinkNumber>> read_marks(const Repository& repository, const std::string& folder);
void leave_out_pruned(const Start& start, History& history);

// Returns the newest cut at or before `time`, of one timeline or of any. kNotFound says what the repository has
// instead, and that the time is in a gap if it is.
Result<CutPlace> find_cut(const Repository& repository, const Inventory& inventory, std::optional<WallMillis> time,
                          std::optional<api::TimelineId> timeline);
// REQUIRES: the span begins at or before `time`.
Result<CutPlace> find_cut_in(const Repository& repository, const Span& span, WallMillis time);

Result<api::Cut> read_cut(const Repository& repository, LinkNumber link);
std::set<api::GroupLife> groups_of(const api::Cut& cut);
bool has_group(const api::Cut& cut, GroupId group);
// Whether no time between the two spans can be restored, though an agent should have stored them.
inline bool is_gap_between(const Span& before, const Span& after) {
  return after.follows_gap && before.until < after.first.time;
}

}  // namespace flux::backup
