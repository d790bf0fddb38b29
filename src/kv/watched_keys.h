// Notes which of some keys have changed, for the clients that wait for them. It is no part of the replicated state.
#pragma once

#include <functional>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "kv/change_sink.h"

namespace flux::kv {

// All keys are encoded.
class WatchedKeys final : public ChangeSink {
 public:
  using Keys = std::set<std::string, std::less<>>;

  void watch(std::string_view key) { watched_.emplace(key), set_listens(true); }
  void unwatch(const std::string& key) { watched_.erase(key), set_listens(!watched_.empty()); }
  // Makes a key, or all that are watched, count as changed.
  void touch(std::string_view key) { changed_.emplace(key); }
  void touch_all() { changed_ = watched_; }
  bool has_changed() const { return !changed_.empty(); }
  Keys take_changed() { return std::exchange(changed_, {}); }

  bool wants_edits() const override { return false; }
  void on_change(Draft&, const Change& change) override {
    // A consumer's own steps give nothing to others. Each of them would make all groups of its stream look again.
    if (change.event.starts_with(api::kSilentEvent)) return;
    if (watched_.contains(change.encoded_key)) touch(change.encoded_key);
  }
  void on_clear(Draft&, std::string_view, std::string_view, Version) override { touch_all(); }

 private:
  Keys watched_;
  Keys changed_;
};

}  // namespace flux::kv
