// A sequence of elements as a counted B+ tree of pages (docs/design/0030-types.md). Finding a position, or the position
// of a key, reads one page of each level.
//
//   item of an inner page  the child's number (6) | the count of its elements (6) | separator
//
// A separator is not above the elements of its child, and above all earlier ones. One that is cut decides only between
// keys that do not begin with it.
//
// The count of a page's `loose` child may be out of date, and so may its `total`, by the same amount. The parent knows
// the true total. So changes that keep taking the same way, as those of a queue do, write only the root and a leaf.
#pragma once

#include <absl/container/inlined_vector.h>

#include <string>
#include <string_view>

#include "types/pages.h"

namespace flux::types {

enum class Direction : uint8_t { kForward = 1, kBackward = 2 };
constexpr Direction last_of(Direction) { return Direction::kBackward; }

// The positions [first, first + count).
struct Span {
  uint64_t first = 0;
  uint64_t count = 0;
  static Span between(uint64_t first, uint64_t end) { return {first, end > first ? end - first : 0}; }
  // Both indexes are included, and negative ones count from the end.
  static Span of_indexes(int64_t first, int64_t last, uint64_t size);
  // The largest count that of_indexes() gives for any size; UINT64_MAX if there is none.
  static uint64_t count_max(int64_t first, int64_t last);
  // Without the first `skipped` positions in a direction, and with at most `most`.
  Span limit(Direction direction, uint64_t skipped, uint64_t most) const;
};

class Tree {
 public:
  struct Shape {
    uint64_t root = Pages::kRoot;
    Cutting cutting = {};
    bool is_sorted = true;  // by the bytes of the elements, which all differ
  };
  Tree(Pages& pages, Shape shape) : pages_(pages), shape_(shape) {}

  uint64_t size() const { return total_of(pages_.read(shape_.root)); }
  // The element at a position; empty if there is none.
  std::string at(uint64_t position) const;
  // Erases the elements of a span within the tree.
  void erase(Span span);

  // REQUIRES: position <= size(). In a sorted tree, the element must come after all others.
  void insert(uint64_t position, std::string_view element);

  // Only if it is sorted:
  // The number of elements below a key.
  uint64_t rank(std::string_view key) const;
  // The elements that begin with a prefix.
  Span span_of(std::string_view prefix) const;
  // The first element that begins with a prefix.
  std::optional<std::string> find(std::string_view prefix) const;
  // Returns the new item, which is valid as long as `element`, and until the next call. `place` is for its trailer.
  Item add(std::string_view element, uint32_t place = 0);
  // REQUIRES: the tree has the element.
  void remove(std::string_view element);
  // REQUIRES: the tree has `old`, and `element` takes the same place among all elements that the tree may ever have.
  void replace(std::string_view old, std::string_view element);

  // The elements of a span, for a range-based for. Each is valid until the next. The tree must not change meanwhile.
  class Walk {
   public:
    Walk(const Tree& tree, Span span, Direction direction);
    Walk(const Walk&) = delete;
    struct End {};
    struct Iterator {
      Walk& walk;
      std::string_view operator*() const { return walk.tree_.pages_.element_of(walk.item(), walk.element_); }
      void operator++() { walk.step(); }
      bool operator!=(End) const { return !walk.is_done(); }
    };
    Iterator begin() { return {*this}; }
    End end() { return {}; }

    // For callers who need no whole elements.
    bool is_done() const { return left_ == 0 || !tree_.pages_.context().ok(); }
    Item item() const { return leaf_->item(place_); }
    void step();

   private:
    void find_leaf();

    const Tree& tree_;
    const bool is_forward_;
    const bool is_long_;
    uint64_t position_;
    uint64_t left_;
    const Page* leaf_ = nullptr;
    size_t place_ = 0;
    Page scratch_;
    std::string element_;
  };
  Walk walk(Span span, Direction direction = Direction::kForward) const { return {*this, span, direction}; }

 private:
  struct Step {
    uint64_t number;
    const Page* page;
    uint64_t total;  // the elements under the page
    size_t place;    // of the child, or of the element
  };
  // From the root to a leaf. Empty after a failure.
  using Path = absl::InlinedVector<Step, 6>;
  // The end of the whole tree at which a change has happened.
  enum class Edge : uint8_t { kNone, kFront, kBack };

  static uint64_t total_of(const Page& tight) { return tight.level() == 0 ? tight.size() : tight.total(); }
  Path root_path() const;
  bool descend(Path& path, Page* scratch) const;
  Path path_to(uint64_t position, Page* scratch = nullptr) const;
  Path path_to(std::string_view key) const;
  bool is_at_or_after(const Page& inner, size_t place, std::string_view key) const;
  static Edge edge_of(const Path& path, size_t count);

  void insert_at(Path& path, Item item);
  void split_full(const Path& path, Edge edge);
  void erase_at(Path& path, size_t count);
  void count_change(Path& path, uint64_t by);
  Page& tighten(const Step& step);
  void split(const Step& parent, const Step& child, Edge edge);
  bool merge(const Step& parent);
  void shrink_root();

  Pages& pages_;
  const Shape shape_;
  std::string cut_;
};

// The lowest key above all that begin with `prefix`; empty if there is none.
std::string key_after(std::string_view prefix);

}  // namespace flux::types
