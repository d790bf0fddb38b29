#include "server/resp/operators/controls.h"

#include <algorithm>

namespace flux::server::resp {

Micros ClientPause::time_left(bool writes, MonoTime now) {
  const std::lock_guard lock(mutex_);
  if (now >= writes_until_) is_on_ = false;
  return (writes ? writes_until_ : others_until_) - now;
}

void ClientPause::extend(bool only_writes, MonoTime until) {
  const std::lock_guard lock(mutex_);
  writes_until_ = std::max(writes_until_, until);
  if (!only_writes) others_until_ = std::max(others_until_, until);
  is_on_ = true;
}

void ClientPause::end() {
  const std::lock_guard lock(mutex_);
  writes_until_ = others_until_ = {};
  is_on_ = false;
}

void ErrorCounts::add(std::string_view error) {
  constexpr size_t kWordsMax = 128;
  constexpr size_t kWordBytesMax = 32;
  const size_t end = error.substr(0, kWordBytesMax).find_first_not_of("ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_");
  const bool has_word = end != 0 && end != std::string_view::npos && error[end] == ' ';
  const std::string word(has_word ? error.substr(0, end) : "ERR");
  const std::lock_guard lock(mutex_);
  ++counts_[counts_.size() < kWordsMax || counts_.contains(word) ? word : "ERR"];
}

ErrorCounts::Counts ErrorCounts::counts() const {
  const std::lock_guard lock(mutex_);
  return counts_;
}

void ErrorCounts::clear() {
  const std::lock_guard lock(mutex_);
  counts_.clear();
}

}  // namespace flux::server::resp
