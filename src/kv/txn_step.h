// The steps of a transaction over groups, which api::TxnStep carries (docs/formats/transactions.md).
//
//   coordinator  Run ........... runs the requests ......... Decide, Reply ...... Forget
//   participant      Lock, Fetch                   (Prepare)               Finish
//
// A leader takes or answers Run, Fetch and Push without its log. The other steps enter a log.
// Views point into the bytes from which a step was decoded. All keys are encoded.
#pragma once

#include <compare>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "api/feed.h"
#include "api/index.h"
#include "api/keyspace.h"
#include "api/kv_service.h"
#include "base/bytes.h"
#include "base/fields.h"
#include "base/hlc.h"

namespace flux::kv {

// Names one attempt to commit a batch of requests.
struct BatchId {
  GroupId group;            // of the coordinator
  ConfigNum born;           // of that group
  uint64_t recoveries = 0;  // that the group had logged. A recovery may lose terms
  Term term;
  uint64_t number = 0;
  static void fields(auto& self, auto& io) { io(self.group, self.born, self.recoveries, self.term, self.number); }
  auto operator<=>(const BatchId&) const = default;
};
// "3.7.12": group, term and number.
std::string to_string(const BatchId& id);

// The time of a Lamport clock. A smaller age is older, and wins a conflict.
struct Age {
  uint64_t time = 0;
  GroupId group;
  static void fields(auto& self, auto& io) { io(self.time, self.group); }
  auto operator<=>(const Age&) const = default;
};

// A collection of this size comes with its head.
inline constexpr size_t kSmallCollectionBytes = 32_KiB;

// The answer to a Lock or a Fetch ends after this size, with one more record.
inline constexpr size_t kFetchedBytesTarget = 4_MiB;

struct WantedKey {
  std::string key;          // or a claim (index/row.h), which any group can lock
  bool needs_value = true;  // false: a large string may be left out
  static void fields(auto& self, auto& io) { io(self.key, self.needs_value); }
};

// The first records or parts of a range.
struct WantedSpan {
  bool is_of_parts = false;
  api::KeyRange range;
  uint64_t bytes_max = 0;  // at least one is returned
  static void fields(auto& self, auto& io) { io(self.is_of_parts, self.range, self.bytes_max); }
};

// Locks keys and ranges, and answers with Fetched. A batch may lock more keys later. kWrongShard in the result: the
// group does not serve all of them. kTimeout: see `gives_up`.
struct Lock {
  BatchId id;
  Age age;
  std::vector<WantedKey> keys;
  std::vector<api::KeyRange> ranges;
  // The leader refuses the Lock if it meets one that is held for long. The result is then a list of the keys it met.
  bool gives_up = false;
  std::vector<api::KeyRange> searched = {};  // for the holders of claims; the group must serve these
  static void fields(auto& self, auto& io) {
    io(self.id, self.age, self.keys, self.ranges, self.gives_up, self.searched);
  }
};

// Reads more of what a batch has locked, and answers with Fetched. kUnavailable in the result: the lock is not here.
struct Fetch {
  BatchId id;
  Index after;  // the entry of the batch's newest Lock
  std::vector<WantedKey> keys;
  std::vector<WantedSpan> spans;
  static void fields(auto& self, auto& io) { io(self.id, self.after, self.keys, self.spans); }
};

// The answer to a Lock or a Fetch. It ends early if it gets large.
struct Fetched {
  struct Key {
    std::string_view key;
    std::optional<std::string> record;  // as in record_format.h; none: the key is absent
    bool lacks_value = false;
    Version erased;                        // no record of the key with a later version has been erased
    std::vector<std::string> claims = {};  // of its unique values
    static void fields(auto& self, auto& io) { io(self.key, self.record, self.lacks_value, self.erased, self.claims); }
  };
  struct Item {
    std::string key;
    std::string value;
    bool lacks_value = false;
    static void fields(auto& self, auto& io) { io(self.key, self.value, self.lacks_value); }
  };
  // All that exists in a range.
  struct Span {
    bool is_of_parts = false;
    api::KeyRange range;
    std::vector<Item> items;
    static void fields(auto& self, auto& io) { io(self.is_of_parts, self.range, self.items); }
  };
  // Since cluster version 4. The groups of a transaction may have different versions.
  struct Abilities {
    bool takes_patches = false;
    bool empty() const { return !takes_patches; }
    static void fields(auto& self, auto& io) { io(flags(self.takes_patches)); }
  };
  Version lock_version;  // of the batch's first Lock in this group
  Version version;       // of the group; the commit version must be later
  WallMillis clock;
  uint64_t newest_age = 0;
  std::vector<KeyspaceId> feeds;  // the keyspaces that have one
  std::vector<Key> keys;
  std::vector<Span> spans;
  std::vector<api::IndexDefinition> unique_indexes;
  std::map<std::string, std::vector<std::string>> holders;  // for each wanted claim, the keys that may have its value
  Abilities abilities = {};
  static void fields(auto& self, auto& io) {
    io(self.lock_version, self.version, self.clock, self.newest_age, self.feeds, self.keys, self.spans,
       self.unique_indexes, self.holders, appended(self.abilities));
  }
};

// One change that a transaction makes. Applying it cannot fail.
struct Effect {
  // Stored: never change or reuse a number.
  enum class Kind : uint8_t {
    kStore = 1,
    kErase = 2,
    kEraseHead = 3,  // the key is erased, and another one has taken over its parts
    kPutPart = 4,
    kErasePart = 5,
    kClear = 6,      // all keys from `key` up to `name` are erased
    kPrepared = 7,   // stands for the effects of the batch's next Prepare in this group
    kPatch = 8,      // as kStore, but the record has a patch (patch.h) in place of its value
    kPatchPart = 9,  // likewise for kPutPart
    kSetAside = 10,  // as kStore, but the next kPatch of the key applies to the value that this effect replaces
  };
  friend constexpr Kind last_of(Kind) { return Kind::kSetAside; }
  bool has_record() const { return kind == Kind::kStore || kind == Kind::kPatch || kind == Kind::kSetAside; }
  // Whether the effect depends on the bytes that it replaces.
  bool needs_base() const { return kind == Kind::kPatch || kind == Kind::kPatchPart || kind == Kind::kSetAside; }

