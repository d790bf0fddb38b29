// The interface through which doors use the store.
//
// A service object belongs to one loop. Calls must come from this loop. Each call gets exactly one answer, on the same
// loop and never from inside the call. Views in requests must stay valid during the call. Views in replies are valid
// only during the callback.
#pragma once

#include <absl/container/inlined_vector.h>
#include <absl/functional/any_invocable.h>

#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "api/command.h"
#include "api/keyspace.h"
#include "api/wait.h"
#include "base/hlc.h"
#include "base/replication_mode.h"
#include "base/status.h"
#include "base/trace.h"
#include "base/types.h"

namespace flux::api {

// The place of a committed write in its group's log, and its version.
struct Position {
  GroupId group;
  Index index;
  Version version;
  // The configuration that the group had applied. It lets replicas of other groups serve a read that names this
  // position. 0: not known; `timeline` is not known either then.
  ConfigNum config = {};
  uint64_t timeline = 0;  // the number of recoveries and failovers before the write
  // The entry was committed in this term or before. 0: not known, as below cluster version 3.
  Term term = {};
  bool operator==(const Position&) const = default;

  // The timeline and the term as the one number that messages and clients carry. A fence counts recoveries in 16 bits.
  static constexpr unsigned kTimelineBits = 16;
  uint64_t era() const {
    return term.value() >> (64 - kTimelineBits) == 0 ? term.value() << kTimelineBits | timeline : timeline;
  }
  void set_era(uint64_t era) {
    timeline = era & ((uint64_t{1} << kTimelineBits) - 1), term = Term(era >> kTimelineBits);
  }
};

// Makes a retry safe: a request with the same (client, sequence) takes effect at most once.
struct SessionRef {
  uint64_t client = 0;    // 0: none
  uint64_t sequence = 0;  // from 1, increased by 1 for each request of this client
};

// Makes a request a transaction. Its first `compares` commands are Compare commands. If all of them hold, the next
// commands run, and otherwise only the last `otherwise` ones. Commands that do not run have empty results.
struct Branches {
  uint32_t compares = 0;
  uint32_t otherwise = 0;
  bool any() const { return compares > 0; }
};

// How requests for keys of several groups run (docs/design/0033-transactions.md).
enum class CrossGroup : uint8_t {
  kDefault = 0,  // the level that the node was started with
  kSplit = 1,    // MSET, DEL, MGET and their like take effect in each group by itself
  kAtomic = 2,   // every request is atomic
  kOrdered = 3,  // and the requests of a connection keep their order over all groups
};
constexpr CrossGroup last_of(CrossGroup) { return CrossGroup::kOrdered; }

// Makes a request a mixed run: reads and writes of one key each, which take effect in order, each at its own version
// (docs/design/0002-read-write-order.md). A leader refuses the whole run with kTooLarge if it is much work. So until
// it has the answer, the caller may send that group only further links of its chain. REQUIRES: cluster version 3.
struct MixedRun {
  // The leader makes room for the reads among so many first commands. A later read may get the result kOverloaded.
  uint32_t firm_commands = 0;
};

// Makes a request a link of a chain. A leader takes a link only if the request of the lane that it has taken last is
// the link before. Otherwise the answer is api::out_of_turn(). So the caller can send a refused link again in its
// place, although it has sent later ones (docs/design/0002-read-write-order.md). REQUIRES: cluster version 4, and a
// lane.
struct ChainLink {
  uint32_t chain = 0;  // another number than that of the lane's earlier chains
  uint32_t place = 0;  // from 0
  bool is_last = false;
};

// Commands that take effect together or not at all, in order, at one version.
struct WriteRequest {
  std::span<const Command> commands;
  KeyspaceRef keyspace;
  // If true, nothing is changed unless every command's condition holds (MSETNX). If one fails, the status is still OK,
  // and `applied` is false. Such a request can only set and delete keys, without returning values.
  bool all_or_nothing = false;
  Branches branches;
  SessionRef session;
  // The caller needs no answer later than this. The service has its own time limit, too.
  MonoTime deadline = MonoTime::infinite();
  std::optional<TraceContext> trace;
  // Writes with the same number take effect in the order of the calls, as far as one group owns their keys. A write
  // that is delayed holds back the later ones. 0: the write may be overtaken (docs/design/0002-read-write-order.md).
  uint64_t lane = 0;
  // The reply also waits until these standbys have the write. If they do not in time, it is kOutcomeUnknown.
  ReplicationMode durability = ReplicationMode::kAsync;
  // The request is small, and the service may keep it until send_runs(), to join it with the next ones of its lane.
  bool may_join_run = false;
  CrossGroup cross_group = CrossGroup::kDefault;
  // For the pop of a blocked client: the number that the leader gave its offer (types/await.h). 0: none.
  uint64_t offer = 0;
  std::optional<MixedRun> mixed_run = {};
  std::optional<ChainLink> link = {};
};

// When a request reached each stage in this process. Zero: not known, for example because another node did the work.
struct Stages {
  MonoTime asked = {};    // a write was put into the log, or a read was sent to the leader for confirmation
  MonoTime synced = {};   // this node has the write on disk
  MonoTime decided = {};  // the write is committed, or the read confirmed
  Waited wait = {};       // its longest one
};

// If status is OK, there is one result for each command. If not, see is_indeterminate().
struct WriteReply {
  Status status;
  absl::InlinedVector<CommandResult, 1> results;
  Position position;
  Stages stages;
  std::vector<Position> parts = {};  // if several groups took part: the position in each; `position` is the newest

