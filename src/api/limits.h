// All limits that a user or a peer can meet, and how they depend on each other.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "base/cluster_version.h"
#include "base/types.h"

namespace flux::api {

inline constexpr size_t kKeyBytesMax = 64_KiB;
inline constexpr size_t kEncodedKeyBytesMax = kKeyBytesMax + 8;  // with the prefix of api/keyspace.h, plus one byte
// A string or an element that is stored in one record.
inline constexpr size_t kValueBytesMax = 16_MiB;
// A string that is written whole, or an element. Above kValueBytesMax it is stored in parts.
inline constexpr size_t kWholeStringBytesMax = 128_MiB;
// A string may grow further by APPEND, SETRANGE and the commands on bits.
inline constexpr size_t kStringBytesMax = 512_MiB;

// One request in the log: all its commands, keys and values, as encoded.
inline constexpr size_t kRequestBytesMax = 24_MiB;
static_assert(kRequestBytesMax > kValueBytesMax + kKeyBytesMax + 1_KiB, "the largest element must fit the log");
// Any request. A larger one than the log takes runs as a transaction, whose effects enter the log in pieces.
inline constexpr size_t kLargeRequestBytesMax = 160_MiB;
static_assert(kLargeRequestBytesMax > kWholeStringBytesMax + kKeyBytesMax + 1_KiB, "the largest write must fit");
// A step of a transaction may wrap a whole request, which adds at most this.
inline constexpr size_t kTxnWrapperBytes = 1_KiB;
// A step in the log.
inline constexpr size_t kTxnStepBytesMax = kRequestBytesMax + kTxnWrapperBytes;

// One log entry collects requests up to this size. A larger request gets its own entry.
inline constexpr size_t kEntryBytesTarget = 512_KiB;
inline constexpr size_t kEntryBytesMax = kRequestBytesMax + 64_KiB;
static_assert(kEntryBytesMax <= 32_MiB, "an entry must fit the log's and the consensus core's largest entry");

// An entry also ends when its commands will copy about this many bytes of values. COPY has a few bytes in the log,
// but writes a whole value. As many bytes of an entry's reads are answered; the others run again outside the log.
inline constexpr size_t kEntryWorkTarget = 4_MiB;
inline constexpr size_t kMixedRunCommandsMax = 4'096;

// The values of one reply.
inline constexpr size_t kReplyBytesMax = 512_MiB;
static_assert(kReplyBytesMax >= kStringBytesMax, "the largest string can be read");

// One frame between nodes, unless it has a single larger request or reply.
inline constexpr size_t kPeerFrameBytesMax = 48_MiB;
static_assert(kPeerFrameBytesMax > kEntryBytesMax + 1_MiB, "an append with one largest entry must fit a frame");
// The largest reply, with the versions and deadlines of its keys.
inline constexpr size_t kLargeFrameBytesMax = kReplyBytesMax + 48_MiB;

// Commands in one request (MSET, DEL of many keys), and keys in one read. The two that frame a transaction do not
// count.
inline constexpr size_t kCommandsPerRequestMax = 1'048'576;

// The values of a round of reads, of a search, or of the commands of one log entry. A command that might exceed this
// after others is refused.
inline constexpr size_t kReadBytesMax = 32_MiB;
static_assert(kReadBytesMax >= kValueBytesMax && kReadBytesMax < kPeerFrameBytesMax - 1_MiB,
              "the largest element can be read, and the reply fits a frame");
// The values that the commands of one log entry write. SETRANGE, APPEND, COPY and EXPIRE write more than they have in
// the log, so they are refused when an entry has written this much.
inline constexpr size_t kEntryWrittenBytesMax = 256_MiB;
static_assert(kEntryWrittenBytesMax > 4 * kEntryBytesMax, "commands that write what they have are never refused");

// The fields of a hash that one command names, copies or samples.
inline constexpr size_t kFieldsPerCommandMax = 1'048'576;
// The operations of one command on bits.
inline constexpr size_t kBitFieldsMax = 100'000;
// The names and values of the expired fields that one step erases.
inline constexpr size_t kCopiedBytesMax = 64_MiB;
// The strings that one BITOP reads.
inline constexpr size_t kCombinedBytesMax = 256_MiB;
// From cluster version 2 on, that limits each source of BITOP, and this all of them.
inline constexpr size_t kCombinedSourcesBytesMax = 1024_MiB;
// A page or a piece of a collection whose elements have at most kValueBytesMax. Such a field fits with its name.
inline constexpr size_t kAnswerBytesMax = kValueBytesMax + kKeyBytesMax + 1_KiB;
// The elements that one command stores, removes or sorts.
inline constexpr size_t kElementsPerCommandMax = 1'048'576;
// A change feed does not list the elements of a larger change of a collection.
inline constexpr size_t kHashEditsBytesMax = 1_MiB;

// The limits that depend on the cluster version. A replica applies each entry with those of its version, and an older
// node would take a larger message for damaged.
struct SizeLimits {
  size_t request_bytes = kLargeRequestBytesMax;
  size_t commands = kCommandsPerRequestMax;
  size_t fields = kFieldsPerCommandMax;
  size_t written_string_bytes = kWholeStringBytesMax;
  size_t read_string_bytes = kStringBytesMax;
  size_t reply_bytes = kReplyBytesMax;        // of a read of keys, and of a script or transaction
  size_t answer_bytes = kReplyBytesMax;       // of a query on a hash, and of a command on a collection that writes
  size_t read_answer_bytes = kReplyBytesMax;  // of a command on a collection that only reads
  size_t copied_hash_bytes = 128_MiB;         // by COPY or RENAME
  size_t copied_bytes = 128_MiB;              // of any other type, counted as stored
  size_t draft_bytes = 192_MiB;               // the memory for the changes of a script or transaction
  size_t element_bytes = kWholeStringBytesMax;

