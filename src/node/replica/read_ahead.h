// Lets an engine read its disk before reads, scripts, transactions and log entries need the data, so that the loop does
// not wait for the disk (docs/design/0029-layers.md). If anything is missed, its read is slower and still right.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "api/kv_service.h"
#include "api/request_codec.h"
#include "base/lifetime.h"
#include "base/log_entry.h"
#include "env/loop.h"
#include "kv/state_machine.h"
#include "node/replica/fetch_list.h"
#include "node/replica/write_queue.h"

namespace flux::node {

class ReadAhead {
 public:
  // `wake` is called when a fetch has ended.
  ReadAhead(TxnHost& host, kv::StateMachine& state_machine, std::function<void()> wake);

  bool is_needed() const { return is_needed_; }
  bool is_slow(engine::Family family) const { return is_needed_ && engine_.waits_for_disk(family); }
  // Lets a reading thread do work that has a snapshot of its own. Then `done` runs on the loop. REQUIRES: is_needed().
  void run_apart(env::Task work, env::Task done);

  // Adds a read to the next fetch for reads, and returns its number.
  uint64_t add(const api::ReadRequest& read);
  uint64_t next_fetch() const { return next_number_; }
  // Begins that fetch, unless many are under way. Returns the number up to which all fetches for reads have ended.
  uint64_t fetch_for_reads();
  // Gives up all fetches for reads without a look at the engine, and returns a number as fetch_for_reads() does.
  uint64_t skip_reads();

  // Returns how many of the first entries have their keys in memory. If none has, a fetch for them is under way.
  // REQUIRES: the entries have no gaps.
  size_t fetch_for(std::span<const Entry> committed);

  // Returns whether the scripts of the entry may run now. If not, their data is being fetched. That happens only once
  // for each write.
  bool fetch_for_scripts(const EntryDraft& entry);
  bool fetches_for_scripts() const { return scripts_since_.has_value(); }

  // Passes a write with a kv::Fetch to `answer` when its data is in memory, which may be at once.
  void fetch_for_step(WaitingWrite write, absl::AnyInvocable<void(WaitingWrite)> answer);
  size_t waiting_steps() const { return steps_.size(); }
  // Takes those that still wait.
  std::vector<WaitingWrite> take_steps();

  // Whether the leader's estimate of a write would read the disk (work_estimate.h). The write must be pending then.
  bool lacks_sizes(uint64_t number, const api::WriteRequest& request) {
    return is_needed_ && number > sizes_fetched_through_ && misses_size(request);
  }
  bool waits_for_sizes() const { return sizes_ != Sizes::kUnwanted; }
  // Fetches the keys of such writes. Returns true when they should be tried again; the first one lacks nothing then.
  bool fetch_sizes(const WriteQueue& writes);

  // When the oldest fetch for requests began that is still under way. Infinite if there is none, or only one for
  // entries.
  MonoTime requests_wait_since() const;

 private:
  // A fetch for writes takes no further one when it has so many keys.
  size_t keys_target() const;
  void add_entry(const Entry& entry);
  bool misses_size(const api::WriteRequest& request);
  // Returns a function for any thread, which lets `done` run on the loop.
  absl::AnyInvocable<void()> on_loop(env::Task done);
  // Empties the list. Returns true if all of it is in memory; otherwise `done` will run on the loop.
  bool fetch(FetchList& list, env::Task done);

  env::Loop& loop_;
  engine::Engine& engine_;
  const std::function<void()> wake_;
  const bool is_needed_;

  FetchList of_reads_;
  uint64_t next_number_ = 1;
  std::map<uint64_t, MonoTime> under_way_;  // fetches for reads, by their number: when they began

  FetchList of_writes_;
  Index first_entry_, last_entry_;  // of the newest fetch for entries
  bool fetches_entries_ = false;
  uint64_t scripts_fetched_through_ = 0;   // the number of a write
  std::optional<MonoTime> scripts_since_;  // set while that fetch is under way
  uint64_t sizes_fetched_through_ = 0;
  MonoTime sizes_since_;
  enum class Sizes : uint8_t { kUnwanted, kWanted, kUnderWay, kFetched } sizes_ = Sizes::kUnwanted;
  struct WaitingStep {
    WaitingWrite write;
    MonoTime since;
    absl::AnyInvocable<void(WaitingWrite)> answer;
  };
  std::map<uint64_t, WaitingStep> steps_;  // by their arrival
  uint64_t next_step_ = 0;

  api::DecodedRequest request_;  // memory that is reused
  Lifetime lifetime_;
};

}  // namespace flux::node
