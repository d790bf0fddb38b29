// Structures inside the byte strings of commands, queries and changes: lists of strings, operations on bits, and edits
// of hashes. Structs are encoded by base/fields.h.
#pragma once

#include <absl/container/inlined_vector.h>

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/fields.h"
#include "base/status.h"

namespace flux::api {

// A string list has strings one after another, each with a varint length. In a list of pairs, names and values
// alternate.
std::string write_strings(std::span<const std::string_view> strings);
using Strings = absl::InlinedVector<std::string_view, 4>;
// The views point into `bytes`. kInvalidArgument if the list is malformed, kTooLarge if it has too many strings.
Result<Strings> read_strings(std::string_view bytes, size_t strings_max = SIZE_MAX);

// Answers with a null for each thing that is missing.
using Numbers = std::vector<std::optional<int64_t>>;
using Values = std::vector<std::optional<std::string_view>>;

// The bytes of GETRANGE. Both ends are included. A negative end counts from the end of the string.
struct StringRange {
  int64_t first = 0;
  int64_t last = -1;
  static void fields(auto& self, auto& io) { io(self.first, self.last); }
  // The offset and the number of the bytes in a string of this size.
  std::pair<uint64_t, uint64_t> within(uint64_t size) const;
};

// --- Bits. Bit 0 is the highest bit of the first byte. ---

// Both ends are included. A negative end counts from the end of the string.
struct BitRange {
  int64_t first = 0;
  std::optional<int64_t> last;
  bool in_bits = false;  // otherwise the ends count bytes
  bool bit = true;       // the value that Aspect::kBitPosition searches
  static void fields(auto& self, auto& io) { io(self.first, self.last, flags(self.in_bits, self.bit)); }
};

// An operation on an integer at any bit of a string.
struct BitField {
  enum class Action : uint8_t { kGet = 1, kSet = 2, kAdd = 3 };
  enum class Overflow : uint8_t { kWrap = 1, kSaturate = 2, kFail = 3 };
  friend constexpr Action last_of(Action) { return Action::kAdd; }
  friend constexpr Overflow last_of(Overflow) { return Overflow::kFail; }

  Action action = Action::kGet;
  Overflow overflow = Overflow::kWrap;
  bool is_signed = false;
  uint8_t width = 1;  // 1 to 63 bits, or 64 if signed
  uint32_t offset = 0;
  int64_t operand = 0;
  static void fields(auto& self, auto& io) {
    io(self.action, self.overflow, self.is_signed, self.width, self.offset, self.operand);
  }
};
using BitFields = std::vector<BitField>;

// --- Hashes ---

struct HashScan {
  uint64_t cursor = 0;
  uint64_t count = 10;  // of fields to look at
  std::optional<std::string_view> pattern;
  static void fields(auto& self, auto& io) { io(self.cursor, self.count, self.pattern); }
};

struct HashSample {
  uint64_t seed = 0;  // chosen by the door, so that all replicas take the same sample
  uint64_t count = 1;
  bool may_repeat = false;
  bool with_values = false;
  static void fields(auto& self, auto& io) { io(self.seed, self.count, flags(self.may_repeat, self.with_values)); }
};

// One step of a change to a collection. Change::edits has such steps one after another, so two changes are joined by
// appending. docs/formats/feed.md says what the name and the value are for each type.
struct HashEdit {
  enum class Kind : uint8_t {
    kSet = 1,
    kDelete = 2,
    kClear = 3,        // the collection begins without elements
    kUnlisted = 4,     // any element may have changed
    kInsert = 5,       // into a list
    kDeleteRange = 6,  // of a list or a stream
  };
  friend constexpr Kind last_of(Kind) { return Kind::kDeleteRange; }
  Kind kind = Kind::kSet;
  std::string_view name;
  std::string_view value;
  static void fields(auto& self, auto& io) { io(self.kind, self.name, self.value); }
};

// The edits of a change, as watchers get them.
struct HashChange {
  bool is_whole = false;        // the edits begin with an empty hash
  bool is_unlisted = false;     // the edits are not known; a watcher who needs the fields must read the hash
  std::vector<HashEdit> edits;  // in order, without kClear and kUnlisted
};
// Edits that are malformed or have more than kHashEditsBytesMax count as unlisted.
HashChange read_hash_change(std::string_view edits);
// The edits of a change whose fields are not listed.
std::string_view unlisted_edits();

}  // namespace flux::api