  // A page or a piece of a collection. The largest element fits.
  constexpr size_t piece_bytes() const { return element_bytes + kKeyBytesMax + 1_KiB; }
};
inline constexpr SizeLimits kSizeLimits;
inline constexpr SizeLimits kSizeLimitsOfVersion3{.element_bytes = kValueBytesMax};
inline constexpr SizeLimits kSizeLimitsOfVersion2{.request_bytes = kRequestBytesMax,
                                                  .commands = 65'536,
                                                  .fields = 100'000,
                                                  .written_string_bytes = kValueBytesMax,
                                                  .read_string_bytes = kValueBytesMax,
                                                  .reply_bytes = kReadBytesMax,
                                                  .answer_bytes = kAnswerBytesMax,
                                                  .read_answer_bytes = kReadBytesMax - 1_MiB,
                                                  .copied_hash_bytes = 64_MiB,
                                                  .copied_bytes = 128_MiB,
                                                  .draft_bytes = 96_MiB,
                                                  .element_bytes = kValueBytesMax};
constexpr const SizeLimits& size_limits_of(ClusterVersion version) {
  return version >= kVersion4 ? kSizeLimits : version == kVersion3 ? kSizeLimitsOfVersion3 : kSizeLimitsOfVersion2;
}

// The time that a request of this size gets beside `timeout`, because each of its bytes and keys takes time.
constexpr Micros extra_time_for(size_t request_bytes, Micros timeout) {
  return request_bytes <= 5_MiB ? Micros(0)
                                : timeout * static_cast<int64_t>(std::min<size_t>(request_bytes / 2_MiB, 11));
}

// The records and parts that one transaction over groups reads.
inline constexpr size_t kFetchedBytesMax = 256_MiB;

// Positions that a read with Consistency::kSession may name: one of each group.
inline constexpr size_t kPositionsMax = 4'096;

// Keys in one page of a scan. A larger COUNT is reduced to this.
inline constexpr size_t kScanKeysMax = 10'000;
// A page ends after this many bytes of keys and values, even if more keys were requested.
inline constexpr size_t kScanBytesTarget = 4_MiB;
static_assert(kScanBytesTarget + kValueBytesMax + kKeyBytesMax < kPeerFrameBytesMax / 2, "a page must fit a frame");

// Requests of one group that wait for commit, for apply or for a read index.
inline constexpr size_t kGroupRequestsMax = 200'000;
// The bytes of requests that are not in a log entry yet.
inline constexpr size_t kGroupQueuedBytesMax = 64_MiB;
// Returns the bytes that a request counts in a queue.
constexpr size_t queued_bytes(size_t request_bytes) { return std::min(request_bytes, kRequestBytesMax); }
static_assert(kGroupQueuedBytesMax > 2 * queued_bytes(SIZE_MAX), "one large request must not block all others");

// Blocked clients that wait at the leader of one group, or in one loop of a door.
inline constexpr size_t kWaitersMax = 100'000;
// A leader answers a waiter after this time at the latest. The waiter then asks again, and so finds a new leader.
inline constexpr Millis kAwaitMax{2'000};

// Exactly-once sessions of one group. The least recently used one is removed first.
inline constexpr size_t kSessionsMax = 10'000;
// Replies that a session keeps. This is also how far its requests may overtake each other.
inline constexpr size_t kSessionWindow = 64;
// A session that is unused for this long, by the log's clock, is removed.
inline constexpr Millis kSessionIdleMax{3'600'000};
// A group keeps its newest larger replies within a budget, and drops them when their shard moves. A retry whose reply
// is gone learns only that the request was applied.
inline constexpr size_t kSessionReplyBytesMax = 64_KiB;
inline constexpr size_t kLargeRepliesBytesMax = 32_MiB;

// Changes in a moving shard that its destination has not read yet. With one more, the copy starts over.
inline constexpr size_t kMigrationLogRecordsMax = 1'000'000;
// A source drops the changes that its destination has read, once there are this many.
inline constexpr size_t kMigrationLogTrimRecords = 10'000;
static_assert(kMigrationLogTrimRecords < kMigrationLogRecordsMax / 10,
              "a migration log whose destination keeps up must not overflow");
// The controller's commands since its last full state may use this many bytes, or as many as that state if it is
// larger.
inline constexpr size_t kControlLogBytesMax = 32_KiB;

// Users of a cluster. Every node has the rules of all of them in memory, and compiles them when it starts.
inline constexpr size_t kUsersMax = 1'000;
inline constexpr size_t kUserNameBytesMax = 128;
inline constexpr size_t kUserRulesBytesMax = 8_KiB;
inline constexpr size_t kAllUsersBytesMax = 1_MiB;

// Limits that decide what commands do. They must be the same on all replicas of a cluster.
struct StateLimits {
  size_t sessions_max = kSessionsMax;
  size_t session_window = kSessionWindow;
  Millis session_idle_max = kSessionIdleMax;
  size_t migration_log_records_max = kMigrationLogRecordsMax;
  size_t control_log_bytes_max = kControlLogBytesMax;
  size_t migration_log_trim_records() const {
    return std::min(kMigrationLogTrimRecords, migration_log_records_max / 4);
  }
};
// The most keys that one command deletes when it removes a shard's data.
inline constexpr uint32_t kEraseKeysMax = 10'000;

}  // namespace flux::api
