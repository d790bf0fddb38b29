// Lists the keys of a keyspace, page by page, for doors whose clients do not know shards.
#pragma once

#include <absl/functional/any_invocable.h>

#include <optional>
#include <string>
#include <string_view>

#include "api/kv_service.h"
#include "server/read_level.h"

namespace flux::server {

struct ListRequest {
  api::KeyspaceRef keyspace;
  ReadLevel level;
  std::string prefix;
  api::KeyRange range;  // encoded keys; see list_range()
  std::string cursor;   // empty: the first page
  size_t keys_max = 0;  // the most items of the page
  bool values = true;
  std::optional<std::string> pattern = {};  // a glob that the keys must match
};

// The encoded keys from `start` up to `end`, which is excluded; empty: no bound. kInvalidArgument if the keys of the
// keyspace have no order, but a bound is given.
Result<api::KeyRange> list_range(api::KeyspaceRef keyspace, std::string_view start, std::string_view end);

// Takes an item, and returns how many bytes it adds to the page. `clock`: see api::ReadReply.
using ListItem = absl::AnyInvocable<size_t(const api::Item& item, WallMillis clock)>;
// The cursor of the next page; empty after the last one. It has no part of a key outside the prefix and the range.
using ListDone = absl::AnyInvocable<void(Result<std::string> cursor)>;

// The share of a hash keyspace that lies before a cursor, from 0 to 1. nullopt for a range keyspace.
std::optional<double> list_progress(api::KeyspaceRef keyspace, std::string_view cursor);

// Reads one page. A page can have few items, or none, although others follow: it ends after about a MiB, or after many
// keys without the prefix. kInvalidArgument: the cursor is not from this list. Call this on the loop of `kv`.
void list_page(api::KvService& kv, const ListRequest& request, ListItem add, ListDone done);

}  // namespace flux::server
