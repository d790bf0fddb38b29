#include "cdc/sql_element_rows.h"

#include <fmt/core.h>
#include <openssl/sha.h>

#include <array>
#include <charconv>
#include <vector>

#include "base/codec.h"
#include "base/text.h"

namespace flux::cdc {
namespace {

// All numbers near this one have 16 digits, so they fill name_hash and sort as text.
constexpr uint64_t kFirstListNumber = 5'000'000'000'000'000;
// LREM may remove many elements from the middle of a long list. That must not stall the archive.
constexpr uint64_t kMovedRowsMax = 2'000'000;

// A name may be too long for the key of a table.
std::string hash_of_name(std::string_view name) {
  std::array<unsigned char, SHA256_DIGEST_LENGTH> digest{};
  SHA256(reinterpret_cast<const unsigned char*>(name.data()), name.size(), digest.data());
  return {digest.begin(), digest.begin() + SHA256_DIGEST_LENGTH / 2};
}

// Parses "millis-sequence".
std::optional<std::array<uint64_t, 2>> parse_entry_id(std::string_view id) {
  std::array<uint64_t, 2> parts{};
  const auto millis = std::from_chars(id.begin(), id.end(), parts[0]);
  if (millis.ec != std::errc() || millis.ptr == id.end() || *millis.ptr != '-') return std::nullopt;
  const auto sequence = std::from_chars(millis.ptr + 1, id.end(), parts[1]);
  return sequence.ec == std::errc() && sequence.ptr == id.end() ? std::optional(parts) : std::nullopt;
}

}  // namespace

Status ElementRows::clear() {
  held_.clear();
  numbers_ = {kFirstListNumber, kFirstListNumber};
  return database_.run("DELETE FROM kv_elements WHERE key_hash=?", std::array{SqlValue(key_hash_)}).status();
}

Result<bool> ElementRows::apply(const Event& event) {
  if (event.fields) {
    for (const Field& field : *event.fields) held_[hash_of_name(field.name)] = {field.name, field.value};
    return true;
  }
  moved_ = 0;
  for (const Element& element : *event.elements) {
    if (event.type == "list" || event.type == "stream") {
      FLUX_TRY(const bool fits,
               event.type == "list" ? apply_to_list(element, event.op == "read") : apply_to_stream(element));
      if (!fits) return false;
    } else if (element.op == "add") {
      held_[hash_of_name(element.name)] = {element.name, element.value};
    } else if (element.op == "remove") {
      held_[hash_of_name(element.name)] = {};
    } else {
      return false;
    }
  }
  return true;
}

Status ElementRows::flush() {
  std::vector<SqlValue> rows;
  for (const auto& [name_hash, row] : held_) {
    if (row.value) {
      rows.insert(rows.end(), {key_hash_, std::string_view(name_hash), std::string_view(row.name), *row.value});
      continue;
    }
    const std::array<SqlValue, 2> key = {key_hash_, std::string_view(name_hash)};
    FLUX_RETURN_IF_ERROR(database_.run("DELETE FROM kv_elements WHERE key_hash=? AND name_hash=?", key).status());
  }
  Status status =
      run_for_rows(database_, "REPLACE INTO kv_elements(key_hash,name_hash,name,value) VALUES", "", 4, rows);
  held_.clear();
  return status;
}

Result<bool> ElementRows::apply_to_stream(const Element& element) {
  const auto id = parse_entry_id(element.name);
  if (!id) return false;
  std::string name_hash;
  for (const uint64_t part : *id) Encoder(name_hash).u64(__builtin_bswap64(part));
  if (element.op == "add") {
    held_[name_hash] = {element.name, element.value};
  } else if (element.op == "remove") {
    held_[name_hash] = {};
  } else if (element.op == "trim") {
    held_.erase(held_.begin(), held_.upper_bound(name_hash));
    // The first comparison uses the index. SQLite stores a few ids as text, and sorts those before all BLOBs.
    const std::string sql =
        fmt::format("DELETE FROM kv_elements WHERE key_hash=? AND name_hash<={} AND hex(name_hash)<=?",
                    database_.dialect().value_bytes);
    const std::string digits = fmt::format("{:016X}{:016X}", (*id)[0], (*id)[1]);
    const std::array<SqlValue, 3> values = {key_hash_, std::string_view(name_hash), std::string_view(digits)};
    FLUX_RETURN_IF_ERROR(database_.run(sql, values).status());
  } else {
    return false;
  }
  return true;
}

Result<bool> ElementRows::apply_to_list(const Element& element, bool is_read) {
  if (!numbers_) FLUX_RETURN_IF_ERROR(load_numbers());
  auto& [first, end] = *numbers_;
  if (element.index > end - first) return false;
  const uint64_t at = first + element.index;
  // A line of a read may come twice, so its elements replace those that are there.
  if (element.op == "set" || (is_read && at < end)) {
    if (at < end) put_numbered(at, element.value);
    return at < end;
  }
  if (element.op == "insert") {
    const bool moves_left = at - first < end - at;
    FLUX_TRY(const bool has_room, moves_left ? copy_numbered(first, at, first - 1) : copy_numbered(at, end, at + 1));
    moves_left ? --first : ++end;
    put_numbered(moves_left ? at - 1 : at, element.value);
    return has_room;
  }
  const uint64_t count = element.op == "remove" ? 1 : element.op == "trim" ? element.count : UINT64_MAX;
  if (count > end - at) return false;
  const bool moves_right = at - first < end - (at + count);
  FLUX_TRY(const bool is_closed,
           moves_right ? copy_numbered(first, at, first + count) : copy_numbered(at + count, end, at));
  FLUX_RETURN_IF_ERROR(moves_right ? delete_numbered(first, first + count) : delete_numbered(end - count, end));
  moves_right ? first += count : end -= count;
  return is_closed;
}

Status ElementRows::load_numbers() {
  const auto outermost = [this](std::string_view order) -> Result<std::optional<int64_t>> {
    const std::string sql =
        fmt::format("SELECT name_hash FROM kv_elements WHERE key_hash=? ORDER BY name_hash {} LIMIT 1", order);
    FLUX_TRY(const auto row, database_.first_row(sql, std::array{SqlValue(key_hash_)}));
    return row ? parse_integer((*row)[0]) : std::nullopt;
  };
  FLUX_TRY(const std::optional<int64_t> lowest, outermost("ASC"));
  FLUX_TRY(const std::optional<int64_t> highest, outermost("DESC"));
  numbers_ = {kFirstListNumber, kFirstListNumber};
  if (lowest && highest) numbers_ = {static_cast<uint64_t>(*lowest), static_cast<uint64_t>(*highest) + 1};
  return {};
}

void ElementRows::put_numbered(uint64_t number, std::string_view value) {
  held_[std::to_string(number)] = {.name = {}, .value = value};
}

Result<bool> ElementRows::copy_numbered(uint64_t first, uint64_t end, uint64_t target) {
  if (first == end) return true;
  moved_ += end - first;
  if (moved_ > kMovedRowsMax) return false;
  FLUX_RETURN_IF_ERROR(flush());
  // Both databases finish the SELECT before they write to the same table.
  constexpr std::string_view kCopy =
      "REPLACE INTO kv_elements(key_hash,name_hash,name,value) "
      "SELECT key_hash,CAST(CAST(name_hash AS SIGNED)+?-? AS CHAR),name,value FROM kv_elements "
      "WHERE key_hash=? AND name_hash>=? AND name_hash<?";
  const std::string from = std::to_string(first);
  const std::string to = std::to_string(end);
  const std::array<SqlValue, 5> values = {target, first, key_hash_, std::string_view(from), std::string_view(to)};
  FLUX_RETURN_IF_ERROR(database_.run(kCopy, values).status());
  return true;
}

Status ElementRows::delete_numbered(uint64_t first, uint64_t end) {
  const std::string from = std::to_string(first);
  const std::string to = std::to_string(end);
  held_.erase(held_.lower_bound(from), held_.lower_bound(to));
  const std::array<SqlValue, 3> values = {key_hash_, std::string_view(from), std::string_view(to)};
  return database_.run("DELETE FROM kv_elements WHERE key_hash=? AND name_hash>=? AND name_hash<?", values).status();
}

}  // namespace flux::cdc
