// The parts of one collection while a command runs. They are read by their numbers, never by iterating, and changes
// stay here until flush(). So a command writes each part once, and one that fails writes none.
//
//   in the head  largest (1) | [parts, next number, bytes (varints): if spread] | state (string) | the root page
//   part key     ... | 0x10 if indexed + the bytes of the number (1) | the number, big endian
//   cut item     the beginning of the element | the number of the part with its rest (6) | its size (4) | place (4)
//
// If the highest bit of the size is set, the rest is in segments (record.h), whose numbers follow each other.
#pragma once

#include <absl/container/inlined_vector.h>
#include <absl/container/node_hash_map.h>

#include <array>
#include <string>
#include <string_view>

#include "types/page.h"
#include "types/store.h"

namespace flux::types {

// An element of more than `bytes_max` is cut after `kept` bytes. Its rest has a part of its own.
struct Cutting {
  size_t bytes_max = 256;
  size_t kept = 0;
};

class Pages {
 public:
  // The page in the head.
  static constexpr uint64_t kRoot = 0;
  // Lower numbers are for pages with a fixed purpose.
  static constexpr uint64_t kFirstNumber = 8;
  // The number of a part that is found by computing an index.
  static constexpr uint64_t indexed(uint64_t index) { return index | kIndexed; }

  // The context and the key must outlive this object.
  Pages(Context& context, std::string_view encoded_key) : context_(&context), key_(encoded_key) {}
  // Returns the state that the type has stored. It points into the record.
  std::string_view load(const Record& record, const CollectionHead& head);
  // Lets the pages use the generation of a collection that has other parts, too.
  void share(std::string_view generation) { adopt(generation), is_shared_ = true; }

  Context& context() const { return *context_; }
  void fail_as_damaged() const;

  // A part that does not exist is empty, and an empty one is erased. References stay valid.
  const Page& read(uint64_t number) { return number == kRoot ? root_ : fetch(number).page; }
  // The same, but a page that has not been read goes to `scratch`, so that a long walk needs no memory.
  const Page& peek(uint64_t number, Page& scratch);
  Page& change(uint64_t number);
  uint64_t add(Page page);

  // The same for parts whose bytes are no page. Reading them keeps no memory.
  uint64_t new_number() { return next_++; }
  std::string read_bytes(uint64_t number);
  void write_bytes(uint64_t number, std::string bytes);

  // Returns the item of an element. It points to the element, or into `buffer`.
  Item keep(std::string_view element, Cutting cutting, uint32_t place, std::string& buffer);
  // Returns the element of an item. It points to the item, or into `buffer`.
  std::string_view element_of(Item item, std::string& buffer) { return item.is_cut ? join(item, buffer) : item.bytes; }
  // Erases the rest of an item.
  void release(Item item);
  // Compares the element of an item with a key, like std::string_view::compare().
  int compare(Item item, std::string_view key) {
    return item.is_cut ? compare_cut(item, key) : item.bytes.compare(key);
  }
  // An item tells this much without its rest.
  static std::string_view beginning_of(Item item);
  static size_t size_of(Item item);
  static uint32_t place_of(Item cut);

  // Whether add() was called since the last flush().
  bool has_added() const { return has_added_; }
  // Whether the command has found a root page that was not packed.
  bool had_plain_root() const { return had_plain_root_; }
  // Writes the changed parts. Until resume(), only the members below may be called then. A page that has only such
  // `items` is packed, which each command that uses it pays for. The counts of bytes are those of unpacked pages.
  void flush(Page::Items items = Page::Items::kAny);
  bool has_parts() const { return parts_ > 0; }
  std::string_view generation() const {
    return std::string_view(prefix_).substr(home_bytes_, prefix_bytes_ - home_bytes_);
  }
  uint64_t bytes() const { return bytes_; }
  void append_to_head(std::string& head, std::string_view state, Page::Items items = Page::Items::kAny) const;
  // Whether the collection is spread, has no changes that flush() has not written, and takes little memory.
  bool may_resume() const;
  // Prepares the pages for another command, as if they were loaded again. REQUIRES: may_resume().
  void resume(Context& context, std::string_view encoded_key);

  // The totals in the head of a collection. They are 0 for a plain string, and for a hash without deadlines.
  struct Summary {
    uint64_t element_bytes_max = 0;  // no element is larger
    uint64_t parts = 0;
    uint64_t parts_ever = 0;  // with those that were erased
  };
  static Summary summary_of(const Record& record);

 private:
  static constexpr uint64_t kIndexed = uint64_t{1} << 63;
  struct Part {
    Page page;
    size_t stored_bytes = 0;
    bool is_changed = false;
    bool is_rest = false;  // of a new element, or from write_bytes(), so its bytes are no page
  };
  void adopt(std::string_view generation);
  uint8_t largest_to_store() const;
  Page::Items packable(Page::Items items) const;
  Part* find_known(uint64_t number);
  // REQUIRES: the part is not known.
  Part& add_known(uint64_t number);
  Part& fetch(uint64_t number);
  void get(uint64_t number, std::string& bytes);
  Page& note_changed(uint64_t number, Part& part);
  std::string_view part_key(uint64_t number);
  // Calls `visit` with the number and the size of each part that has some of the rest of an item.
  static void for_each_rest(Item cut, absl::FunctionRef<void(uint64_t number, size_t bytes)> visit);
  std::string_view join(Item cut, std::string& buffer);
  int compare_cut(Item cut, std::string_view key);

  Context* context_;
  std::string_view key_;
  std::string prefix_;  // of the part keys, and room for their ends; empty: there is no generation yet
  size_t prefix_bytes_ = 0;
  size_t home_bytes_ = 0;
  bool is_shared_ = false;
  bool is_root_changed_ = false;
  bool has_added_ = false;
  bool had_plain_root_ = false;
  uint8_t largest_ = 0;  // elements have fewer than 2^largest_ bytes
  uint64_t parts_ = 0;
  uint64_t next_ = kFirstNumber;
  uint64_t bytes_ = 0;
  size_t added_bytes_ = 0;
  Page root_;
  // Most commands use a few parts, which then need no table.
  std::array<uint64_t, 8> first_numbers_{};
  std::array<Part, 8> first_known_;
  size_t first_count_ = 0;
  absl::node_hash_map<uint64_t, Part> later_known_;
  absl::InlinedVector<std::pair<uint64_t, Part*>, 8> changed_;  // the order of later_known_ differs between replicas
};

}  // namespace flux::types
