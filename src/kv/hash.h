// One hash, packed or spread, as a command or a query sees it through a draft (kv/collection_format.h).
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

#include "api/elements.h"
#include "kv/draft.h"

namespace flux::kv {

// Changes of parts go to the draft at once. After a change the caller must store head(), or erase the key if the hash
// is empty. Errors are those of the engine, except where noted.
class Hash {
 public:
  // A hash stays packed within these limits, and is never packed again. They must be the same on all replicas.
  static constexpr size_t kPackedFieldsMax = 128;
  static constexpr size_t kPackedStringBytesMax = 64;
  static constexpr size_t kPackedBytesMax = 2_KiB;

  // A null record is a new hash. kWrongType if the record is of another type. The draft, the key and the bytes of
  // the record must outlive the hash. It reads those bytes only until it calls the draft for the first time.
  static Result<Hash> open(Draft& draft, std::string_view encoded_key, const Record* record);

  uint64_t count() const { return count_; }
  // The size of all names and values.
  uint64_t bytes() const { return bytes_; }
  bool is_spread() const { return !generation_.empty(); }
  std::string head() const;

  // The value is valid until the next call of any member.
  Result<std::optional<std::string_view>> get(std::string_view name) const;
  // Calls `visit` for each field from a place on, until it returns false. Places do not descend, and all fields of a
  // packed hash have the place 0. `visit` must not change the draft.
  using Visitor = absl::FunctionRef<bool(uint32_t place, std::string_view name, std::string_view value)>;
  Status walk(uint32_t from, Visitor visit) const;
  // The same for all fields of a hash in a snapshot.
  static Status walk(const engine::Snapshot& snapshot, std::string_view encoded_key, const Record& record,
                     Visitor visit);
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
  // The changes since open(), for api::Change::edits; empty unless the draft is heard.
  std::string_view edits() const;

 private:
  Hash(Draft& draft, std::string_view encoded_key) : draft_(&draft), key_(encoded_key) {}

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
  void note(const api::HashEdit& edit);

  Draft* draft_;
  std::string_view key_;
  uint64_t count_ = 0;
  uint64_t bytes_ = 0;
  std::string generation_;              // empty: the hash is packed
  std::string_view stored_;             // the packed fields in the record
  std::optional<std::string> changed_;  // replaces them
  mutable std::string part_;            // that get() has read
  std::string edits_;
};

}  // namespace flux::kv
