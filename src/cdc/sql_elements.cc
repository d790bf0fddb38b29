#include "cdc/sql_elements.h"

#include <openssl/sha.h>

#include <algorithm>
#include <array>
#include <deque>
#include <map>
#include <string>
#include <vector>

namespace flux::cdc {
namespace {

// A name may be too long for the key of a table.
std::string hash_of_name(std::string_view name) {
  std::array<unsigned char, SHA256_DIGEST_LENGTH> digest{};
  SHA256(reinterpret_cast<const unsigned char*>(name.data()), name.size(), digest.data());
  return {digest.begin(), digest.begin() + SHA256_DIGEST_LENGTH / 2};
}

// The sum of the events of one hash.
struct HashUpdate {
  Version right_through;  // 0: the fields are not known
  bool begins_empty = false;
  std::map<std::string_view, const Field*> fields;  // by name

  void add(const Event& event) {
    const Version version = std::max(event.version, event.as_of);
    if (version < right_through) return;
    const bool is_read = event.op == "read";
    if (!event.fields) {
      if (is_read) right_through = {};  // it may be one of several lines, which has lost its fields on the way
      return;
    }
    const bool follows =
        is_read ? version == right_through : version > right_through && event.previous <= right_through;
    if (!event.is_whole && (!follows || right_through == Version())) return;
    if (event.is_whole) {
      begins_empty = true;
      fields.clear();
    }
    for (const Field& field : *event.fields) fields[field.name] = &field;
    right_through = version;
  }
};

Status write_update(SqlDatabase& database, std::string_view key_hash, const HashUpdate& update) {
  if (update.begins_empty) {
    FLUX_RETURN_IF_ERROR(
        database.run("DELETE FROM kv_elements WHERE key_hash=?", std::array{SqlValue(key_hash)}).status());
  }
  std::deque<std::string> hashes;  // into which the values point
  std::vector<SqlValue> rows;
  for (const auto& [name, field] : update.fields) {
    const std::string_view name_hash = hashes.emplace_back(hash_of_name(name));
    if (field->value) {
      rows.insert(rows.end(), {key_hash, name_hash, name, std::string_view(*field->value)});
      continue;
    }
    const std::array<SqlValue, 2> row = {key_hash, name_hash};
    FLUX_RETURN_IF_ERROR(database.run("DELETE FROM kv_elements WHERE key_hash=? AND name_hash=?", row).status());
  }
  FLUX_RETURN_IF_ERROR(
      run_for_rows(database, "REPLACE INTO kv_elements(key_hash,name_hash,name,value) VALUES", "", 4, rows));
  const std::array<SqlValue, 2> row = {update.right_through.value(), key_hash};
  return database.run("UPDATE kv_latest SET fields_version=? WHERE key_hash=?", row).status();
}

Status update_hash(SqlDatabase& database, std::string_view key_hash, const std::vector<const Event*>& events) {
  FLUX_TRY(const auto row,
           database.first_row("SELECT coalesce(fields_version,0) FROM kv_latest WHERE key_hash=? AND kv_type='hash'",
                              std::array{SqlValue(key_hash)}));
  if (!row) return {};  // a later change has replaced the hash
  HashUpdate update{.right_through = parse_version((*row)[0])};
  for (const Event* const event : events) update.add(*event);
  return write_update(database, key_hash, update);
}

// Deletes the fields of those keys that are no hashes now.
Status drop_former_hashes(SqlDatabase& database, std::span<const SqlValue> key_hashes) {
  if (key_hashes.empty()) return {};
  FLUX_TRY(const auto any, database.first_row("SELECT 1 FROM kv_elements LIMIT 1", {}));
  if (!any) return {};
  return run_for_rows(database,
                      "DELETE FROM kv_elements WHERE NOT EXISTS (SELECT 1 FROM kv_latest WHERE "
                      "kv_latest.key_hash=kv_elements.key_hash AND kv_type='hash') AND key_hash IN (",
                      ")", 1, key_hashes);
}

}  // namespace

Status update_elements(SqlDatabase& database, std::span<const Event> events) {
  std::map<std::string_view, std::vector<const Event*>> hashes;  // by key_hash
  std::vector<SqlValue> others;
  for (const Event& event : events) {
    if (event.type == "hash") {
      hashes[event.key_hash].push_back(&event);
    } else if (!event.key_hash.empty()) {
      others.emplace_back(std::string_view(event.key_hash));
    }
  }
  for (const auto& [key_hash, of_hash] : hashes) FLUX_RETURN_IF_ERROR(update_hash(database, key_hash, of_hash));
  return drop_former_hashes(database, others);
}

}  // namespace flux::cdc
