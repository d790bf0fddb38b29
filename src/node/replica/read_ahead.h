// Lets an engine read its disk before reads, scripts and log entries need the data, so that the loop does not wait for
// the disk (docs/design/0029-layers.md). It fetches the keys that requests name. While the parts of collections come
// from the disk, it has their commands rehearsed instead. If anything is missed, its read is slower and still right.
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
#include "node/replica/write_queue.h"

namespace flux::node {

class ReadAhead {
 public:
  // `wake` is called when a fetch has ended.
  ReadAhead(env::Loop& loop, kv::StateMachine& state_machine, std::function<void()> wake);

  bool is_needed() const { return is_needed_; }

  // Adds a read to the next fetch for reads, and returns its number.
  uint64_t add(const api::ReadRequest& read);
  // Begins that fetch, unless many are under way. Returns the number up to which all fetches for reads have ended.
  uint64_t fetch_for_reads();
  // Gives up all fetches for reads without a look at the engine, and returns a number as fetch_for_reads() does.
  uint64_t skip_reads();

  // Returns how many of the first entries have their keys in memory. If none has, a fetch for them is under way.
  // REQUIRES: the entries have no gaps.
  size_t fetch_for(std::span<const Entry> committed);

  // Returns whether the scripts among these encoded requests may run now. If not, their declared keys are being
  // fetched. That happens only once for the writes up to `last_number`.
  bool fetch_for_scripts(uint64_t last_number, std::string_view requests);
  bool fetches_for_scripts() const { return scripts_since_.has_value(); }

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
  // The contents of one fetch.
  struct Wanted {
    std::string key_bytes;  // of encoded keys
    std::vector<size_t> key_ends;
    struct Command {
      std::string request;
      std::string only_key;  // encoded; empty: it has several
    };
    std::vector<Command> commands;  // to be rehearsed

    void add_key(api::KeyspaceRef keyspace, std::string_view key);
    void add_keys(api::KeyspaceRef keyspace, const api::Command& command);
    // Adds only its keys if there are too many.
    void add_command(api::KeyspaceRef keyspace, const api::Command& command);
    bool is_full() const;
  };
  bool are_parts_slow() const { return engine_.waits_for_disk(engine::Family::kParts); }
  // A fetch for writes takes no further one when it has so many keys.
  size_t keys_target() const;
  void add_entry(const Entry& entry);
  bool misses_size(const api::WriteRequest& request);
  std::vector<engine::Engine::Rehearsal> take_rehearsals(Wanted& wanted);
  // Empties `wanted`. Returns true if all of it is in memory; otherwise `done` will run on the loop.
  bool fetch(Wanted& wanted, env::Task done);

  env::Loop& loop_;
  kv::StateMachine& state_machine_;
  engine::Engine& engine_;
  const std::function<void()> wake_;
  const bool is_needed_;

  Wanted of_reads_;
  uint64_t next_number_ = 1;
  std::map<uint64_t, MonoTime> under_way_;  // fetches for reads, by their number: when they began

  Wanted of_writes_;
  Index first_entry_, last_entry_;  // of the newest fetch for entries
  bool fetches_entries_ = false;
  uint64_t scripts_fetched_through_ = 0;   // the number of a write
  std::optional<MonoTime> scripts_since_;  // set while that fetch is under way
  uint64_t sizes_fetched_through_ = 0;
  MonoTime sizes_since_;
  enum class Sizes : uint8_t { kUnwanted, kWanted, kUnderWay, kFetched } sizes_ = Sizes::kUnwanted;

  // Memory that is reused.
  api::DecodedRequest request_;
  std::vector<std::string_view> views_;
  Lifetime lifetime_;
};

}  // namespace flux::node
