// The commands of an etcd store, and their answers (docs/formats/etcd.md). Their numbers and fields are in the log, so
// they never change again. No door but etcd's has these commands.
#pragma once

#include <string>
#include <variant>
#include <vector>

#include "types/etcd/records.h"

namespace flux::types::etcd {

// A store is the value of this key, which is alone in its keyspace.
inline constexpr std::string_view kStoreKey = "store";

// Every command begins with this.
struct Stamp {
  uint64_t timeline = 0;          // as far as the sender knows; a write makes the revision jump if the store is behind
  std::optional<uint64_t> rules;  // the Head::rules by which the sender has judged the client's rights
  uint64_t import = 0;            // Import::id
  static void fields(auto& self, auto& io) { io(self.timeline, self.rules, self.import); }
};

// The reason why a command has done nothing.
enum class Refusal : uint8_t {
  kNone = 0,
  kOldRules = 1,
  kImporting = 2,  // Stamp::import is not that of the store
  kCompacted = 3,
  kFutureRevision = 4,
  kKeyNotFound = 5,
  kLeaseNotFound = 6,
  kLeaseExists = 7,
  kTooManyKeys = 8,
  kNotEmpty = 9,
  kMalformed = 10,
  kForeignKey = 11,  // see Revoke::writable
};
constexpr Refusal last_of(Refusal) { return Refusal::kForeignKey; }

// Every answer is one of these, as a string of types/answer.h.
struct Reply {
  Refusal refusal = Refusal::kNone;
  Head head;              // after the command
  std::string_view body;  // the request's Answer, unless it is refused
  static void fields(auto& self, auto& io) { io(from_zero(self.refusal), self.head, self.body); }
};

struct Nothing {
  static void fields(auto&, auto&) {}
};

// --- Reads -----------------------------------------------------------------------------------------------------------

struct ReadHead : Nothing {
  static constexpr uint16_t kNumber = 300;
  using Answer = Nothing;
};

struct KeyPage {
  Moment before;                      // the entries have all events before this one
  std::string entries;                // a sequence of Entry, by key
  std::optional<std::string> resume;  // the next page begins here; it may be empty
  Moment now;
  uint64_t count_now = 0;  // the keys of the whole range before `now`; only in a first page
  static void fields(auto& self, auto& io) { io(self.before, self.entries, self.resume, self.now, self.count_now); }
};

// Returns the first keys of a range. Its work is bounded, so a page may have fewer than `limit`.
struct ReadKeys {
  static constexpr uint16_t kNumber = 301;
  using Answer = KeyPage;
  Range range;
  int64_t revision = 0;  // 0: the present one
  // Replaces `revision` for the later pages of a list, which go on until their history is freed.
  std::optional<Moment> before = {};
  uint64_t limit = UINT64_MAX;
  bool values = true;
  bool counts = true;
  static void fields(auto& self, auto& io) {
    io(self.range, self.revision, self.before, self.limit, flags(self.values, self.counts));
  }
};

// Returns the values of puts; perhaps only the first ones.
struct ReadValues {
  static constexpr uint16_t kNumber = 302;
  using Answer = std::vector<std::string>;
  std::vector<Moment> puts;
  static void fields(auto& self, auto& io) { io(self.puts); }
};

struct EventPage {
  std::string events;  // a sequence of DatedEvent
  // The first event that was not looked at. It lies inside a revision only if the page began in the same one.
  Moment next;
  static void fields(auto& self, auto& io) { io(self.events, self.next); }
};

// Returns the first events of a range in [from, until). It goes on until the history is freed.
struct ReadEvents {
  static constexpr uint16_t kNumber = 303;
  using Answer = EventPage;
  Range range;
  Moment from;
  Moment until{kRevisionMax, 0};
  bool values = true;
  bool previous_values = values;
  static void fields(auto& self, auto& io) {
    io(self.range, self.from, self.until, flags(self.values, self.previous_values));
  }
};

struct LeaseInfo {
  int64_t id = 0;
  int64_t seconds = 0;
  uint64_t due = 0;  // the tick that ends it
  static void fields(auto& self, auto& io) { io(self.id, self.seconds, self.due); }
};

struct LeasePage {
  LeaseInfo lease;
  std::vector<std::string> keys;
  bool has_more = false;
  static void fields(auto& self, auto& io) { io(self.lease, self.keys, self.has_more); }
};

struct ReadLease {
  static constexpr uint16_t kNumber = 304;
  using Answer = LeasePage;
  int64_t id = 0;
  std::optional<std::string_view> keys_from = {};  // none: no keys
  static void fields(auto& self, auto& io) { io(self.id, self.keys_from); }
};

// Returns the next leases, by their ids as unsigned numbers; none after the last.
struct ReadLeases {
  static constexpr uint16_t kNumber = 305;
  using Answer = std::vector<LeaseInfo>;
  std::optional<int64_t> after = {};
  static void fields(auto& self, auto& io) { io(self.after); }
};

// Returns what SetRules has stored.
struct ReadRules : Nothing {
  static constexpr uint16_t kNumber = 306;
  using Answer = std::string;
};

// --- Transactions ----------------------------------------------------------------------------------------------------

struct Comparison {
  // The numbers are etcd's.
  enum class Target : uint8_t { kVersion, kCreated, kModified, kValue, kLease };
  enum class Relation : uint8_t { kEqual, kGreater, kLess, kNotEqual };
  friend constexpr Target last_of(Target) { return Target::kLease; }
  friend constexpr Relation last_of(Relation) { return Relation::kNotEqual; }
  Range range;
  Target target = Target::kVersion;
  Relation relation = Relation::kEqual;
  int64_t number = 0;
  std::string_view value = {};
  static void fields(auto& self, auto& io) {
    io(self.range, from_zero(self.target), from_zero(self.relation), self.number, self.value);
  }
};

struct Get {
  Range range;
  int64_t revision = 0;
  uint64_t limit = UINT64_MAX;
  bool values = true;
  static void fields(auto& self, auto& io) { io(self.range, self.revision, self.limit, self.values); }
};
struct Put {
  std::string_view key;
  std::string_view value = {};
  int64_t lease = 0;
  bool returns_previous = false;
  bool keeps_value = false;
  bool keeps_lease = false;
  bool is_valid() const { return !key.empty() && key.size() <= kKeyBytesMax && value.size() <= kValueBytesMax; }
  // Whether no state of the store can refuse it, and it returns nothing.
  bool is_plain() const { return lease == 0 && !returns_previous && !keeps_value && !keeps_lease; }
  static void fields(auto& self, auto& io) {
    io(self.key, self.value, self.lease, flags(self.returns_previous, self.keeps_value, self.keeps_lease));
  }
};
struct Delete {
  Range range;
  bool returns_previous = false;
  static void fields(auto& self, auto& io) { io(self.range, self.returns_previous); }
};
struct Nested {
  uint32_t block = 0;
  static void fields(auto& self, auto& io) { io(self.block); }
};
using Step = std::variant<Get, Put, Delete, Nested>;

struct Block {
  std::vector<Comparison> comparisons = {};
  std::vector<Step> success = {};
  std::vector<Step> failure = {};
  static void fields(auto& self, auto& io) { io(self.comparisons, self.success, self.failure); }
};

// The outcome of a block or a step.
struct StepResult {
  bool has_succeeded = false;  // a block
  int64_t revision = 0;        // with the changes so far
  uint64_t deleted = 0;
  // For a step that returns keys: they are those before this moment. The first page comes along if the answer has room.
  Moment before;
  std::optional<KeyPage> page = {};
  static void fields(auto& self, auto& io) {
    io(self.has_succeeded, self.revision, self.deleted, self.before, self.page);
  }
};

// The first block is the transaction. The others follow in the order in which a walk through it meets their Nested,
// success before failure. The results are those of the first block, and of all that has run, in that order.
struct Txn {
  // A transaction has one of three numbers, so that reads stay out of the log, and deletions pass a full node.
  static constexpr uint16_t kReading = 307, kDeleting = 308, kPutting = 309;
  static constexpr size_t kDepthMax = 64;
  using Answer = std::vector<StepResult>;
  std::vector<Block> blocks;
  uint16_t number() const;
  // Visits the steps of all branches.
  void for_each_step(auto visit) const {
    for (const Block& block : blocks) {
      for (const Step& step : block.success) visit(step);
      for (const Step& step : block.failure) visit(step);
    }
  }
  static void fields(auto& self, auto& io) { io(self.blocks); }
};

// --- Other writes ----------------------------------------------------------------------------------------------------

struct Compact {
  static constexpr uint16_t kNumber = 310;
  using Answer = Nothing;
  int64_t revision = 0;
  bool frees_now = false;  // freeing does not wait for running lists
  static void fields(auto& self, auto& io) { io(self.revision, self.frees_now); }
};

// During an import it replaces a lease with the same id.
struct Grant {
  static constexpr uint16_t kNumber = 311;
  using Answer = Nothing;
  int64_t id = 0;
  int64_t seconds = 0;
  static void fields(auto& self, auto& io) { io(self.id, self.seconds); }
};

struct Revoke {
  static constexpr uint16_t kNumber = 312;
  using Answer = Nothing;
  int64_t id = 0;
  // If set, all keys of the lease must lie in these ascending ranges.
  std::optional<std::vector<Range>> writable = {};
  static void fields(auto& self, auto& io) { io(self.id, self.writable); }
};

// Returns the seconds of each lease, or 0 if it is gone or due.
struct Renew {
  static constexpr uint16_t kNumber = 313;
  using Answer = std::vector<int64_t>;
  std::vector<int64_t> ids;
  static void fields(auto& self, auto& io) { io(self.ids); }
};

// The history that automatic compaction keeps. Both 0: all of it.
struct Retention {
  uint64_t ticks = 0;
  uint64_t revisions = 0;
  static void fields(auto& self, auto& io) { io(self.ticks, self.revisions); }
};

// Advances the store's time, if it is still `seen`. The sender must have seen that tick for as long as `steps` last.
// While there are leases, one command takes one step. Then it does a piece of the work that is due.
struct Tick {
  static constexpr uint16_t kNumber = 314;
  using Answer = Nothing;
  uint64_t seen = 0;
  uint16_t steps = 0;
  Retention retention = {};
  static void fields(auto& self, auto& io) { io(self.seen, self.steps, self.retention); }
};

// Stores the users and roles, which only the door understands. Stamp::rules guards the change.
struct SetRules {
  static constexpr uint16_t kNumber = 315;
  using Answer = Nothing;
  std::string_view rules;
  static void fields(auto& self, auto& io) { io(self.rules); }
};

// Moves the revision beyond all that clients may have seen, and compacts there. Every write does so if it is needed.
struct Jump {
  static constexpr uint16_t kNumber = 316;
  using Answer = Nothing;
  bool is_forced = false;
  static void fields(auto& self, auto& io) { io(self.is_forced); }
};

// Gives each plain put a revision of its own. The last one gets that of the reply.
struct Puts {
  static constexpr uint16_t kNumber = 320;
  using Answer = Nothing;
  std::vector<Put> puts;
  static void fields(auto& self, auto& io) { io(self.puts); }
};

// Keeps the history that reads at this revision need from being freed, for half a minute of the store's time. It
// replaces the earlier hold of the same holder. Since cluster version 4, as is Free.
struct Hold {
  static constexpr uint16_t kNumber = 321;
  static constexpr uint64_t kTicks = 30 * kTicksInSecond;
  using Answer = Nothing;
  uint64_t holder = 0;
  std::optional<int64_t> revision = {};  // none: ends the hold
  static void fields(auto& self, auto& io) { io(fixed(self.holder), self.revision); }
};

// Begins to free the history before a compaction, as far as no hold keeps it.
struct Free {
  static constexpr uint16_t kNumber = 322;
  using Answer = Nothing;
  int64_t revision = 0;
  static void fields(auto& self, auto& io) { io(self.revision); }
};

// --- Imports ---------------------------------------------------------------------------------------------------------

// Closes a store without events, leases and users, or discards the import that Stamp::import names. Without an import,
// the store is empty and open again.
struct BeginImport {
  static constexpr uint16_t kNumber = 317;
  using Answer = Nothing;
  std::optional<Import> import = {};
  int64_t revision = 1;  // at which the keys are copied
  static void fields(auto& self, auto& io) { io(self.import, self.revision); }
};

// Stores events at their own moments. An event that comes twice does nothing.
struct ImportEvents {
  static constexpr uint16_t kNumber = 318;
  using Answer = Nothing;
  std::string_view events;              // a sequence of DatedEvent
  std::optional<int64_t> through = {};  // the store has all up to this revision now
  static void fields(auto& self, auto& io) { io(self.events, self.through); }
};

// Opens the store, if it has this revision.
struct EndImport {
  static constexpr uint16_t kNumber = 319;
  using Answer = Nothing;
  int64_t revision = 0;
  int64_t compacted = 0;
  bool jumps = false;  // the source is a snapshot, so its clients may have seen more
  static void fields(auto& self, auto& io) { io(self.revision, self.compacted, self.jumps); }
};

constexpr bool is_of_store(uint16_t number) { return ReadHead::kNumber <= number && number <= Free::kNumber; }

}  // namespace flux::types::etcd
