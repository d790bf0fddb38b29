// The state of all groups at a cut, made from the repository as after a power failure.
#pragma once

#include "backup/group_replay.h"
#include "backup/inventory.h"
#include "backup/key_ranges.h"
#include "backup/moment.h"

namespace flux::backup {

// Encoded keys as one group had them. Must not outlive its replay.
struct Slice {
  api::KeyRange range;  // bounded
  GroupId group;
  std::shared_ptr<const engine::Snapshot> snapshot;
  uint64_t bytes = 0;          // an estimate
  WallMillis flushed_at = {};  // the stamp of the entry that flushed it
};

struct ReplayPlan {
  LinkNumber cut;
  std::optional<Moment> moment;       // the replay goes on to it
  std::optional<GroupId> only_group;  // and group 0
  // The replay goes on beyond the cut, to find the flushes in the links up to this one.
  LinkNumber flushes_through;
  WallMillis flushes_after;  // entries up to this stamp do not count as flushes
  bool undoes_all = false;   // false: only the first flush of each range counts
};

class Replay {
 public:
  // Reads and checks every object that the plan needs.
  static Result<std::unique_ptr<Replay>> run(const Repository& repository, const Inventory& inventory,
                                             const ReplayPlan& plan, const WorkspaceOptions& options);

  const api::Cut& cut() const { return cut_; }
  const ctrl::State& state() const { return control().state(); }
  // By their SHA-1s.
  Result<std::map<std::string, std::string>> scripts() const;
  // The value of api::kLibrariesKey; empty if that is absent.
  Result<std::string> libraries() const;

  // Returns each range once, in order: from the group that serves it, or else from the one that has frozen it for a
  // move. After a torn recovery several groups may have it; then the newest complete copy counts.
  std::vector<Slice> slices() const;
  // Returns the ranges as they were just before their flushes, the oldest flush first.
  std::vector<Slice> flushed_slices() const;
  // False if a group has come or gone after the cut. The repository lacks the first or the last entries of such a one.
  bool has_kept_its_groups() const;

 private:
  Replay(const Repository& repository, const Inventory& inventory, const ReplayPlan& plan, api::Cut cut)
      : repository_(repository), inventory_(inventory), plan_(plan), cut_(std::move(cut)) {}

  Status replay(const std::vector<Base>& bases, Workspace& workspace);
  Status apply_links(LinkNumber first, LinkNumber last, Workspace& workspace);
  // Returns the group for a run of this link; null if the run is not needed.
  Result<GroupReplay*> group_for(const Run& run, LinkNumber link, Workspace& workspace);
  // Applies the Finish of each stored decision, so that every transaction is whole. Other locks mean nothing to a
  // restore.
  Status finish_transactions();
  void watch_flushes(GroupReplay& group);
  bool is_wanted(GroupId group) const { return group == kControlGroup || plan_.only_group.value_or(group) == group; }
  GroupReplay& control() const { return *groups_.at({.group = kControlGroup}); }

  const Repository& repository_;
  const Inventory& inventory_;
  const ReplayPlan plan_;
  const api::Cut cut_;
  std::unique_ptr<Workspace> workspace_;
  std::map<api::GroupLife, std::unique_ptr<GroupReplay>> groups_;
  std::multimap<Version, Slice> flushed_;
  ConfigNum config_at_cut_;
};

}  // namespace flux::backup
