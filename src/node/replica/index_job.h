// One turn of a search thread at a derived index: it absorbs changes, and then answers a question or tidies.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/memory_room.h"
#include "env/loop.h"
#include "index/group_reads.h"
#include "kv/derived_index.h"
#include "kv/index_reads.h"
#include "node/replica/link_files.h"

namespace flux::node {

// A derived index with its saved links. Jobs that change it run alone.
class KeptIndex {
 public:
  KeptIndex(GroupId group, const api::IndexDefinition& definition)
      : derived(definition), group_(group), unsaved_(definition.schema.size()) {}

  struct Links {
    LinkFiles::Name name;
    std::string bytes;
  };
  // Only the first call reads the files. It must come before the first key.
  void load_links(const LinkFiles& files);
  // Except in a compaction, a loaded node whose vector has not come yet loses its links.
  Status tidy(kv::IndexView& view);
  // Returns the graphs of which at least this share was linked since the last call.
  std::vector<Links> take_unsaved_links(double share, size_t count_min);

  kv::DerivedIndex derived;
  std::atomic<bool> is_awaited = false;  // by a search, so tidying must end soon
  std::atomic<bool> is_dropped = false;

 private:
  const GroupId group_;
  bool has_loaded_ = false;
  std::vector<size_t> unsaved_;  // for each field: the nodes that were linked since it was saved
};

// While it runs, only its thread may use a job, except for its atomic members.
struct IndexJob {
  // May run on any thread. `loop` only tells the time.
  void run(const env::Loop& loop, const LinkFiles& files);

  std::shared_ptr<KeptIndex> index;
  std::unique_ptr<kv::IndexView> view;  // run() releases it
  kv::Dirt dirt;
  bool changes_index = true;
  bool may_grow = true;
  bool may_tidy = false;
  std::optional<index::GroupQuestion> question = {};
  WallMillis wall = {};  // as in kv::StateMachine::read()
  MonoTime deadline = MonoTime::infinite();
  MemoryRoom::Watch memory{};
  std::atomic<bool> is_cancelled = false;  // nobody waits for the answer
  std::atomic<bool> is_long_search = false;

  // --- Results
  Status obstacle = {};  // to absorbing or tidying
  uint64_t absorbed_count = 0;
  Micros absorbing_time{0};
  std::optional<kv::Overdue> overdue = {};  // instead of an answer
  Result<index::GroupAnswer> answer = index::GroupAnswer();
  std::vector<KeptIndex::Links> links = {};  // to be saved

 private:
  void absorb(const env::Loop& loop);
  void tidy(const env::Loop& loop);
  void find_answer(const env::Loop& loop);
};

}  // namespace flux::node
