#include "cdc/sql_plain_tables.h"

#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/text.h"

namespace flux::cdc {
namespace {

constexpr ptrdiff_t kPlainKeyCharactersMax = 512;
constexpr size_t kPlainValueBytesMax = 65'535;

bool is_plain_key(std::string_view key) {
  const auto begins_character = [](char c) { return (static_cast<unsigned char>(c) & 0xC0) != 0x80; };
  return is_utf8(key) && std::ranges::count_if(key, begins_character) <= kPlainKeyCharactersMax;
}

// NULL if the event has no value that fits.
SqlValue plain_value(const Event& event) {
  const bool fits = event.value && event.value->size() <= kPlainValueBytesMax && is_utf8(*event.value);
  return fits ? SqlValue(std::string_view(*event.value)) : SqlValue();
}

}  // namespace

Status add_plain_log_rows(SqlDatabase& database, const SqlLayout& layout, std::span<const Event> events) {
  if (!layout.has_plain_log) return {};
  const std::string sql = fmt::format(
      "INSERT INTO kv_changelog(event_type,kv_key,kv_value,event_time) SELECT ?,?,?,? FROM (SELECT 1) AS one "
      "WHERE NOT EXISTS (SELECT 1 FROM {} WHERE version=? AND key_hash=?)",
      layout.log());
  std::set<std::string_view> ids;
  for (const Event& event : events) {
    if (event.key_hash.empty() || !is_plain_key(event.key) || !ids.insert(event.id).second) continue;
    const std::string time = sql_time(event.time);
    const std::array<SqlValue, 6> values = {std::string_view(event.type.empty() ? "DEL" : "SET"),
                                            std::string_view(event.key),
                                            plain_value(event),
                                            std::string_view(time),
                                            event.version.value(),
                                            std::string_view(event.key_hash)};
    FLUX_RETURN_IF_ERROR(database.run(sql, values).status());
  }
  return {};
}

Status update_plain_current(SqlDatabase& database, const SqlLayout& layout, const Event& event) {
  if (!layout.has_plain_current || !is_plain_key(event.key)) return {};
  constexpr std::string_view kIsNewest = "FROM kv_latest WHERE key_hash=? AND version=?";
  const std::string_view key = event.key;
  const std::string_view key_hash = event.key_hash;
  const SqlValue value = plain_value(event);
  if (std::holds_alternative<std::monostate>(value)) {
    // The first comparison uses the index, which may ignore the case of letters.
    const std::string sql = fmt::format("DELETE FROM kv_current WHERE kv_key=? AND {}=? AND EXISTS (SELECT 1 {})",
                                        database.dialect().plain_key, kIsNewest);
    return database.run(sql, std::array<SqlValue, 4>{key, key, key_hash, event.version.value()}).status();
  }
  const std::string sql =
      fmt::format("REPLACE INTO kv_current(kv_key,kv_value,updated_at) SELECT ?,?,updated_at {}", kIsNewest);
  return database.run(sql, std::array<SqlValue, 4>{key, value, key_hash, event.version.value()}).status();
}

Status clear_plain_tables(SqlDatabase& database, const SqlLayout& layout, std::string_view condition,
                          std::span<const SqlValue> values, std::string_view time) {
  const std::string is_cleared =
      fmt::format("{} IN (SELECT kv_key FROM kv_latest WHERE {})", database.dialect().plain_key, condition);
  if (layout.has_plain_log) {
    // The log has just the keys that fit it.
    std::vector<SqlValue> with_time = {time};
    with_time.insert(with_time.end(), values.begin(), values.end());
    const std::string sql = fmt::format(
        "INSERT INTO kv_changelog(event_type,kv_key,event_time) SELECT 'DEL',min(kv_key),? FROM kv_changelog "
        "WHERE {} GROUP BY {}",
        is_cleared, database.dialect().plain_key);
    FLUX_RETURN_IF_ERROR(database.run(sql, with_time).status());
  }
  return layout.has_plain_current ? database.run("DELETE FROM kv_current WHERE " + is_cleared, values).status()
                                  : Status();
}

}  // namespace flux::cdc
