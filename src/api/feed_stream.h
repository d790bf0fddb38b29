// The interface through which doors follow the change feed of a keyspace, from all of its groups.
#pragma once

#include <absl/functional/any_invocable.h>

#include <memory>
#include <optional>
#include <vector>

#include "api/feed.h"
#include "base/status.h"

namespace flux::api {

// How far a stream that begins with all keys has read them. Another stream can go on from there.
struct KeysRead {
  Version start;       // the changes after this version follow the keys
  Version newest;      // of the keys that were read so far
  std::string cursor;  // of the next page of keys
  bool is_complete = false;
  std::optional<uint64_t> timeline = {};  // of `start`; see FeedBatch::timeline
};

struct FeedBatch {
  // An error ends the feed. kNotFound: the keyspace has been dropped. kUnauthenticated, kPermissionDenied: the user may
  // not read it, or no longer.
  Status status;
  std::vector<Change> changes;         // no kTake; kRead only if the stream begins with the keys
  std::shared_ptr<const void> memory;  // the changes point into it
  // Every change up to this version was delivered, so another reader can go on from here. It never goes back.
  Version resolved;
  // Some changes before those of this batch are lost: a group has forgotten them, or was removed with them.
  bool has_gap = false;
  // Set with the end of each page of keys that the stream reads. `resolved` stands still until the last page.
  std::optional<KeysRead> keys_read = {};
  uint64_t caught_up = 0;  // see FeedStream::catch_up()
  // The timeline of `resolved`, as in a Position; nullopt: not known. A primary that was cut off goes on making
  // versions, so a version alone does not tell whether a failover has lost what the reader has seen.
  std::optional<uint64_t> timeline = {};
};
// The batch is valid during the call.
using TakeBatch = absl::AnyInvocable<void(const FeedBatch&)>;

// A reader's place in a feed. Whoever does not ask gets nothing. Owned by one loop; may be destroyed at any time, also
// by its callback.
class FeedStream {
 public:
  virtual ~FeedStream() = default;
  // Calls `done` once, in a later turn, when there are changes or the resolved version has advanced. REQUIRES: no other
  // call waits for its answer.
  virtual void next(TakeBatch done) = 0;
  // Returns a number. Once FeedBatch::caught_up has reached it, every change that was acknowledged before this call has
  // been delivered. 0: the stream cannot tell.
  virtual uint64_t catch_up() { return 0; }
};

// Returns `stream` with a gap before each batch whose timeline differs from the one before. `timeline`: that of the
// place at which the stream begins, if it is known.
std::unique_ptr<FeedStream> with_gaps_between_timelines(std::unique_ptr<FeedStream> stream,
                                                        std::optional<uint64_t> timeline = {});

// Belongs to one loop. Its streams tell of a gap if the timeline changes under them.
class FeedService {
 public:
  virtual ~FeedService() = default;
  // Returns a place in the feed of a keyspace: after a version, or before the next change. A slow reader may get some
  // changes again. The stream must not outlive the service.
  virtual std::unique_ptr<FeedStream> watch(KeyspaceRef keyspace, std::optional<Version> after) = 0;
  // The same for someone who leaves once the resolved version is `until`. Idle groups are made to go so far at once.
  virtual std::unique_ptr<FeedStream> read(KeyspaceRef keyspace, Version after, Version until) = 0;
  // watch(), or with `until` read(), for someone who needs only the keys that begin with `prefix`. Others may come,
  // too.
  virtual std::unique_ptr<FeedStream> watch_prefix(KeyspaceRef keyspace, std::optional<Version> after,
                                                   std::optional<Version> until, std::string_view /*prefix*/) {
    return after && until ? read(keyspace, *after, *until) : watch(keyspace, after);
  }
  // Returns the changes from now on, without values. The keyspace needs no change feed for this: its groups keep such
  // changes while somebody reads them. REQUIRES: cluster version 2.
  virtual std::unique_ptr<FeedStream> watch_keys(KeyspaceRef keyspace) = 0;
};

}  // namespace flux::api
