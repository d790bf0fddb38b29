// Lets an engine fetch keys from its disk before reads and log entries need them, so that the loop does not wait for
// the disk (docs/design/0029-layers.md). It knows only the keys that requests name. If a key is missed, its read is
// slower and still right.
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
#include "engine/engine.h"
#include "env/loop.h"

namespace flux::node {

class ReadAhead {
 public:
  // `wake` is called when a fetch has ended.
  ReadAhead(env::Loop& loop, engine::Engine& engine, std::function<void()> wake);

  bool is_needed() const { return is_needed_; }

  // Adds the keys of a read to the next fetch for reads, and returns its number.
  uint64_t add(const api::ReadRequest& read);
  // Begins that fetch, unless many are under way. Returns the number up to which all fetches for reads have ended.
  uint64_t fetch_for_reads();
  // Gives up all fetches for reads without a look at the engine, and returns a number as fetch_for_reads() does.
  uint64_t skip_reads();

  // Returns how many of the first entries have their keys in memory. If none has, a fetch for them is under way.
  // REQUIRES: the entries have no gaps.
  size_t fetch_for(std::span<const Entry> committed);

  // When the oldest fetch for reads began that is still under way.
  std::optional<MonoTime> reads_wait_since() const;

 private:
  // Encoded keys.
  struct Keys {
    std::string bytes;
    std::vector<size_t> ends;
    void add(api::KeyspaceRef keyspace, std::string_view key);
    bool is_full() const;
  };
  void add_keys_of(const Entry& entry, Keys& keys);
  // Empties `keys`. Returns true if they are in memory; otherwise `done` will run on the loop.
  bool fetch(Keys& keys, env::Task done);

  env::Loop& loop_;
  engine::Engine& engine_;
  const std::function<void()> wake_;
  const bool is_needed_;

  Keys of_reads_;
  uint64_t next_number_ = 1;
  std::map<uint64_t, MonoTime> under_way_;  // fetches for reads, by their number: when they began

  Keys of_entries_;
  Index first_entry_, last_entry_;  // of the newest fetch for entries
  bool fetches_entries_ = false;

  // Memory that is reused.
  api::DecodedRequest request_;
  std::vector<std::string_view> views_;
  Lifetime lifetime_;
};

}  // namespace flux::node
