#include "node/replica/key_uses.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "base/text.h"

namespace flux::node {
namespace {

constexpr uint64_t kTimeUnitMs = 16;
constexpr uint64_t kUseSetsMin = 256;
// Growing copies the table, which must not hold up the loop for long.
constexpr uint64_t kUseSetsMax = 1 << 20;

constexpr uint64_t kDecayMs = 60'000;
// A frequency of n takes about n * kUsesPerStep more uses to rise, so 255 stands for 300,000 of them.
constexpr uint64_t kUsesPerStep = 10;

uint32_t time_unit_of(WallMillis time) { return static_cast<uint32_t>(time.value() / kTimeUnitMs); }
uint32_t tag_of(KeyHash key) { return std::max<uint32_t>(static_cast<uint32_t>(key >> 40), 1); }

}  // namespace

KeyHash hash_of_key(KeyspaceId keyspace, std::string_view key) {
  // The generator mixes the bits: those of FNV differ little between similar keys.
  return Rng(fnv1a(key) + keyspace.value()).next();
}

void KeyUses::reserve(uint64_t keys) {
  const uint64_t wanted = std::bit_ceil(std::clamp(keys / Set().entries.size(), kUseSetsMin, kUseSetsMax));
  if (wanted <= sets_.size()) return;
  // An entry does not tell in which of the new sets it belongs, so all of them get it. The wrong copies grow old.
  std::vector<Set> grown;
  grown.reserve(wanted);
  while (!sets_.empty() && grown.size() < wanted) grown.insert(grown.end(), sets_.begin(), sets_.end());
  grown.resize(wanted);
  sets_ = std::move(grown);
}

KeyUses::Use KeyUses::use_of(const Entry& entry, WallMillis now) {
  const uint64_t idle_ms = uint64_t{time_unit_of(now) - entry.time} * kTimeUnitMs;
  const uint64_t frequency = entry.frequency;
  return {.idle_ms = idle_ms, .frequency = static_cast<uint8_t>(frequency - std::min(frequency, idle_ms / kDecayMs))};
}

void KeyUses::note(KeyHash key, WallMillis now, Rng& rng) {
  if (sets_.empty()) return;
  auto& entries = sets_[set_of(key)].entries;
  const uint32_t tag = tag_of(key), time = time_unit_of(now);
  auto* entry = std::ranges::find_if(entries, [tag](const Entry& each) { return each.tag == tag; });
  uint8_t frequency = 0;
  if (entry != entries.end()) {
    frequency = use_of(*entry, now).frequency;
  } else {
    const auto worthlessness = [&](const Entry& each) {
      if (each.tag == 0) return std::pair(1, UINT32_MAX);
      return std::pair(keeps_frequent_ ? -use_of(each, now).frequency : 0, time - each.time);
    };
    entry = std::ranges::max_element(entries, {}, worthlessness);
  }
  // The second use always counts, because it tells the most.
  if (frequency < 2 || (frequency < UINT8_MAX && rng.below((frequency - 1U) * kUsesPerStep) == 0)) ++frequency;
  *entry = {.time = time, .tag = tag & 0xFF'FFFF, .frequency = frequency};
}

std::optional<KeyUses::Use> KeyUses::find(KeyHash key, WallMillis now) const {
  if (sets_.empty()) return std::nullopt;
  for (const Entry& entry : sets_[set_of(key)].entries) {
    if (entry.tag == tag_of(key)) return use_of(entry, now);
  }
  return std::nullopt;
}

void KeyUses::forget(KeyHash key) {
  if (sets_.empty()) return;
  for (Entry& entry : sets_[set_of(key)].entries) {
    if (entry.tag == tag_of(key)) entry = {};
  }
}

}  // namespace flux::node
