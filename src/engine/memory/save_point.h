// The state of a memory engine at one moment, for a single pass that saves it while the engine is written.
//
// A Snapshot shares all leaves with the engine, so a write copies a whole leaf, and few writes double the memory. A
// save point shares one leaf at a time. Of a key that the pass has yet to reach it keeps the old value, until the pass
// gets there.
//
// The engine's thread calls the first four functions, and one other thread reads.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>

#include <array>
#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "engine/engine.h"
#include "engine/memory/table.h"

namespace flux::engine {

class SavePoint {
 public:
  // `tables` are by family, and must stay until freeze(). `of_tables` counts their memory, `kept` that of old values.
  SavePoint(const std::vector<Table>& tables, std::shared_ptr<MemoryMeter> of_tables,
            std::shared_ptr<MemoryMeter> kept);
  SavePoint(const SavePoint&) = delete;
  SavePoint& operator=(const SavePoint&) = delete;

  // Hold it from a call of the next three functions until the tables are changed.
  std::unique_lock<std::mutex> lock() { return std::unique_lock(mutex_); }
  void keep(Family family, std::string_view key);
  // The save point keeps the old values of a short range, and the leaves of a long one.
  void keep_range(Family family, std::string_view low, std::string_view high);
  // From now on the save point shares all leaves, like a Snapshot, and needs the tables no more.
  void freeze();

  // The pass over the state. It has ended when the source is destroyed.
  static std::unique_ptr<SnapshotSource> source_of(std::shared_ptr<SavePoint> point);
  bool has_ended() const { return has_ended_; }

 private:
  class Source;
  class Pass;
  using OldValue = std::optional<std::string>;  // nullopt: the key did not exist
  // The keys of [low, high): those of the leaf, unless they have an old value.
  struct Stretch {
    std::string low;
    std::string high;  // empty: no bound
    Cow<Leaf> leaf;    // may be null
  };
  using OldValues = std::vector<std::pair<std::string, OldValue>>;
  struct OfFamily {
    std::optional<std::string> unread_from = std::string();  // nullopt: the pass has got all keys
    absl::btree_map<std::string, OldValue, std::less<>> old_values;
    absl::btree_map<std::string, Stretch, std::less<>> erased;  // long ranges by `low`; none overlap
    Cow<Root> frozen;
    const Stretch* erased_at(std::string_view key) const;
    bool watches(std::string_view key) const {
      return !frozen && unread_from && key >= *unread_from && erased_at(key) == nullptr;
    }
  };

  // The stretch that the pass is saving. Its old values stay in memory until the pass takes the next one.
  struct InHand {
    std::optional<Family> family;
    std::string low;
    absl::btree_set<std::string, std::less<>> changed_keys;
    size_t kept_bytes = 0;
  };

  static size_t bytes_of(const std::string& key, const OldValue& value);
  const Root& root_of(Family family) const;
  Stretch stretch_from(Family family, std::string low) const;
  bool is_in_hand(Family family, std::string_view key) const;
  void count_in_hand(Family family, std::string_view key);
  void keep_leaves(Family family, std::string low, std::string_view high);
  // Returns false at the end of the family.
  bool take_next(Family family, Stretch& stretch, OldValues& old_values);
  void drop_all();

  const std::vector<Table>& tables_;
  const std::shared_ptr<MemoryMeter> of_tables_;  // outlives the leaves
  const std::shared_ptr<MemoryMeter> kept_;
  std::atomic<bool> has_ended_ = false;
  std::mutex mutex_;  // guards the members below, and the tables against changes
  std::array<OfFamily, kFamilyCount> families_;
  InHand in_hand_;
};

}  // namespace flux::engine
