#include "server/resp/pipeline/request_order.h"
#include "types/table.h"

#include <algorithm>
#include <functional>

namespace flux::server::resp {
namespace {

// A few bytes ask for thousands of keys, so a pipeline of such requests runs in parts.
constexpr size_t kWalksMax = 16;

// A read in the log costs more than another one, so many of them do not spare a write its wait.
constexpr size_t kFewReads = 4;

uint64_t bit_of(uint64_t key) { return uint64_t{1} << (key >> 58); }

}  // namespace

Touch touch_of(const Command& command, Arguments arguments, KeyspaceId keyspace) {
  Touch touch{.effect = command.effect, .walks = command.effect == Effect::kRead && command.first_key == 0};
  // A call that only reads is sent as a read, although its command may write. It then waits for all earlier writes.
  const bool may_only_read = command.row != nullptr && command.row->reach != nullptr && command.takes(arguments);
  if (may_only_read && !types::parse(*command.row, arguments, {}, 0).writes()) return {.effect = Effect::kRead};
  // MOVE also writes the key in another database.
  if (command.first_key == 0 || command.has_movable_keys || command.may_need_preparing() ||
      (touch.effect != Effect::kReadValue && touch.effect != Effect::kWrite))
    return touch;
  const auto size = static_cast<int>(arguments.size());
  const int last = command.last_key < 0 ? size + command.last_key : command.last_key;
  const bool single = command.first_key < size && last < command.first_key + command.key_step;
  if (single) {
    const std::string_view key = arguments[static_cast<size_t>(command.first_key)];
    touch.key = (std::hash<std::string_view>()(key) + keyspace.value() * 0x9E3779B97F4A7C15) | 1;
  }
  return touch;
}

// Two requests for the same key may both be in the log only if the earlier one is a write: a read that the log
// refuses runs again later, and must not see a later write.
RequestOrder::Way RequestOrder::way_of(const Touch& touch, bool more_follow) const {
  switch (touch.effect) {
    case Effect::kNone:
      return Way::kDirect;
    case Effect::kRead:
      return writes_ == 0 && reads_in_log_ == 0 && !(touch.walks && walks_ >= kWalksMax) ? Way::kDirect : Way::kWait;
    case Effect::kReadValue:
      // Reads in the log and outside it could overtake each other.
      if (writes_ == 0 && reads_in_log_ == 0) {
        return writes_follow_reads_ && reads_ == 0 && more_follow && touch.key != 0 ? Way::kInLog : Way::kDirect;
      }
      if (writes_ == 0 && !writes_follow_reads_) return Way::kWait;  // after that, reads need the log no longer
      return touch.key != 0 && wide_writes_ == 0 ? Way::kInLog : Way::kWait;
    case Effect::kWrite: {
      if (reads_ != 0 || (touch.reads_afterwards && writes_ + reads_in_log_ != 0)) return Way::kWait;
      if (reads_in_log_ == 0) return Way::kDirect;
      const auto use = keys_in_log_.find(touch.key);
      const bool read_before = touch.key == 0 || (use != keys_in_log_.end() && use->second.reads != 0);
      return read_before ? Way::kWait : Way::kDirect;
    }
  }
  return Way::kWait;
}

RequestOrder::Way RequestOrder::way_over_groups(const Touch& touch, bool more_follow) const {
  if (!is_read(touch.effect)) return way_of(touch, more_follow);
  const bool is_alone = reads_ == 0 && writes_ == 0 && reads_in_log_ == 0;
  const bool fits_log = touch.effect == Effect::kReadValue && touch.key != 0 && reads_ == 0 && wide_writes_ == 0;
  if (fits_log && (more_follow || !is_alone)) return Way::kInLog;
  return is_alone ? Way::kDirect : Way::kWait;
}

void RequestOrder::held_back(const Touch& touch) {
  if (touch.effect != Effect::kWrite) return;
  // A write waits for the reads of its key, wherever they run.
  const bool same_key = touch.key == 0 || reads_ == 0 || (read_keys_ & bit_of(touch.key)) != 0;
  may_spare_wait_ = !same_key && reads_ <= kFewReads;
  if (!may_spare_wait_) writes_follow_reads_ = false;
}

void RequestOrder::begin(const Touch& touch, bool in_log) {
  if (touch.walks) ++walks_;
  if (is_read(touch.effect)) {
    ++(in_log ? reads_in_log_ : reads_);
    if (in_log) ++keys_in_log_[touch.key].reads;
    if (!in_log) read_keys_ |= touch.key == 0 ? ~uint64_t{0} : bit_of(touch.key);
    if (in_log && writes_ == 0 && reads_in_log_ > kFewReads) writes_follow_reads_ = false;
  } else if (touch.effect == Effect::kWrite) {
    ++writes_;
    had_write_ = true;
    if (touch.key == 0) {
      ++wide_writes_;
    } else {
      ++keys_in_log_[touch.key].writes;
    }
  }
}

void RequestOrder::end(const Touch& touch, bool in_log) {
  const bool writes = touch.effect == Effect::kWrite;
  if (touch.walks) --walks_;
  if (is_read(touch.effect)) --(in_log ? reads_in_log_ : reads_);
  if (reads_ == 0) read_keys_ = 0;
  if (writes) --writes_;
  if (writes && touch.key == 0) --wide_writes_;
  if (touch.key == 0 || !(writes || in_log)) return;
  const auto use = keys_in_log_.find(touch.key);
  --(in_log ? use->second.reads : use->second.writes);
  if (use->second.reads == 0 && use->second.writes == 0) keys_in_log_.erase(use);
}

void RequestOrder::written(const Touch& write, Version version) {
  Version& newest = keys_in_log_.at(write.key).newest_version;
  newest = std::max(newest, version);
}

}  // namespace flux::server::resp
