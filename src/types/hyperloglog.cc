#include "types/hyperloglog.h"

#include <algorithm>
#include <bit>
#include <cmath>
#include <cstring>
#include <functional>

#include "base/codec.h"
#include "types/murmur.h"

namespace flux::types {
namespace {

constexpr std::string_view kSketchMagic = "HYLL";
constexpr size_t kEncodingAt = 4, kCountAt = 8, kSketchHeaderBytes = 16;
constexpr char kDenseSketch = 0, kSparseSketch = 1;
constexpr uint64_t kCountIsOld = uint64_t{1} << 63;

constexpr int kIndexBits = 14, kRankBits = 64 - kIndexBits;
constexpr size_t kRegisterBits = 6;
constexpr unsigned kRegisterMask = (1U << kRegisterBits) - 1;
constexpr size_t kDenseSketchBytes = kSketchHeaderBytes + HyperLogLog::kRegisters * kRegisterBits / 8;

// The default of hll-sparse-max-bytes in Redis.
constexpr size_t kSparseSketchBytesMax = 3'000;
constexpr uint8_t kRunValueMax = 32;
constexpr size_t kRunOfValuesMax = 4, kShortRunOfZerosMax = 64;

uint64_t sketch_hash(std::string_view bytes) { return murmur_hash(bytes, 0xADC83B19); }

struct Run {
  uint8_t value = 0;
  size_t length = 0;
  size_t bytes = 1;
};

// The bytes of a run that is cut off reach beyond the string.
Run run_at(std::string_view bytes, size_t at) {
  const size_t code = static_cast<uint8_t>(bytes[at]);
  if (code >= 0x80) return {.value = static_cast<uint8_t>((code >> 2 & 31) + 1), .length = (code & 3) + 1};
  if (code < 0x40) return {.length = code + 1};
  const size_t low = at + 1 < bytes.size() ? static_cast<uint8_t>(bytes[at + 1]) : 0;
  return {.length = ((code & 0x3F) << 8 | low) + 1, .bytes = 2};
}

std::string run_bytes(uint8_t value, size_t length) {
  if (length == 0) return {};
  const size_t more = length - 1;
  if (value > 0) return {static_cast<char>(0x80U | (value - 1U) << 2 | more)};
  if (length <= kShortRunOfZerosMax) return {static_cast<char>(more)};
  return {static_cast<char>(0x40U | more >> 8), static_cast<char>(more)};
}

// The byte in which a dense register begins, and the next one, if there is one.
struct DensePlace {
  explicit DensePlace(size_t index)
      : at(kSketchHeaderBytes + index * kRegisterBits / 8), shift(index * kRegisterBits % 8) {}
  unsigned window(std::string_view bytes) const {
    const unsigned high = at + 1 < bytes.size() ? static_cast<uint8_t>(bytes[at + 1]) : 0U;
    return static_cast<uint8_t>(bytes[at]) | high << 8;
  }
  uint8_t get(std::string_view bytes) const { return static_cast<uint8_t>(window(bytes) >> shift & kRegisterMask); }
  void set(std::string& bytes, uint8_t value) const {
    const unsigned changed = (window(bytes) & ~(kRegisterMask << shift)) | unsigned{value} << shift;
    bytes[at] = static_cast<char>(changed);
    if (at + 1 < bytes.size()) bytes[at + 1] = static_cast<char>(changed >> 8);
  }
  size_t at;
  size_t shift;
};

// Eight dense registers fill six bytes. In a word, each has one byte.
constexpr size_t kWordRegisters = 8, kPackedWordBytes = 6;

uint64_t unpack_word(const char* packed) {
  uint64_t bits = get_fixed_at<uint32_t>(packed) | uint64_t{get_fixed_at<uint16_t>(packed + 4)} << 32;
  bits = (bits & 0xFFFFFF) | (bits >> 24) << 32;
  bits = (bits & 0x00000FFF'00000FFF) | (bits & 0x00FFF000'00FFF000) << 4;
  return (bits & 0x003F003F'003F003F) | (bits & 0x0FC00FC0'0FC00FC0) << 2;
}

void pack_word(uint64_t bits, char* packed) {
  bits = (bits & 0x003F003F'003F003F) | (bits >> 2 & 0x0FC00FC0'0FC00FC0);
  bits = (bits & 0x00000FFF'00000FFF) | (bits >> 4 & 0x00FFF000'00FFF000);
  bits = (bits & 0xFFFFFF) | (bits >> 32) << 24;
  put_fixed_at(packed, static_cast<uint32_t>(bits));
  put_fixed_at(packed + 4, static_cast<uint16_t>(bits >> 32));
}

// The larger register of each pair. No register uses the highest bit of its byte, which so can take the comparison.
uint64_t larger_of(uint64_t some, uint64_t others) {
  constexpr uint64_t kHighest = 0x80808080'80808080;
  const uint64_t is_larger = ((((some | kHighest) - others) & kHighest) >> 7) * 0xFF;
  return (some & is_larger) | (others & ~is_larger);
}

// The two series of the estimator. Each ends when another term changes nothing.
double ertl_sigma(double share) {
  if (share == 1) return INFINITY;
  double sum = share;
  for (double weight = 1, before = -1; sum != before; weight *= 2) {
    before = sum;
    share *= share;
    sum += share * weight;
  }
  return sum;
}

double ertl_tau(double share) {
  if (share == 0 || share == 1) return 0;
  double sum = 1 - share;
  for (double weight = 0.5, before = -1; sum != before; weight /= 2) {
    before = sum;
    share = std::sqrt(share);
    sum -= (1 - share) * (1 - share) * weight;
  }
  return sum / 3;
}

}  // namespace

HyperLogLog::Form HyperLogLog::form_of(std::string_view bytes) {
  if (bytes.size() < kSketchHeaderBytes || !bytes.starts_with(kSketchMagic)) return Form::kOtherString;
  if (bytes[kEncodingAt] == kDenseSketch && bytes.size() == kDenseSketchBytes) return Form::kValid;
  if (bytes[kEncodingAt] != kSparseSketch) return Form::kOtherString;
  size_t at = kSketchHeaderBytes, registers = 0;
  while (at < bytes.size() && registers < kRegisters) {
    const Run run = run_at(bytes, at);
    at += run.bytes, registers += run.length;
  }
  return at == bytes.size() && registers == kRegisters ? Form::kValid : Form::kDamaged;
}

HyperLogLog::HyperLogLog() : bytes_(kSketchMagic) {
  bytes_.resize(kSketchHeaderBytes);
  bytes_[kEncodingAt] = kSparseSketch;
  bytes_ += run_bytes(0, kRegisters);
}

bool HyperLogLog::is_dense() const { return bytes_[kEncodingAt] == kDenseSketch; }

bool HyperLogLog::add(std::span<const std::string_view> elements) {
  // A look at a sparse register walks over the runs before it. Many elements first ask a copy that is unpacked.
  constexpr size_t kFewElements = 16;
  std::optional<Registers> known;
  if (!is_dense() && elements.size() > kFewElements) merge_into(known.emplace());
  bool has_changed = false;
  for (const std::string_view element : elements) {
    const uint64_t hash = sketch_hash(element);
    const auto value = static_cast<uint8_t>(std::min(std::countr_zero(hash >> kIndexBits), kRankBits) + 1);
    if (known && (*known)[hash % kRegisters] >= value) continue;
    if (known) (*known)[hash % kRegisters] = value;
    has_changed = raise(hash % kRegisters, value) || has_changed;
  }
  return has_changed;
}

bool HyperLogLog::raise(size_t index, uint8_t value) {
  if (value > kRunValueMax) make_dense();
  if (!is_dense()) return raise_sparse(index, value);
  const DensePlace place(index);
  return place.get(bytes_) < value && (place.set(bytes_, value), true);
}

bool HyperLogLog::raise_sparse(size_t index, uint8_t value) {
  size_t at = kSketchHeaderBytes, previous = at, before = index;
  Run run = run_at(bytes_, at);
  for (; before >= run.length; run = run_at(bytes_, at)) before -= run.length, previous = at, at += run.bytes;
  if (run.value >= value) return false;
  const std::string runs =
      run_bytes(run.value, before) + run_bytes(value, 1) + run_bytes(run.value, run.length - before - 1);
  if (runs.size() > run.bytes && bytes_.size() + runs.size() - run.bytes > kSparseSketchBytesMax) {
    make_dense();
    return raise(index, value);
  }
  bytes_.replace(at, run.bytes, runs);
  join_runs(previous);
  return true;
}

// Redis takes five steps, and may leave runs that could be joined. Another number would give other bytes.
void HyperLogLog::join_runs(size_t at) {
  for (int step = 0; step < 5 && at + 1 < bytes_.size(); ++step) {
    const Run run = run_at(bytes_, at);
    const Run next = run.value > 0 ? run_at(bytes_, at + 1) : Run();
    const bool joins = run.value > 0 && next.value == run.value && run.length + next.length <= kRunOfValuesMax;
    joins ? void(bytes_.replace(at, 2, run_bytes(run.value, run.length + next.length))) : void(at += run.bytes);
  }
}

void HyperLogLog::make_dense() {
  if (is_dense()) return;
  Registers registers{};
  merge_into(registers);
  assign_dense(registers);
}

void HyperLogLog::assign_dense(const Registers& registers) {
  bytes_.resize(kDenseSketchBytes);
  bytes_[kEncodingAt] = kDenseSketch;
  char* packed = &bytes_[kSketchHeaderBytes];
  for (size_t i = 0; i < kRegisters; i += kWordRegisters, packed += kPackedWordBytes) {
    uint64_t word = 0;
    std::memcpy(&word, &registers[i], sizeof(word));
    pack_word(word, packed);
  }
}

void HyperLogLog::merge_into(Registers& registers) const {
  if (is_dense()) {
    const char* packed = &bytes_[kSketchHeaderBytes];
    for (size_t i = 0; i < kRegisters; i += kWordRegisters, packed += kPackedWordBytes) {
      uint64_t word = 0;
      std::memcpy(&word, &registers[i], sizeof(word));
      word = larger_of(word, unpack_word(packed));
      std::memcpy(&registers[i], &word, sizeof(word));
    }
    return;
  }
  for (size_t at = kSketchHeaderBytes, index = 0; at < bytes_.size();) {
    const Run run = run_at(bytes_, at);
    for (size_t i = index; run.value > 0 && i < index + run.length; ++i)
      registers[i] = std::max(registers[i], run.value);
    at += run.bytes, index += run.length;
  }
}

std::optional<uint64_t> HyperLogLog::known_count(std::string_view bytes) {
  if (form_of(bytes) == Form::kOtherString) return std::nullopt;
  const auto count = get_fixed_at<uint64_t>(&bytes[kCountAt]);
  return count < kCountIsOld ? std::optional(count) : std::nullopt;
}

void HyperLogLog::forget_count() {
  put_fixed_at(&bytes_[kCountAt], get_fixed_at<uint64_t>(&bytes_[kCountAt]) | kCountIsOld);
}

uint64_t HyperLogLog::estimate(const Registers& registers) {
  constexpr double kAlpha = 0.721347520444481703680;  // 1 / (2 ln 2)
  constexpr double kAll = kRegisters;
  // Neighbours mostly have the same value, and would wait for each other at one counter.
  using Counts = std::array<int, kRegisterMask + 1>;
  std::array<Counts, kWordRegisters> by_place{};
  for (size_t i = 0; i < kRegisters; i += kWordRegisters) {
#pragma GCC unroll 8
    for (size_t place = 0; place < kWordRegisters; ++place) ++by_place[place][registers[i + place]];
  }
  Counts with_value{};
  for (const Counts& each : by_place) std::ranges::transform(each, with_value, with_value.begin(), std::plus());
  double sum = kAll * ertl_tau((kAll - with_value[kRankBits + 1]) / kAll);
  for (size_t value = kRankBits; value > 0; --value) sum = (sum + with_value[value]) / 2;
  sum += kAll * ertl_sigma(with_value[0] / kAll);
  // Forged registers can make the sum 0.
  return sum > 0 ? static_cast<uint64_t>(std::min(std::round(kAlpha * kAll * kAll / sum), 0x1p62)) : 0;
}

}  // namespace flux::types
