// One hash, packed or spread, as a command or a query sees it. Its contents are its names and values in turn.
//
//   packed elements  a list of pairs (api/elements.h), in the order in which the fields were added
//   part key         ... | 'f' | place (4, big endian) | name          value  flags (1) = 0 | the field's value
//
// The place of a field is a checksum of its name. So a number can say where a scan goes on, and a random number finds
// a random field.
#pragma once

#include <absl/functional/function_ref.h>

#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "types/value.h"

namespace flux::types {

// Unlike other values, a hash passes changes of its parts to the store at once. So a command checks all that it can be
// refused for before its first change. Errors are those of the engine, except where noted.
class Hash final : public Value {
 public:
  static constexpr api::ValueType kType = api::ValueType::kHash;
  // A hash stays packed within these limits, and is never packed again. They must be the same on all replicas.
  static constexpr size_t kPackedFieldsMax = 128;
  static constexpr size_t kPackedStringBytesMax = 64;
  static constexpr size_t kPackedBytesMax = 2_KiB;

  // The hash reads the bytes of the record until it calls the store for the first time.
  Hash(Context& context, std::string_view encoded_key, const Record* record);

  uint64_t count() const { return count_; }
  // The size of all names and values.
  uint64_t bytes() const { return bytes_; }
  bool is_spread() const { return !generation_.empty(); }

  // The value is valid until the next call of any member.
  Result<std::optional<std::string_view>> get(std::string_view name) const;
  // Calls `visit` for each field from a place on, until it returns false. Places do not descend, and all fields of a
  // packed hash have the place 0. `visit` must not change the store.
  using Visitor = absl::FunctionRef<bool(uint32_t place, std::string_view name, std::string_view value)>;
  Status walk(uint32_t from, Visitor visit) const;
  // Returns the names, the values or both as a string list. kTooLarge if that has more than `bytes_max`.
  enum class Listed : uint8_t { kNames, kValues, kPairs };
  Result<std::string> list(Listed listed, size_t bytes_max) const;

  // kTooLarge if the hash cannot have such a field.
  Status check(std::string_view name, std::string_view value) const;
  // Returns whether the field is new. REQUIRES: check() is OK.
  Result<bool> set(std::string_view name, std::string_view value);
  // Sets a list of pairs, or nothing if one of them is refused. Returns the number of new fields.
  Result<int64_t> set_pairs(std::string_view list, bool only_new);
  // Returns whether the field existed.
  Result<bool> erase(std::string_view name);

  std::string_view encoding() const override { return is_spread() ? "hashtable" : "listpack"; }
  std::string export_piece(std::string_view cursor, size_t bytes, std::string& contents) override;
  void import_piece(std::string_view contents) override { context().take(set_pairs(contents, false)); }
  std::optional<Record> finish() override;

 private:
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
  void put_part(std::string_view name, std::string_view value);

  std::string_view key_;
  uint64_t count_ = 0;
  uint64_t bytes_ = 0;
  std::string generation_;              // empty: the hash is packed
  std::string_view stored_;             // the packed fields in the record
  std::optional<std::string> changed_;  // replaces them
  mutable std::string part_;            // that get() has read
  std::string head_;
};

}  // namespace flux::types
