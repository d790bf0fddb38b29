// A HyperLogLog of 16,384 registers, in the bytes that Redis keeps in a string. Equal input gives equal bytes.
//
//   string: "HYLL" | 0: dense, 1: sparse | 0 (3) | the count (8); its highest bit: it is out of date | registers
//   dense registers: 6 bits for each, from the lowest bit of the first byte on
//   sparse registers: runs. 00nnnnnn: n + 1 zeros; 01nnnnnn nnnnnnnn: the same; 1vvvvvnn: n + 1 times v + 1
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

namespace flux::types {

class HyperLogLog {
 public:
  static constexpr size_t kRegisters = 16'384;
  using Registers = std::array<uint8_t, kRegisters>;

  enum class Form : uint8_t { kValid, kOtherString, kDamaged };
  // Any string may come here, because SET can forge one.
  static Form form_of(std::string_view bytes);
  // The count that Redis has left in the header, unless it is out of date. As in Redis, the registers may be damaged.
  static std::optional<uint64_t> known_count(std::string_view bytes);

  // An empty one.
  HyperLogLog();
  // REQUIRES: the bytes are valid.
  explicit HyperLogLog(std::string bytes) : bytes_(std::move(bytes)) {}
  const std::string& bytes() const { return bytes_; }
  bool is_dense() const;

  // Both return whether a register has changed. Call forget_count() afterwards.
  bool add(std::span<const std::string_view> elements);
  bool raise(size_t index, uint8_t value);
  // Call forget_count() afterwards, too.
  void assign_dense(const Registers& registers);

  // Raises each of the registers to its value here.
  void merge_into(Registers& registers) const;
  void forget_count();

  // The improved raw estimator of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches".
  static uint64_t estimate(const Registers& registers);

 private:
  void make_dense();
  bool raise_sparse(size_t index, uint8_t value);
  void join_runs(size_t at);

  std::string bytes_;
};

}  // namespace flux::types
