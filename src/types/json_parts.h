// The parts of a large document, so that a command reads and writes only those on its path
// (docs/design/0042-documents.md).
//
// A *leaf* has the text of some consecutive children of one array or object. A *branch* stands for a large array or
// object, and has a link to each of its leaves and to the branch of each large child. One sorted tree tells which link
// of an object may have a name. All of them are parts of Pages.
//
//   leaf       the children, with commas between them
//   branch     00 | its opening bracket | its label (string) | for each link: number | children | bytes (varints)
//   name item  a hash of the name and of its object's number (4, big endian) | the number of the link (varint)
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/inlined_vector.h>
#include <absl/functional/function_ref.h>

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "types/json.h"
#include "types/json_outline.h"
#include "types/tree.h"

namespace flux::types::json {

struct Link {
  uint64_t number = 0;    // of the part; 0: there is none
  uint32_t children = 0;  // of a leaf; 0 for a branch, which is one child
  uint32_t bytes = 0;     // of its text, with the labels of the children

  bool is_branch() const { return number != 0 && children == 0; }
  size_t size() const { return is_branch() ? 1 : children; }
  bool operator==(const Link&) const = default;
};

struct Branch {
  uint64_t number = 0;
  bool is_object = false;
  std::string label = {};  // of a member: its quoted name and the colon
  std::vector<Link> links = {};

  // The link that leads to this branch.
  Link link() const;
  // The name of a member, with its quotes. "" in quotes for any other value.
  std::string_view name() const {
    return label.size() > 2 ? std::string_view(label).substr(0, label.size() - 1) : "\"\"";
  }
  // Puts the text of a leaf between the brackets.
  std::string enclose(std::string_view leaf) const;
};

// Errors fail the context. Nothing is stored before finish().
class Parts {
 public:
  // Opens a stored document. The context and the key must outlive the object.
  Parts(Context& context, std::string_view encoded_key, const Record& record);
  // Makes a new one. REQUIRES: the outline is that of an array or object, and has children.
  Parts(Context& context, std::string_view encoded_key, const Outline& outline);

  Link root() const { return root_; }
  std::string read_leaf(Link link);
  Branch read_branch(Link link);
  // The numbers of the links of an object that may have a member with this name.
  absl::InlinedVector<uint64_t, 2> find_name(uint64_t object, std::string_view name);

  // Visits the text of a link in stretches that cover [first, end), in order. Returns false if `take` did.
  using Visitor = absl::FunctionRef<bool(uint64_t offset, std::string_view bytes)>;
  bool visit(Link link, uint64_t first, uint64_t end, Visitor take) { return visit(link, 0, first, end, take, 0); }
  std::string text_of(Link link, size_t first = 0, size_t end = SIZE_MAX);

  // A change adds the links of a branch one after the other, and ends with put_branch().
  // Adds the links for children that take the place of `old`, which may be no link. The text may be empty.
  void replace(Branch& parent, Link old, std::string_view children);
  // The same, if `old` is a leaf with the same number of children, and with the same names.
  void replace_values(Branch& parent, Link old, std::string children);
  // Joins small leaves, and stores the branch. Returns its link.
  Link put_branch(Branch& branch);

  // Writes the changed parts, and appends the head.
  void finish(std::string& head);

 private:
  using NameItem = std::pair<uint32_t, uint64_t>;  // the hash and the number

  bool visit(Link link, uint64_t offset, uint64_t first, uint64_t end, Visitor take, size_t depth);
  // `number`: for the first leaf; 0: a new one.
  void add(Branch& parent, const Outline& outline, uint64_t number);
  void erase(const Branch& parent, Link link, size_t depth);
  void join_small_leaves(Branch& branch);
  void note_names(const Branch& object, uint64_t number, std::string_view members, int change);
  void note_names(const Branch& object, uint64_t number, std::span<const uint64_t> hashes, int change);
  void update_names();

  Pages pages_;
  Tree names_;
  Link root_;
  // Above 0: the item comes; below: it goes. Most names of a leaf that is written anew do both, and stay as they are.
  // The order of a hash map would make the work that is counted differ between replicas.
  absl::btree_map<NameItem, int> name_changes_;
};

// Calls `take` with each value that select() finds in the text of the document. Returns the bytes that it has scanned.
size_t select(Parts& parts, const Path& path, absl::FunctionRef<void(std::string_view value)> take);

}  // namespace flux::types::json
