// The edits of collections, as the doors show them to watchers (docs/formats/feed.md).
#pragma once

#include <optional>
#include <string_view>

#include "api/elements.h"
#include "api/feed.h"

namespace flux::server {

// The edits of a change. A change lists no more than kHashEditsBytesMax, but a kRead has each element, however large.
api::HashChange edits_of(const api::Change& change);

// An edit of a list, a set, a sorted set or a stream. It has only the members that its type and operation need.
struct ElementEdit {
  std::string_view op;  // "add", "insert", "set", "remove" or "trim"
  std::optional<std::string_view> member;
  std::optional<std::string_view> score;
  std::optional<uint64_t> index;
  std::optional<uint64_t> count;
  std::optional<std::string_view> value;
  std::optional<std::string_view> id;
  api::Strings pairs;  // names and values in turn
};
// The result points into the bytes of `edit`.
ElementEdit element_edit_of(api::ValueType type, const api::HashEdit& edit);

}  // namespace flux::server