  std::span<const Position> positions() const { return parts.empty() ? std::span(&position, 1) : std::span(parts); }
};
using WriteDone = absl::AnyInvocable<void(WriteReply)>;

enum class Consistency : uint8_t {
  kDefault = 0,       // the level that the node was started with
  kLinearizable = 1,  // a quorum confirms the leader after the request has arrived
  kLease = 2,         // the leader relies on its lease; needs bounded clock drift
  kStale = 3,         // the data that this replica has now
  kSession = 4,       // at least the writes at ReadRequest::after; any replica may answer
  kBounded = 5,       // every write that was acknowledged more than ReadRequest::age_max ago; any replica may answer
};
constexpr Consistency last_of(Consistency) { return Consistency::kBounded; }

// Reads the values of keys. The items have the order of `keys`. kTooLarge if the values have more than kReplyBytesMax
// bytes together.
struct GetRequest {
  std::span<const std::string_view> keys;
  bool values = true;  // false: only whether the keys exist, with their types, versions and deadlines
  Query query;         // the part of each value that is wanted, if `values` is set
  // If not empty, the request is a run of reads: each key has its own query. The reply may lack the last items, if they
  // are much work. kCrossShard if the keys are in several groups. Only inside a cluster that has version 2.
  std::span<const Query> run = {};

  Query wanted() const { return values ? query : Query{.aspect = Aspect::kNothing}; }
};
// Reads keys in encoded order, with their values if `values` is set.
struct ScanRequest {
  std::string_view start;  // encoded key; empty: the start of the keyspace
  std::string_view end;    // encoded key, excluded; empty: the end of the keyspace
  size_t keys_max = 10;    // at most kScanKeysMax; a page also ends after kScanBytesTarget
  bool values = false;
  bool tells_documents = false;  // sets Item::is_document; REQUIRES: cluster version 4
};
// Counts the keys of a keyspace, including expired keys that are not deleted yet.
struct CountRequest {};
// Reads any one key of the keyspace. The item is not found if there is no key.
struct RandomKeyRequest {};
// Reads a part of the change feed that a group has of the keyspace. The value of the only item is a FeedPage
// (api/feed.h). Any replica may answer. kNotFound: the group is gone.
// kUnavailable: it has not begun the feed yet.
struct FeedRequest {
  GroupId group;
  Version after;             // only changes of later versions; UINT64_MAX: none, only how far the feed goes
  size_t bytes_max = 1_MiB;  // a page has at least the changes of one log entry
  bool wait = false;         // for the next change, if there is none; but not for long
  Version until;             // waits until the feed goes so far, but not for long
  bool ranges = false;       // the page also says what the group serves
  std::string_view prefix;   // leaves out the changes of keys that do not begin with it
  bool keys_only = false;    // reads the key feed (kv/change_feeds.h); REQUIRES: cluster version 2
};

inline constexpr Millis kCopiesWaitMax{100};
// The key of the item in the answer of a leader that does not sync its log before it acknowledges.
inline constexpr std::string_view kUnsyncedCopies = "unsynced";
// Asks the leader of a group how many other replicas have the write at ReadRequest::after on disk; without such a
// write, how many answer. That is the count of the reply, and its only item is found if they are enough. See
// api/copies.h. kNotFound: the group is gone. kUnsupported: the cluster has version 1.
struct CopiesRequest {
  GroupId group;
  uint32_t copies = 0;
  ReplicationMode durability = ReplicationMode::kAsync;
  Millis wait{0};  // for enough copies; at most kCopiesWaitMax
};

// Reads an index of one group. Only inside a cluster. The value of the only item is an index::GroupAnswer. kNotFound:
// the group is gone.
struct IndexRequest {
  GroupId group;
  std::string_view question;  // an index::GroupQuestion
};

struct ReadRequest {
  std::variant<GetRequest, ScanRequest, CountRequest, RandomKeyRequest, FeedRequest, CopiesRequest, IndexRequest> what;
  KeyspaceRef keyspace;
  Consistency consistency = Consistency::kDefault;
  CrossGroup cross_group = CrossGroup::kDefault;
  std::span<const Position> after;  // for kSession: the newest write of each group that the answer must include
  Millis age_max{0};                // for kBounded
  MonoTime deadline = MonoTime::infinite();  // as in WriteRequest
  const TraceContext* trace = nullptr;
};

struct Item {
  bool found = false;
  ValueType type = ValueType::kString;
  std::string_view key;    // scans and random keys: the user's key
  std::string_view value;  // the answer to the query; in a scan the string, and empty for another type
  Version version;
  std::optional<WallMillis> deadline;
  uint64_t omitted_bytes = 0;  // in a scan: the size of a string that is too large for `value`
  bool is_document = false;    // see ScanRequest::tells_documents and Query::tells_document()
};

// Large buffers that the values of a reply point into. Whoever keeps them needs no copy of those values.
class SharedValues {
 public:
  // A reply with less is copied.
  static constexpr size_t kBytesMin = 4_MiB;

