#include "client/feed_join.h"

#include <algorithm>
#include <list>
#include <map>
#include <optional>
#include <utility>

namespace flux::client {
namespace {

// Joins the changes of one request.
class RequestJoiner {
 public:
  explicit RequestJoiner(std::deque<std::string>& texts) : texts_(texts) {}

  void add(const api::Change& change) {
    ++count_;
    if (change.kind == api::ChangeKind::kClear) clear(change);
    if (change.kind == api::ChangeKind::kClear || change.kind == api::ChangeKind::kTake) {
      slots_.emplace_back(change);
    } else if (const auto known = keys_.find(change.key); known != keys_.end()) {
      join(known->second, change);
    } else if (auto cleared = cleared_.extract(change.key)) {
      // The key begins anew, so its change must follow the kClear.
      Key& key = keys_.insert(std::move(cleared)).position->second;
      slots_[std::exchange(key.slot, slots_.size())].reset();
      slots_.emplace_back(change);
      add_step(key, change, count_);
    } else {
      keys_.emplace(change.key, Key{.slot = slots_.size(), .first = count_});
      slots_.emplace_back(change);
    }
  }

  // Writes the joined changes to `out`, and returns their end. They are never more than were added.
  std::vector<api::Change>::iterator finish(std::vector<api::Change>::iterator out) const {
    for (const std::optional<api::Change>& slot : slots_) {
      if (slot) *out++ = *slot;
    }
    return out;
  }

 private:
  struct Key {
    size_t slot = 0;
    uint64_t first = 0;            // the number of the key's first change
    std::string* steps = nullptr;  // null: the key has one change so far
    std::string* edits = nullptr;  // null: no edits were joined since the key last was no hash
  };

  void add_step(Key& key, const api::Change& change, uint64_t number) {
    if (key.steps == nullptr) key.steps = &texts_.emplace_back();
    append_fields(*key.steps, api::Change{.kind = change.kind,
                                          .cause = change.cause,
                                          .version = Version(number),
                                          .previous = change.previous,
                                          .deadline = change.deadline,
                                          .event = change.event});
    slots_[key.slot]->steps = *key.steps;
  }

  void join(Key& key, const api::Change& change) {
    api::Change& joined = *slots_[key.slot];
    const api::Change before = joined;
    if (key.steps == nullptr) add_step(key, before, key.first);
    joined = change;
    joined.previous = before.previous;
    joined.old_value = before.old_value;
    add_step(key, change, count_);
    if (change.type == api::ValueType::kString) {
      key.edits = nullptr;
      return;
    }
    if (key.edits == nullptr) key.edits = &texts_.emplace_back(before.edits);
    joined.edits = key.edits->append(change.edits);
  }

  void clear(const api::Change& range) {
    auto next = keys_.lower_bound(range.key);
    while (next != keys_.end() && (range.value.empty() || next->first < range.value)) {
      Key& key = cleared_.insert(keys_.extract(next++)).position->second;
      api::Change& joined = *slots_[key.slot];
      key.edits = nullptr;
      if (key.steps == nullptr) add_step(key, joined, key.first);
      if (joined.kind != api::ChangeKind::kSet) continue;
      joined = {.kind = api::ChangeKind::kDelete,
                .cause = range.cause,
                .version = joined.version,
                .previous = joined.previous,
                .key = joined.key,
                .old_value = joined.old_value,
                .steps = joined.steps};
    }
  }

  std::deque<std::string>& texts_;
  uint64_t count_ = 0;                             // of the changes that were added
  std::vector<std::optional<api::Change>> slots_;  // nullopt: the change has moved to a later slot
  std::map<std::string_view, Key> keys_;
  std::map<std::string_view, Key> cleared_;  // the keys that a kClear has deleted since their last change
};

}  // namespace

void set_expiries_apart(std::vector<api::Change>& changes, Version after) {
  bool has_changed = false;
  for (size_t i = 0; i + 1 < changes.size(); ++i) {
    api::Change& change = changes[i];
    const api::Change& next = changes[i + 1];
    if (change.kind != api::ChangeKind::kExpire || next.version != change.version || next.key != change.key) continue;
    const Version before(change.version.value() - 1);
    if (before <= std::max(after, change.previous)) continue;
    change.version = before;
    has_changed = true;
  }
  if (!has_changed) return;
  // The changes of a version must keep their order, and Clang refuses the stable_sort of libstdc++ 12.
  std::list<api::Change> sorted(changes.begin(), changes.end());
  sorted.sort([](const api::Change& a, const api::Change& b) { return a.version < b.version; });
  changes.assign(sorted.begin(), sorted.end());
}

void join_repeated(std::vector<api::Change>& changes, std::deque<std::string>& texts) {
  auto kept = changes.begin();
  for (auto next = changes.begin(); next != changes.end();) {
    const Version version = next->version;
    const auto end =
        std::find_if(next, changes.end(), [&](const api::Change& each) { return each.version != version; });
    if (end - next == 1) {  // as in most requests
      *kept++ = *next++;
      continue;
    }
    RequestJoiner joiner(texts);
    for (; next != end; ++next) joiner.add(*next);
    kept = joiner.finish(kept);
  }
  changes.erase(kept, changes.end());
}

}  // namespace flux::client
