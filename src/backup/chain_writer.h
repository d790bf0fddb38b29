// Appends links to the chain of a repository. It gathers entries, bases and cuts, and keeps the Progress and the
// History that describe them. Of two writers only one can store the next link, and the other one must end.
#pragma once

#include "api/request_codec.h"
#include "backup/inventory.h"
#include "backup/key_ranges.h"

namespace flux::backup {

class ChainWriter {
 public:
  // `groups`: those of the newest cut.
  ChainWriter(const Repository& repository, Inventory inventory, std::set<api::GroupLife> groups);

  const Progress& progress() const { return next_.progress; }
  // The tails as of the newest stored link.
  const std::map<api::GroupLife, Tail>& stored_tails() const { return stored_tails_; }
  // The repository has every write before this time. 0: it has no cut.
  WallMillis complete_at() const { return complete_at_; }
  // Returns the bases that the newest cut needs.
  std::vector<Base> bases_of_cut() const;
  size_t gathered_bytes() const { return gathered_bytes_; }

  // --- These change the next link. REQUIRES: the last call of write() or retry() has succeeded.
  // Every group needs a new base, and the next cut begins a span.
  void start_over(api::TimelineId timeline);
  // The same after the store has lost objects, so that no cut counts until the next one.
  enum class Loss : uint8_t { kSomeObjects, kAllBases };
  void start_after(Loss loss);
  // The group is gone.
  void forget(api::GroupLife life);
  // Entries of the group are lost, so it needs a new base.
  void lose(api::GroupLife life);
  // Sets its `began` and `lineage`.
  const Base& begin_base(Base base);
  // These end the last base of Progress::copying.
  void finish_base(uint64_t bytes);
  void abandon_base();
  // Adds the answer to an api::ReadLog for the entries after the group's tail. Returns their number.
  Result<size_t> add_entries(api::GroupLife life, std::string entries);
  // Returns whether the cut must be written, because it differs from the last one by more than the agents' reports.
  // REQUIRES: every group of the cut has a base, and its tail is the cut's entry.
  bool add_cut(api::Cut cut, bool is_continuous);

  void leave_out(const Start& start) { leave_out_pruned(start, history_); }
  // Stores the next link. kAlreadyExists: another writer has done so.
  Status write();
  // Tries the last write() again if it has failed.
  Status retry();

 private:
  void end_span();
  void look_at(api::GroupLife life, const api::LoggedEntry& entry);
  // The newest flush of a group.
  struct Flushing {
    WallMillis after;  // the end of the flush before
    WallMillis until;
    KeyRanges ranges;
  };
  void note_flush(Flushing& group, const std::vector<api::KeyRange>& ranges, WallMillis time);

  const Repository& repository_;
  LinkNumber number_;  // of the next link
  Link next_;
  History history_;
  std::set<api::GroupLife> cut_groups_;  // of the newest cut
  bool has_new_history_ = true;
  bool has_changes_ = true;  // since the last cut
  size_t gathered_bytes_ = 0;
  std::string unwritten_;  // a sealed link that the store may or may not have
  std::map<api::GroupLife, Tail> stored_tails_;
  WallMillis complete_at_;
  std::map<GroupId, Flushing> flushing_;
  api::DecodedRequest request_;  // reused, to save allocations
};

}  // namespace flux::backup
