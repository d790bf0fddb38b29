#include "node/control/shard_load.h"

#include <algorithm>

#include "api/slot.h"
#include "ctrl/fields.h"
#include "kv/collection_format.h"

namespace flux::node {
namespace {

// The slots [first, end) of a shard in a hash keyspace, and the prefix of its encoded keys.
struct SlotRange {
  std::string prefix;
  uint16_t first;
  uint16_t end;
};

SlotRange slots_of(const kv::ShardInfo& shard, api::KeyspaceRef keyspace) {
  const std::string prefix = api::keyspace_prefix(keyspace);
  const bool last = shard.end.empty() || !shard.end.starts_with(prefix);
  return {
      .prefix = prefix,
      .first = api::slot_of_encoded(std::string_view(shard.start).substr(prefix.size())).value(),
      .end = last ? api::kSlotCount : api::slot_of_encoded(std::string_view(shard.end).substr(prefix.size())).value()};
}

// Returns the start of `slot`, or of the shard's second slot if that comes later, so that a split leaves slots on both
// sides. Empty if there is no such place.
std::string cut_at(const SlotRange& slots, uint16_t slot) {
  const auto cut = std::max<uint16_t>(slot, static_cast<uint16_t>(slots.first + 1));
  return cut < slots.end ? api::slot_start(cut) : std::string();
}

// Returns the first slot for which the slots before it have half of the shard's data.
std::string middle_slot(const Replica& replica, const kv::ShardInfo& shard, const SlotRange& slots, uint64_t bytes) {
  uint16_t low = slots.first, high = slots.end;
  while (low < high) {
    const auto middle = static_cast<uint16_t>(low + (high - low) / 2);
    const std::string end = slots.prefix + api::slot_start(middle);
    const bool half = kv::stored_bytes(replica.engine(), shard.start, end) >= bytes / 2;
    half ? high = middle : low = static_cast<uint16_t>(middle + 1);
  }
  return cut_at(slots, low);
}

// Returns the string in the middle between two. Each byte is a digit of a fraction.
std::string halfway(std::string_view low, std::string_view high) {
  const auto digit = [](std::string_view text, size_t at) {
    return at < text.size() ? unsigned{static_cast<unsigned char>(text[at])} : 0U;
  };
  std::string sum(std::max(low.size(), high.size()) + 1, '\0');
  unsigned carry = 0;
  for (size_t at = sum.size(); at-- > 0;) {
    carry += digit(low, at) + digit(high, at);
    sum[at] = static_cast<char>(carry & 0xFF);
    carry >>= 8;
  }
  for (char& each : sum) {  // divides by two; `carry` is the remainder of the last digit
    const unsigned whole = carry << 8 | static_cast<unsigned char>(each);
    each = static_cast<char>(whole / 2);
    carry = whole % 2;
  }
  sum.erase(sum.find_last_not_of('\0') + 1);
  return sum;
}

// Returns a key before which there is about half of the shard's data; empty if none was found. Each step halves the
// range. So if all keys have a common prefix, eight steps find its next byte.
std::string middle_place(const Replica& replica, const kv::ShardInfo& shard, uint64_t bytes) {
  constexpr int kStepsMax = 8 * 64;
  std::string low = shard.start, high = shard.end;
  for (int step = 0; step < kStepsMax; ++step) {
    std::string middle = halfway(low, high);
    if (middle <= low || middle >= high) return {};
    const uint64_t before = kv::stored_bytes(replica.engine(), shard.start, middle);
    if (before >= bytes / 8 * 3 && before <= bytes / 8 * 5) return middle;
    (before < bytes / 2 ? low : high) = std::move(middle);
  }
  return {};
}

std::string middle_by_load(const Replica& replica, const kv::ShardInfo& shard, api::KeyspaceRef keyspace) {
  const std::string key = replica.state_machine().busy_middle(shard.shard);
  if (key.empty() || key <= shard.start) return {};
  const std::string_view place = std::string_view(key).substr(api::keyspace_prefix(keyspace).size());
  if (keyspace.kind == api::KeyspaceKind::kRange) return std::string(place);
  return cut_at(slots_of(shard, keyspace), api::slot_of_encoded(place).value());
}

std::string middle_by_size(const Replica& replica, const kv::ShardInfo& shard, api::KeyspaceRef keyspace,
                           uint64_t bytes) {
  if (keyspace.kind == api::KeyspaceKind::kHash) return middle_slot(replica, shard, slots_of(shard, keyspace), bytes);
  const std::string place = middle_place(replica, shard, bytes);
  return place.empty() ? place : place.substr(api::keyspace_prefix(keyspace).size());
}

}  // namespace

std::string encode_load_report(const LoadReport& report) { return ctrl::to_bytes(report); }

Result<LoadReport> decode_load_report(std::string_view body) {
  FLUX_TRY(LoadReport report, ctrl::from_bytes<LoadReport>(body, "report of a group's load"));
  if (report.shards.size() > kLoadReportShardsMax) return Status(ErrorCode::kTooLarge, "a report of too many shards");
  return report;
}

ctrl::ShardReport measure(const Replica& replica, const kv::ShardInfo& shard, const SplitLimits& limits) {
  const api::KeyspaceRef keyspace = api::keyspace_at(shard.start).value_or(api::KeyspaceRef());
  ctrl::ShardReport report{
      .bytes = kv::stored_bytes(replica.engine(), shard.start, shard.end),
      .operations_per_second = replica.shard_rates().operations_per_second(shard.shard),
      .middle = {},
  };
  // If one key has most of the load, no split halves the load. A split may still halve the size.
  if (report.operations_per_second >= limits.operations) report.middle = middle_by_load(replica, shard, keyspace);
  if (report.bytes >= limits.bytes && report.middle.empty()) {
    report.middle = middle_by_size(replica, shard, keyspace, report.bytes);
  }
  return report;
}

}  // namespace flux::node
