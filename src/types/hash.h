// One hash, packed or spread, as a command or a query sees it. Its contents are its names and values in turn. If a
// field of a piece has a deadline, one more string ends the piece: a varint for each field, its deadline or 0.
//
//   packed elements  a list of pairs (api/elements.h), in the order in which the fields were added
//   part key         ... | 'f' | place (4, big endian) | name
//   part             flags (1) | deadline (8, with flag 1) | the field's value, or with flag 2 only its size (4)
//   segment key      of such a value (record.h): ... | 'g' | place (4, big endian) | name | number (2, big endian)
//   element          of the tree of deadlines: deadline (8, big endian) | name
//
// The first deadline spreads a hash. A field does not exist after its deadline, although its part stays until
// erase_expired().
//
// The place of a field is a checksum of its name. So a number can say where a scan goes on, and a random number finds
// a random field.
#pragma once

#include <absl/functional/function_ref.h>

#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "types/tree.h"
#include "types/value.h"

namespace flux::types {

// A field as its part has it.
struct StoredField {
  std::string_view value;  // empty if it has segments
  WallMillis deadline = kNever;
  size_t bytes = value.size();

  size_t segments() const { return bytes == value.size() ? 0 : (bytes + kSegmentBytes - 1) / kSegmentBytes; }
};
Result<StoredField> read_field(std::string_view part);

// Unlike other values, a hash passes changes of its parts to the store at once. So a command checks all that it can be
// refused for before its first change. Errors are those of the engine, except where noted.
class Hash final : public Value {
 public:
  static constexpr api::ValueType kType = api::ValueType::kHash;
  // A hash stays packed within these limits, and is never packed again. They must be the same on all replicas.
  static constexpr size_t kPackedFieldsMax = 512;
  static constexpr size_t kPackedTextBytesMax = 64;
  // A hash of at most this size may have longer values.
  static constexpr size_t kBytesWithLongValuesMax = 4_KiB;
  // Below cluster version 4 it may not, and these two limits hold as well.
  static constexpr size_t kPackedFieldsMaxOfVersion3 = 128;
  static constexpr size_t kPackedBytesMaxOfVersion3 = 2_KiB;

  // The hash reads the bytes of the record until it calls the store for the first time.
  Hash(Context& context, std::string_view encoded_key, const Record* record);

  uint64_t count() const { return count_ - count_expired(); }
  bool is_spread() const { return !generation_.empty(); }

  struct Field {
    std::string_view value;
    WallMillis deadline = kNever;
  };
  // The value is valid until the next call of any member.
  Result<std::optional<Field>> find(std::string_view name) const;
  Result<std::optional<std::string_view>> get(std::string_view name) const;
  // The same without reading a value that has segments.
  Result<std::optional<StoredField>> look_at(std::string_view name) const;
  // Calls `visit` for each field from a place on, until it returns false. Places do not descend, and all fields of a
  // packed hash have the place 0. `visit` must not change the store.
  using Visitor = absl::FunctionRef<bool(uint32_t place, std::string_view name, std::string_view value)>;
  // Without `needs_values`, large values are empty.
  Status walk(uint32_t from, Visitor visit, bool needs_values = true) const;
  // Returns the names, the values or both as a string list. kTooLarge if that has more than `bytes_max`.
  enum class Listed : uint8_t { kNames, kValues, kPairs };
  Result<std::string> list(Listed listed, size_t bytes_max) const;

  // kTooLarge if the hash cannot have such a field.
  Status check(std::string_view name, std::string_view value) const;
  Status check_pairs(std::span<const std::string_view> pairs) const;
  // kTooLarge if one command cannot read the fields that every `width`th word names. Each time counts.
  Status check_named(std::span<const std::string_view> words, size_t width) const;
  // Returns whether the field is new. REQUIRES: check() is OK, and the value does not point into the hash.
  Result<bool> set(std::string_view name, std::string_view value, WallMillis deadline = kNever);
  // Sets a list of pairs, or nothing if one of them is refused. Returns the number of new fields.
  Result<int64_t> set_pairs(std::string_view list, bool only_new);
  // Returns whether the field existed.
  Result<bool> erase(std::string_view name);
  // Erases up to `most` fields whose deadlines have passed, fewer if they are large. Returns their number.
  Result<uint64_t> erase_expired(uint64_t most);
  // Makes up to `most` of the deadlines after `late` earlier by `millis`, fewer if their fields are large. `cursor` is
  // empty at first, and again once all have moved. Returns their number.
  Result<uint64_t> move_deadlines_back(WallMillis late, uint64_t millis, uint64_t most, std::string& cursor);

  std::string_view encoding() const override;
  std::string export_piece(std::string_view cursor, size_t bytes, std::string& contents) override;
  void import_piece(std::string_view contents) override;
  std::optional<Record> finish() override;

 private:
  struct Deadlines {
    Deadlines(Context& context, std::string_view encoded_key) : pages(context, encoded_key) {}
    Pages pages;
    Tree tree{pages, {.cutting = {.bytes_max = 256, .kept = 40}}};
  };
  Tree& deadlines();
  uint64_t count_expired() const;
  // These also find the fields that have expired.
  Result<std::optional<StoredField>> find_stored(std::string_view name) const;
  Status erase_stored(std::string_view name, const StoredField& field);
  // The result points into `buffer` if the value has segments.
  Result<Field> join(std::string_view name, const StoredField& field, std::string& buffer) const;
  Status walk_fields(uint32_t from, absl::FunctionRef<bool(uint32_t place, std::string_view name, Field field)> visit,
                     bool needs_values = true) const;

  std::string_view packed() const { return changed_ ? std::string_view(*changed_) : stored_; }

  // The bytes of a field in packed(). A missing field has size 0, at the end.
  struct PackedField {
    size_t offset = 0;
    size_t size = 0;
    std::string_view value;
  };
  Result<PackedField> find_packed(std::string_view name) const;
  // Puts a pair, or nothing, in the place of a field.
  void replace_packed(const PackedField& field, std::span<const std::string_view> pair);
  Status spread();
  std::string part_key(uint32_t place, std::string_view name) const;
  std::string segment_key(std::string_view name, size_t number) const;
  void put_part(std::string_view name, Field field);
  void erase_segments(std::string_view name, const StoredField& field);

  std::string_view key_;
  uint64_t count_ = 0;
  uint64_t bytes_ = 0;
  std::string generation_;                // empty: the hash is packed
  std::string_view stored_;               // the packed fields in the record
  std::optional<std::string> changed_;    // replaces them
  mutable std::string part_;              // that find() has read
  std::unique_ptr<Deadlines> deadlines_;  // null: no field has one
  std::string head_;
};

// The part key of a field. `parts_prefix`: that of its spread hash.
std::string field_key(std::string parts_prefix, std::string_view name);

}  // namespace flux::types
