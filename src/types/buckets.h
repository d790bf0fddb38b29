// Items that are found by their names, in a linear hash table of pages (docs/design/0030-types.md). Finding one reads
// one page.
//
// The *place* of a name is a hash of 32 bits. A bucket has a range of places, and its index is the first of them.
// Buckets are halved in turn as the table grows, and joined again as it shrinks.
#pragma once

#include <absl/functional/function_ref.h>

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/rng.h"
#include "types/names.h"
#include "types/pages.h"

namespace flux::types {

class Buckets {
 public:
  struct State {
    uint64_t count = 1;  // of buckets
    uint64_t bytes = 0;
    uint64_t seed = 0;  // of the hash: the time at which the collection was spread. So collisions are hard to plan
    static void fields(auto& self, auto& io) { io(self.count, self.bytes, self.seed); }
  };
  struct Shape {
    size_t name_offset = 0;  // in each element
    bool has_root = false;   // a single bucket is the root page
  };
  Buckets(Pages& pages, Shape shape) : pages_(pages), shape_(shape) { state_.seed = pages.context().now.value(); }
  // `state`: that of state(), or empty if the collection is packed.
  void load(std::string_view state);
  std::string state() const;
  bool is_single() const { return state_.count == 1; }

  uint32_t place_of(std::string_view name) const;
  // Whether the element of an item has the name. `place`: that of the name.
  bool has_name(Item item, std::string_view name, uint32_t place) const;

  // Valid until the table changes.
  struct Slot {
    uint32_t place = 0;
    uint64_t bucket = 0;
    size_t index = 0;
    std::optional<Item> item;
  };
  Slot find(std::string_view name) const;
  // The table does not own the rests of its items. REQUIRES: the item does not point into the table.
  void put(const Slot& slot, Item item);
  void erase(const Slot& slot);

  // These two do for many names what the functions above do for one, and visit each bucket once.
  // Tells for each name whether the table has it.
  std::vector<bool> find_all(const Names& names) const;
  // Makes the same pages, in the same order, as putting each new name in turn. Tells which names were new. REQUIRES:
  // the table is empty and has a root, and each name is a whole item.
  std::vector<bool> fill(const Names& names);

  // Visits the items of the bucket that has a place. Returns the first place of the next bucket, or 0 after the last.
  uint32_t visit_bucket(uint32_t place, absl::FunctionRef<void(Item)> visit) const;
  // Returns a random item. `items`: the number of all. REQUIRES: it is not 0.
  Item draw(Rng& rng, uint64_t items) const;

 private:
  struct Range {
    uint32_t first;
    uint32_t end;  // 0: no bound
  };
  struct Placed {
    uint32_t place;
    uint32_t index;  // of a name
  };
  // Ordered by place, and then by index.
  std::vector<Placed> by_place(const Names& names) const;
  // The index of the item with a name; page.size() if there is none.
  size_t index_in(const Page& page, std::string_view name, uint32_t place) const;
  const Page& peek(uint32_t first, Page& scratch) const;
  // The bucket of a place in a table of `count` buckets.
  static Range range_of(uint32_t place, uint64_t count);
  // The bucket that is halved when a table of `count` buckets grows.
  static uint32_t next_halved(uint64_t count);
  uint64_t number_of(uint32_t first) const;
  // Fails if not.
  bool has_room(const Page& page) const;
  void grow();
  void shrink();

  Pages& pages_;
  const Shape shape_;
  State state_;
};

}  // namespace flux::types