  Kind kind = Kind::kStore;
  api::ChangeCause cause = api::ChangeCause::kPut;
  Version version;
  std::string key;
  std::string name;   // of the part, or of the event
  std::string value;  // the record or the part
  std::string edits;
  SharedBytes shared_value = {};  // while a batch runs, it may stand for `value`
  static void fields(auto& self, auto& io) {
    io(self.kind, self.cause, self.version, self.key, self.name, self.value, self.edits);
  }
};

// The time of a commit.
struct CommitTime {
  Version last;  // of the batch's last request
  WallMillis clock;
  bool is_repaired = false;  // the versions are far ahead of the clock (clock_repair.cc)
  static void fields(auto& self, auto& io) { io(self.last, self.clock, self.is_repaired); }
};

// The effects of a commit in one group.
struct Share {
  GroupId group;
  ConfigNum born;
  Version lock_version;
  std::string_view effects;  // the fields of each Effect
  static void fields(auto& self, auto& io) { io(self.group, self.born, self.lock_version, self.effects); }
};

struct Decision {
  CommitTime time;
  std::vector<Share> shares;
  static void fields(auto& self, auto& io) { io(self.time, self.shares); }
};

// Commits a batch, if the entry has the term of its id and the group has its lock. Finishes the group's own share, and
// stores the others.
struct Decide {
  BatchId id;
  Decision decision;
  std::vector<BatchId> forgotten;  // as in Forget
  static void fields(auto& self, auto& io) { io(self.id, self.decision, self.forgotten); }
};

// Stands for one request of a batch, behind its Decide and in the same entry, and has its origin.
struct Reply {
  std::string_view bytes;        // api::encode_results with the lineage, whose parts are the Locks
  api::SessionRef session = {};  // of the request; it keeps the reply
  static void fields(auto& self, auto& io) { io(self.bytes, self.session.client, self.session.sequence); }
};

// Removes a lock. Stores the effects first if it has this lock version: a late copy of a Lock may have locked the keys
// again. An abort has the lock version 0. kDataLoss in the result: a recovery has lost a Prepare, or the
// Lock of a key whose effects build on its old value.
struct Finish {
  BatchId id;
  Version lock_version;
  CommitTime time;
  std::string_view effects;
  static void fields(auto& self, auto& io) { io(self.id, self.lock_version, self.time, self.effects); }
};

// Erases decisions whose Finishes are all applied.
struct Forget {
  std::vector<BatchId> ids;
  static void fields(auto& self, auto& io) { io(self.ids); }
};

// Asks a leader to coordinate a request.
struct Run {
  std::string_view request;
  static void fields(auto& self, auto& io) { io(self.request); }
};

// Asks the coordinator's group about a batch. The result is `applied` if the batch will never commit.
struct Push {
  BatchId id;
  bool wounds = false;  // an older request waits, so the batch should give up its locks
  static void fields(auto& self, auto& io) { io(self.id, self.wounds); }
};

// Stores some effects with a lock, ahead of a Decide that would be too large with them. They take effect only with the
// Finish. kUnavailable in the result: the group lacks that lock, or the Prepare before this one.
struct Prepare {
  BatchId id;
  Version lock_version;
  uint64_t number = 0;       // from 0, in each group
  std::string_view effects;  // none is kClear or kPrepared
  static void fields(auto& self, auto& io) { io(self.id, self.lock_version, self.number, self.effects); }
};

// Stored in logs: the order never changes, and new steps go to the end.
using Step = std::variant<Lock, Decide, Reply, Finish, Forget, Run, Fetch, Push, Prepare>;

// Returns a request with the step as its only command. kTooLarge if it does not fit the log; a Run need not.
Result<std::string> encode_step(const Step& step, bool grows = false);
// As api::check_size_for_version_2(), also for the request inside a Run.
Status check_size_for_version_2(std::string_view request);
// Decodes the bytes of an api::TxnStep.
Result<Step> decode_step(std::string_view bytes);
// Decodes a request for which api::is_txn_step() is true.
Result<Step> step_of(std::string_view request);
// Whether the request is a step that locks are waiting for. Queues keep room for those: the writes that fill them may
// wait for these locks.
bool serves_held_locks(std::string_view request);
// kCorruption unless all effects and their records can be read, and their versions ascend.
Result<std::vector<Effect>> read_effects(std::string_view bytes);
// The ranges that a step erases in the group that logs it.
std::vector<api::KeyRange> ranges_cleared_by(const Step& step);

}  // namespace flux::kv
