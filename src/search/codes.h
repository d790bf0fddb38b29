// Small stand-ins for vectors. A code knows how far it is from its vector, so two codes bound the true distance.
//
// With a centre, a code has a byte for each element of the difference from it. Without one, it has floats.
//
// Many threads may read at once, while none writes.
#pragma once

#include <vector>

#include "index/vectors.h"
#include "search/kernels.h"
#include "search/slots.h"

namespace flux::search {

// A node is a vector that one or more documents have.
using NodeId = uint32_t;

// Lower and upper bounds of a distance, and a guess between them.
struct Bounds {
  double least = 0;
  double guess = 0;
  double most = 0;
};

class Codes {
 public:
  // Bytes could not tell many vectors apart that have fewer dimensions.
  static constexpr size_t kByteDimensionsMin = 64;
  using Code = const float*;

  // The centre is empty, or among results of decode().
  Codes(const api::VectorOptions& options, index::Vector centre);

  const index::Vector& centre() const { return centre_; }
  bool has_products() const { return metric_ == api::DistanceMetric::kInnerProduct; }
  size_t size() const { return slots_.size(); }
  // The code of a new node is of no use until put().
  void resize(size_t size) { slots_.resize(size); }
  void put(NodeId node, const index::Vector& vector);
  // Takes the code of a node from codes with another centre. The errors add up.
  void put(NodeId node, const Codes& other);
  // The code for a query.
  std::vector<float> encode(const index::Vector& vector) const;
  // About the vector; for cosines, with the length 1.
  index::Vector decode(NodeId node) const;
  Code operator[](NodeId node) const { return slots_[node]; }

  // About the squared length of the difference, whatever the metric.
  float separation(Code first, Code second) const {
    if (centre_.empty()) return squared_distance_of_floats(first + kHead, second + kHead, lanes_);
    return first[kSquare] + second[kSquare] - 2 * product_of_bytes(first + kHead, second + kHead, lanes_);
  }
  // Rises with the distance by the metric. Both are always finite.
  float remoteness(Code first, Code second) const {
    if (!has_products()) return separation(first, second);
    const auto product = centre_.empty() ? product_of_floats : product_of_bytes;
    return first[kBias] + second[kBias] - 2 * product(first + kHead, second + kHead, lanes_);
  }
  Bounds bounds(Code first, Code second, float remoteness) const;

  void renumber(Renumbering numbers) { slots_.renumber(numbers); }
  size_t bytes() const { return slots_.bytes(); }

 private:
  // The floats that begin a code: its length and the square of that, its own share of remoteness(), how much that may
  // be off, and its distance from the vector.
  enum : uint8_t { kLength, kSquare, kBias, kSlack, kError, kHead };

  size_t scales() const { return centre_.empty() ? 0 : (lanes_ + kBlockElements - 1) / kBlockElements; }
  size_t width() const { return kHead + (centre_.empty() ? lanes_ : scales() + lanes_ / sizeof(float)); }
  void encode(const index::Vector& vector, float* code) const;
  // `point` is at most `error` away from the vector, which for cosines has the length 1.
  void encode(index::Vector point, double error, float* code) const;
  void quantize(const index::Vector& difference, float* code) const;
  index::Vector difference_of(Code code) const;

  api::DistanceMetric metric_;
  size_t dimensions_;
  index::Vector centre_;
  double centre_length_;
  size_t lanes_;     // the dimensions, and zeros after them
  double rounding_;  // of remoteness(), as a share of its terms
  Slots<float> slots_;
};

}  // namespace flux::search
