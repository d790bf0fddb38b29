// A change feed that begins with what is there: first every key, as kRead, then every change.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "api/feed_stream.h"
#include "server/loop_services.h"

namespace flux::server {

// Only keys that begin with `prefix` are read; all changes come all the same. With `after`, the client has the keys of
// that time, so they are read only after a gap. Then it should forget what it knew.
//
// Keys are read while others change them. Strings that have changed since the reading began are left out, because the
// feed is about to bring them. So no older value follows a newer one, without locks or a copy of the keyspace.
// `resolved` stands still until the client has all keys. Until then `keys_read` tells where another stream can go on.
//
// Collections come with their elements (server/feed_snapshot_collections.h). A collection is also read after a change
// that does not list its edits. `timeline` is that of `after` or `keys_read`.
std::unique_ptr<api::FeedStream> watch_with_snapshot(const LoopServices& services, api::KeyspaceRef keyspace,
                                                     std::string prefix, std::optional<Version> after,
                                                     std::optional<api::KeysRead> keys_read,
                                                     std::optional<uint64_t> timeline = {});

}  // namespace flux::server
