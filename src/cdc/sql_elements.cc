#include "cdc/sql_elements.h"

#include <algorithm>
#include <array>
#include <map>
#include <string>
#include <vector>

#include "cdc/sql_element_rows.h"

namespace flux::cdc {
namespace {

bool has_element_rows(std::string_view type) {
  return type == "hash" || type == "list" || type == "set" || type == "zset" || type == "stream";
}

// Applies an event unless the rows have it already, or lack an earlier one. Returns the version up to which the rows
// are right then; 0: they are not known.
Result<Version> apply_in_order(ElementRows& rows, const Event& event, Version right_through) {
  const Version version = std::max(event.version, event.as_of);
  if (version < right_through) return right_through;
  const bool is_read = event.op == "read";
  // A read may be one of several lines, which has lost its elements on the way.
  if (!event.fields && !event.elements) return is_read ? Version() : right_through;
  const bool follows = is_read ? version == right_through : version > right_through && event.previous <= right_through;
  if (!event.is_whole && (!follows || right_through == Version())) return right_through;
  if (event.is_whole) FLUX_RETURN_IF_ERROR(rows.clear());
  FLUX_TRY(const bool fits, rows.apply(event));
  if (fits) return version;
  FLUX_RETURN_IF_ERROR(rows.clear());
  return Version();
}

Status update_collection(SqlDatabase& database, std::string_view key_hash, const std::vector<const Event*>& events) {
  FLUX_TRY(const auto row,
           database.first_row("SELECT coalesce(fields_version,0),coalesce(kv_type,'') FROM kv_latest WHERE key_hash=?",
                              std::array{SqlValue(key_hash)}));
  if (!row || !has_element_rows((*row)[1])) return {};  // a later change has replaced the collection
  Version right_through = parse_version((*row)[0]);
  ElementRows rows(database, key_hash);
  // The rows may be those of another type that the key had before.
  if (right_through == Version() && !(events.front()->is_whole && events.front()->type == (*row)[1])) {
    FLUX_RETURN_IF_ERROR(rows.clear());
  }
  for (const Event* const event : events) {
    if (event->type != (*row)[1]) continue;
    FLUX_TRY(right_through, apply_in_order(rows, *event, right_through));
  }
  FLUX_RETURN_IF_ERROR(rows.flush());
  const std::array<SqlValue, 2> values = {right_through.value(), key_hash};
  return database.run("UPDATE kv_latest SET fields_version=? WHERE key_hash=?", values).status();
}

// Deletes the elements of those keys that are no collections now.
Status drop_former_collections(SqlDatabase& database, std::span<const SqlValue> key_hashes) {
  if (key_hashes.empty()) return {};
  FLUX_TRY(const auto any, database.first_row("SELECT 1 FROM kv_elements LIMIT 1", {}));
  if (!any) return {};
  return run_for_rows(database,
                      "DELETE FROM kv_elements WHERE NOT EXISTS (SELECT 1 FROM kv_latest WHERE "
                      "kv_latest.key_hash=kv_elements.key_hash AND kv_type IN ('hash','list','set','zset','stream')) "
                      "AND key_hash IN (",
                      ")", 1, key_hashes);
}

}  // namespace

Status update_elements(SqlDatabase& database, std::span<const Event> events) {
  std::map<std::string_view, std::vector<const Event*>> collections;  // by key_hash
  std::vector<SqlValue> others;
  for (const Event& event : events) {
    if (has_element_rows(event.type)) {
      collections[event.key_hash].push_back(&event);
    } else if (!event.key_hash.empty()) {
      others.emplace_back(std::string_view(event.key_hash));
    }
  }
  for (const auto& [key_hash, of_key] : collections) {
    FLUX_RETURN_IF_ERROR(update_collection(database, key_hash, of_key));
  }
  return drop_former_collections(database, others);
}

}  // namespace flux::cdc