  // Views of the buffer stay valid. REQUIRES: it is too long for a string's own storage.
  void add(std::string&& buffer) {
    auto kept = std::make_shared<const std::string>(std::move(buffer));
    buffers_.emplace(kept->data(), std::move(kept));
  }
  void add(const SharedValues& other) { buffers_.insert(other.buffers_.begin(), other.buffers_.end()); }
  bool has(std::string_view value) const {
    const auto next = buffers_.upper_bound(value.data());
    if (next == buffers_.begin()) return false;
    const std::string& buffer = *std::prev(next)->second;
    return std::less<>()(value.data(), buffer.data() + buffer.size());
  }

 private:
  std::map<const char*, std::shared_ptr<const std::string>> buffers_;
};

struct ReadReply {
  Status status;
  std::span<const Item> items;
  uint64_t count = 0;            // CountRequest; FeedRequest: the bytes of the changes, of all keys
  std::string_view scan_resume;  // the encoded key where the next page starts; empty: the scan is complete
  WallMillis clock;              // to compute the time that keys have left: the log's clock, or this node's if later
  Position position;             // the newest write the reply may include
  Consistency served = Consistency::kDefault;  // the level that the answer has; it may be stricter than requested
  // The answer includes every write that was acknowledged more than this ago. nullopt: not known.
  std::optional<Millis> age;
  Stages stages;
  std::span<const Position> parts = {};                  // as in WriteReply
  std::shared_ptr<const SharedValues> shared = nullptr;  // only for a read of keys

  std::span<const Position> positions() const { return parts.empty() ? std::span(&position, 1) : parts; }
};
using ReadDone = absl::AnyInvocable<void(const ReadReply&)>;

class KvService {
 public:
  virtual ~KvService() = default;
  virtual void write(const WriteRequest& request, WriteDone done) = 0;
  virtual void read(const ReadRequest& request, ReadDone done) = 0;
  // The level of requests that name none. kDefault: another process decides.
  virtual CrossGroup cross_group() const { return CrossGroup::kDefault; }
  // Sends the writes that wait for a run. The caller of such a write must call this before it returns to the loop.
  virtual void send_runs() {}
  // The group that serves a key now, so that callers can join requests that would go the same way. nullopt: not known,
  // or nothing would be gained.
  virtual std::optional<GroupId> group_for_run(KeyspaceRef, std::string_view /*key*/) const { return std::nullopt; }
  // The group that serves all keys now. nullopt: there are several, or it is not known.
  virtual std::optional<GroupId> only_group() const { return std::nullopt; }
};

}  // namespace flux::api
