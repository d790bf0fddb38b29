// The table of a group's shards, with the state of each: replicated with the data.
//
//   kMeta  "config"                             the newest applied configuration (8)
//          "shard/" shard id (8, big endian)    state (1) | start, end (varint length, bytes) | since, peer, plan, step
//                                               (varints) | cursor | migration_log (1): 0, or 1 | plan, step (varints)
//   kChanges  shard id (8, big endian)             epoch (8) | first (8) | next (8): the numbers its records have
//             shard id | sequence (8), big endian  kind (1) | key: a MigrationLogRecord
//
// A migration log names the keys that have changed since it was opened; readers look up the present records of these
// keys. When it can no longer name all changes, it is numbered anew under another epoch, and readers of an older epoch
// start over.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "api/limits.h"
#include "base/planted.h"
#include "engine/engine.h"
#include "kv/change_sink.h"
#include "kv/shard_command.h"

namespace flux::kv {

// Whether a key lies before the end of a range. An empty end: the range has none.
inline bool before_end(std::string_view key, std::string_view end) { return end.empty() || key < end; }

class Draft;

// kOn: the group serves the ranges of its shards. kOff: it has no shards and serves all keys.
enum class Sharding : uint8_t { kOff, kOn };

// Names the keys of a shard that have changed since its copy began. Records are numbered [first, next()) within an
// epoch. A copy whose cursor is of another epoch has missed changes and starts over.
struct MigrationLog {
  uint64_t plan = 0;
  uint32_t step = 0;
  Version epoch;
  uint64_t first = 1;
  uint64_t length = 0;

  uint64_t next() const { return first + length; }
  // As a part of the shard's record. The numbers are in the head of the log.
  static void fields(auto& self, auto& io) { io(self.plan, self.step); }
  bool operator==(const MigrationLog&) const = default;
};

struct ShardInfo {
  ShardId shard;
  std::string start;
  std::string end;  // excluded; empty: no bound
  ShardState state = ShardState::kServing;
  ConfigNum since;          // the configuration that last changed its owner or range; kStaged: 0
  GroupId peer = kNoGroup;  // kPulling, kGcing, kStaged: the source; kBePulling: the destination
  uint64_t plan = 0;        // the step that copies it here; 0: none
  uint32_t step = 0;
  MoveCursor cursor;                          // kStaged, kPulling
  std::optional<MigrationLog> migration_log;  // open while a step of a plan copies the shard away
  uint64_t operations = 0;                    // reads and writes of its keys since load(); not replicated

  bool served() const {
    return state == ShardState::kServing || state == ShardState::kGcing ||
           (is_planted("frozen_shard_serves") && state == ShardState::kBePulling);
  }
  static void fields(auto& self, auto& io) {
    io(self.state, self.start, self.end, self.since, or_none(self.peer, kNoGroup), self.plan, self.step, self.cursor,
       self.migration_log);
  }
  bool operator==(const ShardInfo&) const = default;
};

inline constexpr std::string_view kConfigKey = "config";
inline constexpr std::string_view kShardPrefix = "shard/";

std::string migration_log_key(ShardId shard, uint64_t sequence);
struct MigrationLogRecord {
  // Stored: never change or reuse a number.
  enum class Kind : uint8_t {
    kKey = 1,     // the record of this encoded key has changed
    kPart = 2,    // this part has changed
    kPrefix = 3,  // the parts with this prefix were erased
  };
  Kind kind = Kind::kKey;
  std::string_view key;
};
Result<MigrationLogRecord> read_migration_log_record(std::string_view bytes);

// The table in memory. Every change goes into a draft, too, so the engine holds the same. Owned by one worker; not
// thread-safe.
class Shards final : public ChangeSink {
 public:
  // `migration_log_records_max` affects what commands do: it must be the same on all replicas.
  explicit Shards(size_t migration_log_records_max = api::kMigrationLogRecordsMax)
      : migration_log_records_max_(migration_log_records_max) {}

