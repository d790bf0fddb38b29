#include "server/prefix_filter.h"

#include <algorithm>

namespace flux::server {

PrefixFilter::PrefixFilter(api::KeyspaceRef keyspace, std::string_view prefix)
    : prefix_(prefix), range_(api::keyspace_range(keyspace)) {
  if (keyspace.kind != api::KeyspaceKind::kRange) return;
  range_.start = api::encoded_key(keyspace, prefix);
  if (const std::string after = api::after_prefix(prefix); !after.empty())
    range_.end = api::encoded_key(keyspace, after);
}

std::optional<api::Change> PrefixFilter::narrow(api::Change change) const {
  if (change.kind != api::ChangeKind::kClear) {
    return api::decoded_key(change.key).starts_with(prefix_) ? std::optional(change) : std::nullopt;
  }
  // An empty end is no bound.
  change.key = std::max<std::string_view>(change.key, range_.start);
  if (change.value.empty() || (!range_.end.empty() && range_.end < change.value)) change.value = range_.end;
  return change.value.empty() || change.key < change.value ? std::optional(change) : std::nullopt;
}

}  // namespace flux::server
