#include "server/resp/keys/scan_cursor.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "api/limits.h"
#include "api/slot.h"
#include "base/glob.h"
#include "base/text.h"

namespace flux::server::resp {

std::optional<ScanCursor> ScanCursor::of(uint64_t number) {
  constexpr unsigned kSectionBits = 14;
  if (number >> (kScanOrderBits + kSectionBits) != 0) return std::nullopt;
  return ScanCursor{.section = static_cast<uint16_t>(number >> kScanOrderBits), .order = number & (kScanOrderEnd - 1)};
}

Result<ScanArguments> read_scan_arguments(Arguments arguments, api::KeyspaceRef keyspace) {
  const std::optional<int64_t> number = parse_integer(arguments[1]);
  const std::optional<ScanCursor> cursor =
      number && *number >= 0 ? ScanCursor::of(static_cast<uint64_t>(*number)) : std::nullopt;
  if (!cursor || (keyspace.kind != api::KeyspaceKind::kHash && cursor->section != 0))
    return invalid_argument("invalid cursor");
  ScanArguments scan{.cursor = *cursor};
  for (size_t i = 2; i < arguments.size(); i += 2) {
    if (i + 1 == arguments.size()) return invalid_argument("syntax error");
    const std::string_view value = arguments[i + 1];
    if (equals_ignoring_case(arguments[i], "match")) {
      if (value.size() > kPatternBytesMax) {
        return invalid_argument(fmt::format("the pattern is longer than {} bytes", kPatternBytesMax));
      }
      scan.pattern = value;
    } else if (equals_ignoring_case(arguments[i], "count")) {
      const std::optional<int64_t> count = parse_integer(value);
      if (!count) return invalid_argument("value is not an integer or out of range");
      if (*count < 1) return invalid_argument("syntax error");
      scan.count = static_cast<size_t>(std::min<int64_t>(*count, api::kScanKeysMax));
    } else if (equals_ignoring_case(arguments[i], "type")) {
      scan.type = lower(value);
    } else {
      return invalid_argument("syntax error");
    }
  }
  return scan;
}

// Nodes of different versions continue each other's scans, so this must never change.
uint64_t scan_order(std::string_view key) {
  uint64_t hash = fnv1a(key);
  hash = (hash ^ (hash >> 32)) * 0xD6E8FEB86659FD93ULL;  // spreads short keys over the upper bits
  return hash >> (64 - kScanOrderBits);
}

void ScanSection::add(std::string_view key) {
  ++seen_;
  const uint64_t order = scan_order(key);
  if (order < from_ || order >= end_) return;
  keys_.push_back({.order = order, .added = seen_, .text = std::string(key)});
  bytes_ += key.size();
  if (bytes_ > bytes_max_) cut(keys_.size() / 2);
}

void ScanSection::cut(size_t count) {
  const auto earlier = [](const Key& a, const Key& b) { return a.order < b.order; };
  if (count >= keys_.size()) return;
  const auto at = keys_.begin() + static_cast<ptrdiff_t>(count);
  std::nth_element(keys_.begin(), at, keys_.end(), earlier);
  // Keys of the same place stay together, or the cursor could not tell them apart.
  end_ = std::max(at->order, std::min_element(keys_.begin(), keys_.end(), earlier)->order + 1);
  std::erase_if(keys_, [&](const Key& key) { return key.order >= end_; });
  bytes_ = 0;
  for (const Key& key : keys_) bytes_ += key.text.size();
}

std::optional<uint64_t> ScanSection::take(size_t wanted, std::vector<std::string>& page) {
  cut(std::max({wanted, seen_ / kReadsMax, size_t{1}}));
  std::sort(keys_.begin(), keys_.end(), [](const Key& a, const Key& b) { return a.added < b.added; });
  for (Key& key : keys_) page.push_back(std::move(key.text));
  keys_.clear();
  return end_ == kScanOrderEnd ? std::nullopt : std::optional(end_);
}

std::string ScanPage::start() const {
  if (keyspace_.kind != api::KeyspaceKind::kHash) return {};
  return api::keyspace_prefix(keyspace_) + api::slot_start(asked_.cursor.section);
}

bool ScanPage::add(std::string_view key, bool is_visible) {
  if (keyspace_.kind == api::KeyspaceKind::kHash && !enter(api::slot_of(key).value())) return false;
  if (!section_) section_.emplace(asked_.cursor.order);
  if (is_visible) section_->add(key);
  return true;
}

bool ScanPage::reach(std::string_view encoded) {
  return keyspace_.kind != api::KeyspaceKind::kHash ||
         enter(api::slot_of_encoded(encoded.substr(api::keyspace_prefix(keyspace_).size())).value());
}

void ScanPage::end() {
  if (!section_ || leave()) asked_.cursor = {};
}

bool ScanPage::enter(uint16_t section) {
  if (section == asked_.cursor.section) return true;
  if (section_ && !leave()) return false;
  asked_.cursor = {.section = section, .order = 0};
  return found_.size() < asked_.count;
}

bool ScanPage::leave() {
  const std::optional<uint64_t> rest = section_->take(asked_.count - found_.size(), found_);
  section_.reset();
  asked_.cursor.order = rest.value_or(0);
  return !rest;
}

void ScanPage::write(Reply& reply, absl::FunctionRef<bool(const std::string& key)> is_of_type) const {
  std::vector<std::string_view> keys;
  for (const std::string& key : found_) {
    if ((!asked_.pattern || glob_match(*asked_.pattern, key)) && (!asked_.type || is_of_type(key))) keys.push_back(key);
  }
  reply.array(2);
  reply.bulk(std::to_string(asked_.cursor.number()));
  reply.array(keys.size());
  for (const std::string_view key : keys) reply.bulk(key);
}

}  // namespace flux::server::resp
