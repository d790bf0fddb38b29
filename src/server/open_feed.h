// Opens the change feed of a keyspace for a door.
#pragma once

#include <absl/functional/any_invocable.h>

#include <memory>
#include <optional>
#include <string>

#include "api/feed_stream.h"
#include "server/loop_services.h"

namespace flux::server {

struct FeedPlace {
  std::string keyspace;                         // its name
  std::optional<Version> after;                 // as in api::FeedService::watch()
  std::optional<Version> until = {};            // the caller leaves when everything up to here has come
  bool with_snapshot = false;                   // begins with the keys (server/feed_snapshot.h)
  std::string prefix = {};                      // of the keys that the caller needs
  std::optional<api::KeysRead> keys_read = {};  // goes on with the keys from here; REQUIRES: with_snapshot
  bool may_begin = true;                        // false: kPrecondition if the keyspace has no feed
  access::Client by = {};                       // for the audit stream, if the feed begins
  std::optional<uint64_t> timeline = {};        // of `after` or `keys_read`, if the client has told it
};

// Begins the feed if the keyspace has none yet. Calls `done` now or later. kNotFound: there is no such keyspace.
// kInvalidArgument: the place is in the future.
using FeedOpened = absl::AnyInvocable<void(Result<std::unique_ptr<api::FeedStream>>)>;
void open_feed(const LoopServices& services, const FeedPlace& place, FeedOpened done);

// Opens the changes from now on, for a caller that needs no values. Below cluster version 2 this is open_feed().
void open_key_feed(const LoopServices& services, const std::string& keyspace, FeedOpened done);

// Begins the feed of a keyspace that has none, for clients that read the groups' feeds themselves. Calls `done` now or
// later.
void begin_feed(const LoopServices& services, api::KeyspaceRef keyspace, access::Client by,
                absl::AnyInvocable<void(const Status&)> done);

// Finds a version that includes every acknowledged write of a keyspace, whatever the clock of this node shows. Calls
// `done` later.
void newest_version(const LoopServices& services, api::KeyspaceRef keyspace,
                    absl::AnyInvocable<void(const Result<Version>&)> done);

// The place of a time among the versions: before or after those of its millisecond.
enum class Edge : uint8_t { kBefore, kAfter };

// Reads a place as people write it: a version, or a time such as 2026-01-31T12:00:00Z. kInvalidArgument.
Result<Version> parse_place(const std::string& text, Edge edge);

// A place among the keys as text, such as 117826421206220800.117826421206220799.AAE, for clients that come back.
std::string keys_read_text(const api::KeysRead& place);
// nullopt: the text has another form.
std::optional<api::KeysRead> parse_keys_read(std::string_view text);

// The groups tell at least every two seconds how far their feeds go. After such a long silence this node is cut off, or
// was removed from the cluster, and its clients should ask another one.
inline constexpr Micros kFeedSilenceMax = Millis(15'000);
Status feed_is_silent();

}  // namespace flux::server