  // Reads the table from the engine. Call it after construction and after a snapshot was loaded.
  Status load(engine::Engine& engine);

  ConfigNum config_num() const { return config_num_; }
  // Invariant: sorted by start; no range is empty, and no two overlap.
  std::span<const ShardInfo> all() const { return table_; }
  const ShardInfo* find(ShardId shard) const;
  // The shard whose range holds the key; null if there is none.
  const ShardInfo* at(std::string_view encoded_key) const;
  bool serves(std::string_view encoded_key) const;
  // Whether all of [low, high) is served; an empty `high` is no bound.
  bool serves(std::string_view low, std::string_view high) const;
  // The same as serves(), and counts an operation.
  bool use(std::string_view encoded_key);
  // Returns a key that divides the shard's load into halves, estimated from a sample of its last operations; empty if
  // there are too few. If it is the first key of the shard, a few keys have most of the load.
  std::string busy_middle(ShardId shard) const;
  bool settled() const;
  bool take_changed() { return std::exchange(changed_, false); }

  // Adds or replaces a shard; its migration log stays as it is. REQUIRES: its range overlaps no other shard's.
  void put(Draft& draft, ShardInfo info);
  void remove(Draft& draft, ShardId shard);
  // Replaces the whole table. Ends the migration logs of shards that are gone or have none in `table`.
  void replace(Draft& draft, ConfigNum num, std::vector<ShardInfo> table);
  // REQUIRES: `added` are in order, and overlap no other shard.
  void add(Draft& draft, ConfigNum num, std::vector<ShardInfo> added);

  // --- Migration logs. REQUIRES: the shard exists, and its migration log is open, except for begin_migration_log().
  void begin_migration_log(Draft& draft, ShardId shard, uint64_t plan, uint32_t step, Version epoch);
  void end_migration_log(Draft& draft, ShardId shard);
  // Numbers the log anew, so that every reader starts over. REQUIRES: no reader has seen `epoch` or a newer one.
  void renumber_migration_log(Draft& draft, ShardId shard, Version epoch);
  void trim_migration_log(Draft& draft, ShardId shard, uint64_t through);

  // ChangeSink: while a shard has a migration log, the log gets the changed keys. After a range was deleted, the
  // readers of its shards' logs start over.
  void on_change(Draft& draft, const Change& change) override;
  void on_part_change(Draft& draft, const PartChange& change) override;
  void on_clear(Draft& draft, std::string_view low, std::string_view high, Version version) override;

 private:
  // Appends to the migration log of the shard that has `encoded_key`, if there is such a log.
  void log_change(Draft& draft, std::string_view encoded_key, const MigrationLogRecord& record, Version version);
  ShardInfo* mutable_find(ShardId shard);
  void set_config_num(Draft& draft, ConfigNum num);
  void write(Draft& draft, const ShardInfo& info);
  void write_migration_log_head(Draft& draft, const ShardInfo& info);
  void forget_migration_log(Draft& draft, ShardInfo& info);

  size_t migration_log_records_max_;
  ConfigNum config_num_;
  std::vector<ShardInfo> table_;
  // The first bytes of each start and end in table_, as numbers in the same order.
  std::vector<uint64_t> start_words_, end_words_;
  void index_borders();
  // Keys of recent operations, one of every kSampleEvery. A new key replaces the oldest. Not replicated.
  struct Sample {
    std::vector<std::string> keys;
    size_t next = 0;
  };
  void sample(ShardId shard, std::string_view encoded_key);
  std::map<ShardId, Sample> samples_;
  size_t migration_logs_ = 0;  // the number of open migration logs
  void count_migration_log(int change) {
    migration_logs_ += static_cast<size_t>(change);
    set_listens(migration_logs_ > 0);
  }
  bool changed_ = false;
};

}  // namespace flux::kv
