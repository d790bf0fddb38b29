// A scalable Bloom filter. bloom_shape.h has its header and its contents.
//
// The bytes of all layers follow each other, and are cut into blocks. A block ends before its trailing zeros, and one
// of only zeros does not exist. The state in the head is the header, and the head counts the layers.
//
// For an item, a is its murmur_hash() with the seed kMurmurFactor, and b the same with the seed a. Its bit number i in
// a layer is (a + i * b) mod 2^64 mod the bits of the layer. The lowest bit of a byte comes first.
//
// Its edits are kSet with each item that was added.
#pragma once

#include <map>

#include "types/bloom_shape.h"
#include "types/value.h"

namespace flux::types {

class Bloom final : public Collection {
 public:
  static constexpr api::ValueType kType = api::ValueType::kBloom;
  static constexpr size_t kBlockBytes = 512;

  Bloom(Context& context, std::string_view encoded_key, const Record* record);

  bool exists() const { return !shape_.layers.empty(); }
  const BloomShape& shape() const { return shape_; }
  // REQUIRES: !exists(), and the shape is valid.
  void create(BloomShape shape) { shape_ = std::move(shape); }

  bool may_have(std::string_view item);
  // Returns whether the item is new. An error changes nothing: the filter is full. REQUIRES: exists().
  Result<bool> add(std::string_view item);

  // REQUIRES for these two: the bytes lie within the filter.
  std::string read(uint64_t offset, size_t count);
  void write(uint64_t offset, std::string_view bytes);

  std::string_view encoding() const override { return "raw"; }
  std::string export_piece(std::string_view cursor, size_t bytes, std::string& contents) override;
  void import_piece(std::string_view contents) override;
  std::optional<Record> finish() override;

 private:
  struct Hashes {
    explicit Hashes(std::string_view item);
    uint64_t bit_of(uint32_t number, const BloomLayer& layer) const { return (a + number * b) % (8 * layer.bytes); }
    uint64_t a;
    uint64_t b;
  };
  bool may_have(const Hashes& hashes);
  // The view is valid until the next call of any member.
  std::string_view block(uint64_t number);
  // It has all its bytes.
  std::string& changed_block(uint64_t number);

  BloomShape shape_;
  std::map<uint64_t, std::string> changed_;  // by number
  std::optional<uint64_t> last_number_;
  std::string last_block_;
};

// How the answer of a row differs between the versions of RESP.
enum class BloomAnswer : uint8_t {
  kAsStored,
  kBooleans,  // RESP3 has them in place of its integers
  kFacts,     // RESP2 has only the value of a single fact
};
BloomAnswer bloom_answer_of(uint16_t row_number);

}  // namespace flux::types
