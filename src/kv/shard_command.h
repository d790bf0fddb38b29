// The move of shards between groups: the commands that api::ShardChange carries to a group's state machine, and the
// chunks in which a shard is copied (docs/formats/shards.md). A shard is a range of encoded keys.
//
//   source       BeginMigrationLog ........ export_chunk() ........ ApplyConfig, export_chunk() ... Release, EraseSome
//   destination  BeginStaging, Import ... (until caught up), ApplyConfig, Import ... (serves), Confirm
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "api/feed.h"
#include "api/index.h"
#include "api/upkeep.h"
#include "base/cluster_version.h"
#include "base/codec.h"
#include "base/fields.h"
#include "base/hlc.h"
#include "base/status.h"
#include "base/types.h"

namespace flux::kv {

// Stored: never change or reuse.
enum class ShardState : uint8_t {
  kServing = 1,
  kPulling = 2,    // owned by configuration, but not complete here yet; not served
  kBePulling = 3,  // given away by configuration: frozen, and kept until the destination has all of it; not served
  kGcing = 4,      // complete here and served; the source may still have its copy
  kStaged = 5,     // being copied while its owner serves it; not served here
  kErasing = 6,    // no longer owned; its data is erased piece by piece; not served
};
constexpr ShardState last_of(ShardState) { return ShardState::kErasing; }
// As shown to operators: "serving", "be_pulling".
std::string_view to_string(ShardState state);

// How far the destination has copied a shard. No value occurs twice, so a chunk fits at one moment only.
struct MoveCursor {
  std::string copied_through;  // All records up to this encoded key are here. Empty: none are, or copied_all is true
  bool copied_all = false;
  // The epoch of the source's migration log that `log_next` belongs to. 0: nothing was copied yet, or the shard is
  // frozen and needs no migration log.
  Version log_epoch;
  uint64_t log_next = 0;      // every change before this one is here
  uint64_t session_next = 0;  // frozen shard: the sessions of all smaller clients are here
  bool sessions_done = false;
  bool copies_parts = false;  // all records are here, and `copied_through` is a part key

  // Whether the first pass over the records and parts is beyond this key, so that it comes only as a change.
  bool has_passed(std::string_view key, bool is_part) const {
    if (copied_all) return true;
    if (is_part != copies_parts) return copies_parts;
    return !copied_through.empty() && key <= copied_through;
  }
  static void fields(auto& self, auto& io) {
    io(self.copied_through, flags(self.copied_all, self.sessions_done, self.copies_parts), self.log_epoch,
       self.log_next, self.session_next);
  }
  bool operator==(const MoveCursor&) const = default;
};

struct ChunkItem {
  std::string key;                    // encoded
  std::optional<std::string> record;  // as in record_format.h; none: the key does not exist
  bool is_part = false;               // the key and the record are those of a part (kv/collection_format.h)
  bool is_prefix = false;             // with is_part: no part exists whose key begins with `key`
  // From cluster version 2 on: the key's rows in the source's indexes (indexes.h). An empty one: it has none there.
  std::map<api::IndexId, std::string> rows = {};
  static void fields(auto& self, auto& io) {
    bool exists = self.record.has_value(), has_rows = !self.rows.empty();
    io(self.key, flags(exists, self.is_part, self.is_prefix, has_rows));
    if (has_rows) io(self.rows);
    if constexpr (requires { io.fail(); }) {  // the item is being read
      if (has_rows && self.rows.empty()) io.fail();
      if (exists) self.record.emplace();
    }
    if (exists) io(*self.record);
  }
  bool operator==(const ChunkItem&) const = default;
};

// An exactly-once session, with the replies that it keeps.
struct MovedSession {
  struct Reply {
    uint64_t sequence = 0;
    std::string bytes;  // api::encode_results
    static void fields(auto& self, auto& io) { io(self.sequence, self.bytes); }
    bool operator==(const Reply&) const = default;
  };
  uint64_t client = 0;
  WallMillis opened;
  Version last_use;
  uint64_t low = 0;
  std::vector<Reply> replies;  // sequences ascend, all above `low`
  static void fields(auto& self, auto& io) {
    io(fixed(self.client), self.opened, fixed(self.last_use), self.low, self.replies);
  }
  bool operator==(const MovedSession&) const = default;
};

// A chunk of a shard: all that lies between two cursors.
struct ShardChunk {
  MoveCursor from;
  MoveCursor next;
  ConfigNum num;           // the configuration that froze the shard; 0: copied before one did
  bool caught_up = false;  // nothing was left when the chunk was made; frozen: the copy is complete with this chunk
  // The copy so far is void. The destination erases it, one piece with each import of this chunk, and then goes on from
  // `next`.
  bool start_over = false;
  Version clock;  // the source's newest version
  std::vector<ChunkItem> items;
  // The sessions of clients from `from.session_next` up to `next.session_next`, or of all further ones; clients ascend.
  // The source may have forgotten sessions that were opened before `sessions_forgotten`.
  std::vector<MovedSession> sessions;
  WallMillis sessions_forgotten;
  // From cluster version 2 on: the source keeps a key feed of this size, so the destination must keep one, too.
  bool has_key_feed = false;
  uint64_t key_feed_bytes = 0;
  // From cluster version 2 on: the source's clock was repaired, so it shows this time, and not that of `clock`.
  bool has_own_clock = false;
  WallMillis own_clock = {};

