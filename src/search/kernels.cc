#include "search/kernels.h"

#include <algorithm>

// These would gain little over their neighbours.
#define HWY_DISABLED_TARGETS (HWY_SSSE3 | HWY_AVX3_DL)
#undef HWY_TARGET_INCLUDE
#define HWY_TARGET_INCLUDE "search/kernels.cc"
#include <hwy/foreach_target.h>
// This header must follow the one above.
#include <hwy/highway.h>

HWY_BEFORE_NAMESPACE();
namespace flux::search::HWY_NAMESPACE {

namespace hn = hwy::HWY_NAMESPACE;

float bytes_product(const float* first, const float* second, size_t count) {
  const hn::CappedTag<int16_t, kByteLanes> shorts;
  const hn::Rebind<int8_t, hn::CappedTag<int16_t, kByteLanes>> bytes;
  const hn::CappedTag<int32_t, kByteLanes / 2> integers;
  const hn::CappedTag<float, kByteLanes / 2> floats;
  const size_t blocks = (count + kBlockElements - 1) / kBlockElements;
  const auto* const ones = reinterpret_cast<const int8_t*>(first + blocks);
  const auto* const others = reinterpret_cast<const int8_t*>(second + blocks);
  auto sum = hn::Zero(floats);
  for (size_t block = 0; block < blocks; ++block) {
    auto even = hn::Zero(integers), odd = even;
    const size_t end = std::min(count, (block + 1) * kBlockElements);
    for (size_t i = block * kBlockElements; i < end; i += hn::Lanes(shorts)) {
      even = hn::ReorderWidenMulAccumulate(integers, hn::PromoteTo(shorts, hn::LoadU(bytes, ones + i)),
                                           hn::PromoteTo(shorts, hn::LoadU(bytes, others + i)), even, odd);
    }
    sum = hn::MulAdd(hn::ConvertTo(floats, hn::Add(even, odd)), hn::Set(floats, first[block] * second[block]), sum);
  }
  return hn::GetLane(hn::SumOfLanes(floats, sum));
}

float floats_product(const float* first, const float* second, size_t count) {
  const hn::CappedTag<float, kFloatLanes> floats;
  auto sum = hn::Zero(floats);
  for (size_t i = 0; i < count; i += hn::Lanes(floats))
    sum = hn::MulAdd(hn::LoadU(floats, first + i), hn::LoadU(floats, second + i), sum);
  return hn::GetLane(hn::SumOfLanes(floats, sum));
}

float floats_distance(const float* first, const float* second, size_t count) {
  const hn::CappedTag<float, kFloatLanes> floats;
  auto sum = hn::Zero(floats);
  for (size_t i = 0; i < count; i += hn::Lanes(floats)) {
    const auto difference = hn::Sub(hn::LoadU(floats, first + i), hn::LoadU(floats, second + i));
    sum = hn::MulAdd(difference, difference, sum);
  }
  return hn::GetLane(hn::SumOfLanes(floats, sum));
}

}  // namespace flux::search::HWY_NAMESPACE
HWY_AFTER_NAMESPACE();

#if HWY_ONCE
namespace flux::search {

HWY_EXPORT(bytes_product);
HWY_EXPORT(floats_product);
HWY_EXPORT(floats_distance);

void use_baseline_kernels() { hwy::SetSupportedTargetsForTest(HWY_STATIC_TARGET); }

float product_of_bytes(const float* first, const float* second, size_t count) {
  return HWY_DYNAMIC_DISPATCH(bytes_product)(first, second, count);
}

float product_of_floats(const float* first, const float* second, size_t count) {
  return HWY_DYNAMIC_DISPATCH(floats_product)(first, second, count);
}

float squared_distance_of_floats(const float* first, const float* second, size_t count) {
  return HWY_DYNAMIC_DISPATCH(floats_distance)(first, second, count);
}

}  // namespace flux::search
#endif
