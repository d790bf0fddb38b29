#include "node/replica/victim_search.h"

#include <algorithm>
#include <utility>

#include "base/planted.h"

namespace flux::node {
namespace {

// One of so many keys is evicted. More would come closer to the exact policy, and cost more time.
constexpr uint64_t kSeenPerVictim = 8;
// A stretch has at least so many keys, so that there is a choice even if little is needed.
constexpr size_t kStretchKeysMin = 64;
constexpr size_t kStretchKeyBytesMax = 8_MiB;
// The entries of the engine that a probe looks at.
constexpr size_t kProbeStepsMax = 2'000;
constexpr size_t kScoresKept = 255;

// Leaves room for the frequency in a score.
constexpr uint64_t kIdleMaxMs = (uint64_t{1} << 48) - 1;

// Rather too much than too little: the rest of a debt is paid a moment later, but evicted keys do not come back.
uint64_t data_bytes_of(std::string_view encoded_key, const kv::Record& record) {
  constexpr uint64_t kEntryBytes = 40;
  uint64_t bytes = encoded_key.size() + record.value.size() + kEntryBytes;
  if (record.due()) bytes += encoded_key.size() + kEntryBytes;
  if (record.is_spread) {
    // Each field of a hash is an entry with the name of the key. Other types have pages.
    const Result<types::CollectionHead> head = types::read_head(record);
    const bool is_hash = record.type == api::ValueType::kHash;
    // The count of a string is its length, with the zeros that are not stored.
    if (head.ok()) bytes += record.is_string() ? head->bytes : std::max(head->bytes, head->count);
    if (head.ok() && is_hash) bytes += head->count * (encoded_key.size() + kEntryBytes);
  }
  return bytes + bytes / 4;
}

}  // namespace

Status VictimSearch::walk(std::string& place, size_t& steps, Visit visit) {
  engine::Engine& engine = state_machine_.engine();
  const api::KeyRange range = api::keyspace_range(keyspace_);
  if (is_planted("nothing_is_evicted")) return {};
  const bool by_deadline = api::is_volatile(policy_);
  const auto entries = by_deadline ? engine.iterate(engine::Family::kExpiry, place, {})
                                   : engine.iterate(engine::Family::kData, std::max(place, range.start), range.end);
  engine::PinnedValue stored;
  for (; entries->valid() && steps > 0; entries->next(), --steps) {
    std::string_view key = entries->key();
    if (by_deadline) {
      FLUX_TRY(const kv::ExpiryEntry due, kv::read_expiry_key(key));
      key = due.encoded_key;
      if (!engine::is_within(key, range.start, range.end)) continue;
      FLUX_TRY(const bool exists, engine.get(engine::Family::kData, key, stored));
      if (!exists) continue;
    }
    if (!state_machine_.serves(key) || state_machine_.locks().holder_of(key) != nullptr) continue;
    FLUX_TRY(const kv::Record record, kv::read_record(by_deadline ? stored.view() : entries->value()));
    if (by_deadline && !record.deadline) continue;  // only some fields of a hash have one
    if (!visit(key, record)) break;
  }
  place = entries->valid() ? entries->key() : std::string_view();
  return entries->status();
}

Result<bool> VictimSearch::has_volatile_keys() {
  size_t steps = kProbeStepsMax;
  // The probe stays at the key that it finds, so the next call finds it at once.
  FLUX_RETURN_IF_ERROR(walk(probe_, steps, [this](std::string_view, const kv::Record&) {
    has_volatile_keys_ = has_probe_found_ = true;
    return false;
  }));
  if (probe_.empty()) has_volatile_keys_ = std::exchange(has_probe_found_, false);
  return has_volatile_keys_ || probe_.empty() ? Result<bool>(has_volatile_keys_) : begins_with_volatile_keys();
}

Result<bool> VictimSearch::begins_with_volatile_keys() {
  const api::KeyRange range = api::keyspace_range(keyspace_);
  const auto entries = state_machine_.engine().iterate(engine::Family::kData, range.start, range.end);
  for (size_t steps = kProbeStepsMax; entries->valid() && steps > 0; entries->next(), --steps) {
    FLUX_TRY(const kv::Record record, kv::read_record(entries->value()));
    if (record.deadline && state_machine_.serves(entries->key())) return true;
  }
  FLUX_RETURN_IF_ERROR(entries->status());
  return false;
}

VictimSearch::Score VictimSearch::score_of(std::string_view encoded_key, const kv::Record& record, WallMillis now) {
  if (policy_ == api::EvictionPolicy::kVolatileTtl) return UINT64_MAX - record.deadline.value_or(types::kNever).value();
  if (!api::is_lru(policy_) && !api::is_lfu(policy_)) return rng_.next();
  const KeyUses::Use use = uses_.find(hash_of_key(keyspace_.id, api::decoded_key(encoded_key)), now)
                               .value_or(KeyUses::Use{.idle_ms = kIdleMaxMs});
  const uint64_t unwritten_ms = now.value() - std::min(now, wall_of(record.version)).value();
  const uint64_t idle_ms = std::min({use.idle_ms, unwritten_ms, kIdleMaxMs});
  return api::is_lru(policy_) ? idle_ms : (uint64_t{UINT8_MAX} - use.frequency) * (kIdleMaxMs + 1) + idle_ms;
}

void VictimSearch::remember(Score score, uint64_t keys) {
  if (scores_.size() < kScoresKept) return scores_.push_back(score);
  const uint64_t place = rng_.below(std::max<uint64_t>(keys, kScoresKept));
  if (place < kScoresKept) scores_[place] = score;
}

VictimSearch::Score VictimSearch::usual_score() const {
  if (scores_.empty()) return 0;
  std::vector<Score> scores = scores_;
  const auto middle = scores.begin() + std::ssize(scores) / 2;
  std::ranges::nth_element(scores, middle);
  return *middle;
}

Status VictimSearch::find(uint64_t bytes, uint64_t keys, size_t steps, WallMillis now, Victims& victims) {
  struct Seen {
    Score score;
    size_t key_begin;  // in `names`
    size_t key_size;
    Version version;
    uint64_t bytes;
  };
  std::vector<Seen> stretch;
  std::string names;
  const auto key_of = [&](const Seen& seen) { return std::string_view(names).substr(seen.key_begin, seen.key_size); };
  // The index of deadlines begins with the keys that volatile-ttl wants, so that policy needs no choice.
  const bool is_sorted = policy_ == api::EvictionPolicy::kVolatileTtl;
  const uint64_t seen_per_victim = is_sorted ? 1 : kSeenPerVictim;
  uint64_t seen_bytes = 0;
  const auto has_enough = [&] {
    const bool has_choice = seen_bytes / seen_per_victim >= bytes && stretch.size() >= kStretchKeysMin;
    return has_choice || names.size() >= kStretchKeyBytesMax;
  };
  const auto see = [&](std::string_view key, const kv::Record& record) {
    if (has_enough() || (!stretch.empty() && key == key_of(stretch.front()))) return false;
    stretch.push_back(
        {score_of(key, record, now), names.size(), key.size(), record.version, data_bytes_of(key, record)});
    seen_bytes += stretch.back().bytes;
    names.append(key);
    remember(stretch.back().score, keys);
    return true;
  };
  const bool begins_round = hand_.empty();
  FLUX_RETURN_IF_ERROR(walk(hand_, steps, see));
  if (hand_.empty()) ++ends_without_key_;
  if (hand_.empty() && !begins_round) FLUX_RETURN_IF_ERROR(walk(hand_, steps, see));
  if (!stretch.empty()) ends_without_key_ = 0;
  victims.may_find_more = victims.may_find_more || (steps == 0 && stretch.empty() && ends_without_key_ < 2);
  if (is_sorted && !stretch.empty()) hand_.clear();

  // Neighbours may be alike, as in a busy part of a range keyspace. So a stretch does not lose keys that are better
  // than most others. If all keys have become better, the sample follows within a round.
  const Score score_min = api::is_lru(policy_) || api::is_lfu(policy_) ? usual_score() : 0;
  // A search that has run out of steps takes no greater part of its stretch than others.
  const uint64_t until = victims.bytes + (steps == 0 ? std::min(bytes, seen_bytes / seen_per_victim + 1) : bytes);
  std::ranges::make_heap(stretch, {}, &Seen::score);
  while (!stretch.empty() && stretch.front().score >= score_min && victims.bytes < until && !victims.is_full()) {
    const Seen& worst = stretch.front();
    victims.command.victims.push_back({.encoded_key = std::string(key_of(worst)), .version = worst.version});
    victims.bytes += worst.bytes;
    victims.key_bytes += worst.key_size;
    std::ranges::pop_heap(stretch, {}, &Seen::score);
    stretch.pop_back();
  }
  return {};
}

}  // namespace flux::node