  bool holds_sessions() const {
    return !from.sessions_done && (next.sessions_done || next.session_next != from.session_next);
  }
  bool frozen() const { return num != ConfigNum(0); }
  static void fields(auto& self, auto& io) {
    io(self.from, self.next, self.num, flags(self.caught_up, self.start_over, self.has_key_feed, self.has_own_clock),
       fixed(self.clock), self.items, self.sessions_forgotten, self.sessions);
    if (self.has_key_feed) io(self.key_feed_bytes);
    if (self.has_own_clock) io(self.own_clock);
  }
  bool operator==(const ShardChunk&) const = default;
};

// The request of a destination for the next chunk (StateMachine::export_chunk).
struct ExportRequest {
  ShardId shard;
  ConfigNum num;  // the configuration that froze the shard; 0: none has yet
  uint64_t plan = 0;
  uint32_t step = 0;
  MoveCursor from;
  size_t bytes_max = 0;
  static void fields(auto& self, auto& io) {
    io(self.shard, self.num, self.plan, self.step, self.from, self.bytes_max);
  }
  bool operator==(const ExportRequest&) const = default;
};

// What a configuration does with one range.
struct ShardCut {
  enum class Kind : uint8_t { kOwn = 1, kGive = 2, kDrop = 3 };
  friend constexpr Kind last_of(Kind) { return Kind::kDrop; }
  Kind kind = Kind::kOwn;
  ShardId shard;
  std::string start;
  std::string end;  // excluded; empty: no bound
  // kOwn: the owner in the previous configuration. If that is this group or kNoGroup (a new range, which begins empty),
  // nothing is pulled. kGive: the new owner. kDrop: kNoGroup.
  GroupId peer = kNoGroup;
  static void fields(auto& self, auto& io) {
    io(self.kind, self.shard, self.start, self.end, or_none(self.peer, kNoGroup));
  }
  bool operator==(const ShardCut&) const = default;
};

// Applies configuration `num`: the cuts list all ranges that the group owns in it, and those that it gives away or
// drops. Without effect unless `num` is newer than the newest applied one. kPrecondition if the group is not settled(),
// or if the cuts leave out a range that it serves.
struct ApplyConfig {
  ConfigNum num;
  std::vector<ShardCut> cuts;
  static void fields(auto& self, auto& io) { io(self.num, self.cuts); }
  bool operator==(const ApplyConfig&) const = default;
};

// Applies configuration `num`, which only gives the group new, empty shards. So its cost does not follow the number of
// the other ones. As ApplyConfig otherwise. kPrecondition if `before` is not the newest applied configuration, or if a
// shard has the id or a key of another.
struct AddShards {
  struct Shard {
    ShardId shard;
    api::KeyRange range;
    static void fields(auto& self, auto& io) { io(self.shard, self.range); }
    bool operator==(const Shard&) const = default;
  };
  ConfigNum num;
  ConfigNum before;
  std::vector<Shard> shards;
  static void fields(auto& self, auto& io) { io(self.num, self.before, self.shards); }
  bool operator==(const AddShards&) const = default;
};

// Source: begins the migration log of a shard, for one step of a plan. It replaces the log of an older step.
struct BeginMigrationLog {
  ShardId shard;
  uint64_t plan = 0;
  uint32_t step = 0;
  static void fields(auto& self, auto& io) { io(self.shard, self.plan, self.step); }
  bool operator==(const BeginMigrationLog&) const = default;
};
// Source: forgets the changes before `through` in this epoch, because the destination has them. So the migration log
// stays short.
struct TrimMigrationLog {
  ShardId shard;
  Version epoch;
  uint64_t through = 0;
  static void fields(auto& self, auto& io) { io(self.shard, self.epoch, self.through); }
  bool operator==(const TrimMigrationLog&) const = default;
};
// Source: ends the migration log, because the step was given up.
struct EndMigrationLog {
  ShardId shard;
  uint64_t plan = 0;
  uint32_t step = 0;
  static void fields(auto& self, auto& io) { io(self.shard, self.plan, self.step); }
  bool operator==(const EndMigrationLog&) const = default;
};

// Destination: begins a copy of the shard while `from` serves it. kPrecondition while anything else of the range is
// here, for example a shard that is being erased.
struct BeginStaging {
  ShardId shard;
  std::string start;
  std::string end;
  GroupId from;
  uint64_t plan = 0;
  uint32_t step = 0;
  static void fields(auto& self, auto& io) { io(self.shard, self.start, self.end, self.from, self.plan, self.step); }
  bool operator==(const BeginStaging&) const = default;
};
// Destination: the step was given up; erases the copy.
struct EndStaging {
  ShardId shard;
  uint64_t plan = 0;
  uint32_t step = 0;
  static void fields(auto& self, auto& io) { io(self.shard, self.plan, self.step); }
  bool operator==(const EndStaging&) const = default;
};

// Destination: the next chunk. Without effect unless the shard's cursor is where the chunk begins. With the last frozen
// chunk the shard is served.
struct Import {
  ShardId shard;
  uint64_t plan = 0;
  uint32_t step = 0;
  ShardChunk chunk;
  static void fields(auto& self, auto& io) { io(self.shard, self.plan, self.step, self.chunk); }
  bool operator==(const Import&) const = default;
};

// Source: the destination has all of the shard that was frozen at `num`, so the source may erase it. OK also if it is
// gone already; kPrecondition for another `num`.
struct Release {
  ShardId shard;
  ConfigNum num;
  static void fields(auto& self, auto& io) { io(self.shard, self.num); }
  bool operator==(const Release&) const = default;
};
// Destination: the source has released the shard that was frozen at `num`. OK also if that is known already.
struct Confirm {
  ShardId shard;
  ConfigNum num;
  static void fields(auto& self, auto& io) { io(self.shard, self.num); }
  bool operator==(const Confirm&) const = default;
};
// Erases the next piece of a shard in state kErasing. The result's integer is the number of keys erased. With the last
// piece the shard is removed from the table.
struct EraseSome {
  ShardId shard;
  uint32_t keys_max = 0;
  static void fields(auto& self, auto& io) { io(self.shard, self.keys_max); }
  bool operator==(const EraseSome&) const = default;
};

// Begins the change feed of a keyspace, or changes its limits.
struct BeginFeed {
  KeyspaceId keyspace;
  api::FeedLimits limits;
  static void fields(auto& self, auto& io) { io(self.keyspace, self.limits); }
  bool operator==(const BeginFeed&) const = default;
};
// Ends the feed of a keyspace. For keyspace 0 it only moves the group's clock on, up to which its feeds are complete.
struct EndFeed {
  KeyspaceId keyspace;
  static void fields(auto& self, auto& io) { io(self.keyspace); }
  bool operator==(const EndFeed&) const = default;
};

// Raises the cluster version of the group, after the controller has committed it.
struct SetVersion {
  ClusterVersion version;
  static void fields(auto& self, auto& io) { io(self.version); }
  bool operator==(const SetVersion&) const = default;
};

// Begins the key feed of a keyspace (change_feeds.h), or ends it.
struct SetKeyFeed {
  KeyspaceId keyspace;
  uint64_t bytes_max = 0;  // 0: ends it
  static void fields(auto& self, auto& io) { io(self.keyspace, self.bytes_max); }
  bool operator==(const SetKeyFeed&) const = default;
};

// Does the next step of setting the log's clock back to the time of the leader (clock_repair.cc). The result is not
// `applied` if nothing is left to do. kPrecondition: a shard is moving.
struct RepairClock {
  // Unless this is 0, the command only raises the group's version to it, and leaves its clock. A feed of several groups
  // needs versions that keep step.
  Version raise_to = {};
  static void fields(auto& self, auto& io) { io(self.raise_to); }
  bool operator==(const RepairClock&) const = default;
};

// Tells a group how many recoveries, and steps of whole restores and imports, the controller has counted (api::Upkeep).
// Without effect unless it is newer. A recovery ends the feeds. During a restore the group refuses the requests of
// clients. In a keyspace with an import it refuses their writes, and nothing expires.
struct SetEpoch {
  uint64_t recoveries = 0;
  uint64_t restore_steps = 0;
  uint64_t import_steps = 0;
  std::map<KeyspaceId, uint32_t> imports = {};  // their ids
  static SetEpoch of(const api::Upkeep& upkeep);
  bool is_restoring() const { return restore_steps % 2 == 1; }
  bool is_importing(KeyspaceId keyspace) const { return !imports.empty() && imports.contains(keyspace); }
  static void fields(auto& self, auto& io) { io(self.recoveries, self.restore_steps, self.import_steps, self.imports); }
  auto operator<=>(const SetEpoch&) const = default;
};

// Asks every replica for a hash of its state after this entry. Changes nothing. Group 0 takes it, too.
struct Check {
  static void fields(auto&, auto&) {}
  bool operator==(const Check&) const = default;
};

// Lets the group keep an index for the keys that change from now on.
struct BeginIndex {
  api::IndexDefinition index;
  static void fields(auto& self, auto& io) { io(self.index); }
  bool operator==(const BeginIndex&) const = default;
};
// Adds the next served keys to an index that may lack them. Not `applied` if there are none.
struct BuildIndex {
  api::IndexId id = 0;
  static void fields(auto& self, auto& io) { io(self.id); }
  bool operator==(const BuildIndex&) const = default;
};
struct EndIndex {
  api::IndexId id = 0;
  static void fields(auto& self, auto& io) { io(self.id); }
  bool operator==(const EndIndex&) const = default;
};

// Erases keys to free memory. It leaves a key that has another version by now, is locked, is not served, or belongs to
// an import. The result's integer is the number of keys erased.
struct Evict {
  struct Victim {
    std::string encoded_key;
    Version version;
    static void fields(auto& self, auto& io) { io(self.encoded_key, fixed(self.version)); }
    bool operator==(const Victim&) const = default;
  };
  std::vector<Victim> victims;
  static void fields(auto& self, auto& io) { io(self.victims); }
  bool operator==(const Evict&) const = default;
};

// Stored in logs: the order never changes, and new commands go to the end.
using ShardCommand =
    std::variant<ApplyConfig, BeginMigrationLog, TrimMigrationLog, EndMigrationLog, BeginStaging, EndStaging, Import,
                 Release, Confirm, EraseSome, BeginFeed, EndFeed, SetVersion, SetKeyFeed, RepairClock, SetEpoch, Check,
                 BeginIndex, BuildIndex, EndIndex, Evict, AddShards>;

std::string encode(const ShardCommand& command);
// kCorruption unless the bytes are the one encoding of a command; kUnsupported for a kind of a newer version.
Result<ShardCommand> decode_shard_command(std::string_view bytes);
// The version that a group must have before the command is proposed.
ClusterVersion version_needed(const ShardCommand& command);

// Encode and decode the messages between nodes.
std::string encode(const ShardChunk& chunk);
Result<ShardChunk> decode_shard_chunk(std::string_view bytes);
std::string encode(const ExportRequest& request);
Result<ExportRequest> decode_export_request(std::string_view bytes);

}  // namespace flux::kv
