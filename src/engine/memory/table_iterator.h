// Iterates over a root's keys in order. The writing thread follows the order that a large leaf keeps. Otherwise the
// records of a leaf become a heap, and are taken from it one by one, so that a short iteration need not sort them all.
#pragma once

#include <string>
#include <vector>

#include "engine/memory/table.h"

namespace flux::engine {

// Not thread-safe. The root must not change or be destroyed during use.
class TableWalk {
 public:
  enum class Thread : uint8_t { kAny, kWriter };
  explicit TableWalk(const Root& root, Thread thread = Thread::kAny) : root_(&root), thread_(thread) {}

  // Moves to the first key at or after `key`.
  void seek(std::string_view key);
  bool valid() const { return !heap_.empty() || !ordered_.empty(); }
  void next();
  const Leaf::Record& record() const { return record_; }

 private:
  void load(std::string_view from);
  void load_next_leaf();
  // Finds record_, in the next leaf if this one has none left.
  void settle();

  const Root* root_;
  Thread thread_;
  uint32_t bucket_ = 0;
  size_t leaf_ = 0;
  std::vector<Leaf::Record> heap_;  // smallest key first; points into the leaf
  const Leaf* ordered_leaf_ = nullptr;
  std::span<const uint16_t> ordered_;  // instead of heap_: the rest of that leaf's order
  Leaf::Record record_;
};

}  // namespace flux::engine
