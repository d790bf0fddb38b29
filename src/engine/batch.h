// Changes that take effect together, in the order in which they were added. One buffer holds the keys and values.
//
// find() returns what the batch would do to a key, so that a state machine that collects several commands in one batch
// sees its own writes. Not thread-safe.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "engine/family.h"

namespace flux::engine {

inline constexpr size_t kKeyBytesMax = (64 << 10) + 1024;

// Tells whether a key of kData exists before a change, after the earlier changes of the same batch. Engines use this to
// keep an exact count of keys. With kUnknown, RocksDB must look the key up.
enum class Existed : uint8_t { kUnknown, kNo, kYes };

class Batch {
 public:
  enum class Kind : uint8_t { kPut, kErase, kEraseRange };
  // Its views point into the batch.
  struct Change {
    Kind kind;
    Family family;
    Existed existed;
    std::string_view key;          // kEraseRange: the start of the range
    std::string_view value;        // kEraseRange: the end, excluded; empty: no upper bound
    std::optional<uint64_t> keys;  // kEraseRange: see erase_range()
  };

  void put(Family family, std::string_view key, std::string_view value, Existed existed = Existed::kUnknown);
  // The key need not exist.
  void erase(Family family, std::string_view key, Existed existed = Existed::kUnknown);
  // Erases the keys in [low, high). An empty `high` means no upper bound. `keys`: how many these are in kData, after
  // the earlier changes of the batch. If this is missing, RocksDB must count them.
  void erase_range(Family family, std::string_view low, std::string_view high,
                   std::optional<uint64_t> keys = std::nullopt);

  // Adds a change of another batch.
  void add(const Change& change);

  enum class Found : uint8_t { kNothing, kPut, kErased };
  // Returns what the batch does to the key. For kPut sets `value`, which points into the batch until its next change.
  // The first call reads the whole batch; later ones cost O(1) plus the number of erased ranges.
  Found find(Family family, std::string_view key, std::string_view& value) const;

  // Replaces the value that the batch puts for the key, if it has the same size. Returns whether it did.
  bool overwrite(Family family, std::string_view key, std::string_view value);

  // Like put(), for a value that will be put again and again with other sizes. It takes the place of the last such
  // value of the key, or a new place with room to grow. So the batch stays in proportion to its newest values.
  void put_again(Family family, std::string_view key, std::string_view value, Existed existed = Existed::kUnknown);

  // Like put_again(), but the batch keeps the bytes of the value instead of a copy.
  void put_shared(Family family, std::string_view key, SharedBytes value);

  bool empty() const { return changes_.empty(); }
  size_t size() const { return changes_.size(); }
  // Total size of keys and values.
  size_t bytes() const { return buffer_.size() + shared_bytes_; }
  Change change(size_t i) const;
  // Keeps only as much memory as an ordinary batch needs.
  void clear();

 private:
  struct Packed {
    Kind kind;
    Family family;
    Existed existed;
    size_t key_offset;  // the value follows the key, and the number of keys in a range follows the value
    uint32_t key_size;
    uint32_t value_size;
    uint32_t room = 0;    // for the value, if put_again() has added it
    uint32_t shared = 0;  // 1 + the place of the value in shared_; 0: it is in the buffer
  };
  void add(Kind kind, Family family, Existed existed, std::string_view key, std::string_view value);
  void bring_index_up_to_date() const;
  bool has_range_after(size_t change) const { return !ranges_.empty() && ranges_.back() > change; }

  std::string buffer_;
  std::vector<Packed> changes_;
  std::vector<SharedBytes> shared_;
  size_t shared_bytes_ = 0;
  // Built by find(): family and key -> the last change that names the key.
  mutable absl::flat_hash_map<std::string, size_t> last_change_;
  mutable std::vector<size_t> ranges_;  // changes that are kEraseRange
  mutable size_t indexed_ = 0;          // how many changes are in the two indexes above
};

}  // namespace flux::engine
