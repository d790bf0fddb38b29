// A JSON text as a tree that a command can change. Only the arrays and objects that the command enters are split into
// their children; all other values stay text, and keep their spelling. Of a document in parts, only those are read
// whose children the command asks for.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <deque>
#include <memory>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "types/json_budget.h"
#include "types/json_parts.h"

namespace flux::types::json {

// The children of all arrays and objects that one command enters in a document. This bounds its memory.
inline constexpr size_t kNodesMax = 2'097'152;

enum class Kind : uint8_t { kNull, kBoolean, kNumber, kString, kArray, kObject };

struct Node;

// Consecutive children of an array or object. Only a branch has more than one section.
struct Section {
  Link link = {};              // the part that has them; none if they are new, or their parent is no branch
  bool is_read = true;         // false: `nodes` does not have them yet
  std::string_view text = {};  // of the leaf, once it is read
  std::vector<Node> nodes;

  size_t size() const;
};

struct Children {
  absl::InlinedVector<Section, 1> sections;
  Branch branch;  // as it is stored; its number is 0 if the parent is no branch
  size_t size = 0;
  // The section in which Document::child() has found a child last, and the place of its first one.
  size_t found_section = 0;
  size_t found_first = 0;
};

// A value of a document. A pointer to a node is valid until an array or object above the node changes.
struct Node {
  // As it was read or assigned, without later changes of children. A branch has only its brackets here.
  std::string_view text;
  std::string_view name = {};               // of a member, with its quotes
  std::unique_ptr<Children> children = {};  // null until the document enters the node; a branch always has them
  uint32_t depth = 0;                       // the number of arrays and objects around it
  bool is_removed = false;                  // see Document::sweep()

  Kind kind() const;
  bool is_branch() const { return children != nullptr && children->branch.number != 0; }
  // The size of its whole text. REQUIRES: no child has changed.
  size_t bytes() const {
    return is_branch() ? children->branch.link().bytes - children->branch.label.size() : text.size();
  }
  // The new text must outlive the node.
  void assign(std::string_view value) { text = value, children.reset(); }
};

inline size_t Section::size() const { return is_read ? nodes.size() : link.size(); }

// A value that a client has sent, without spaces between its tokens.
struct Input {
  std::string text = "null";
  size_t levels = 0;  // of arrays and objects

  // Fails the budget if the text is no JSON.
  static Input read(std::string_view text, Budget& budget);
};

// Whether 1 equals 1.0.
enum class Numbers : uint8_t { kByValue, kByValueAndType };

// Errors fail the budget. The budget, the text and all inputs must outlive the document.
class Document {
 public:
  // REQUIRES: the text is a result of check().
  Document(std::string_view text, Budget& budget) : budget_(budget), root_{.text = text} {}
  // The parts must outlive the document.
  Document(Parts& parts, Budget& budget) : budget_(budget), parts_(&parts), root_(read_branch(parts.root(), 0)) {}

  Node& root() { return root_; }
  Budget& budget() { return budget_; }

  // The children are the elements of an array, or the members of an object; other values have none. Of members with
  // the same name, the first gives the place and the last the value.
  size_t size(Node& parent) { return parent.kind() < Kind::kArray ? 0 : enter(parent).size; }
  // REQUIRES: place < size(parent).
  Node& child(Node& parent, size_t place);
  auto children(Node& parent) {
    return std::views::iota(size_t{0}, size(parent)) |
           std::views::transform([this, &parent](size_t place) -> Node& { return child(parent, place); });
  }
  // Null unless the node is an object with such a member.
  Node* member(Node& object, std::string_view name);
  // The order of members does not count. REQUIRES: no child of the nodes has changed.
  bool equal(Node& first, Node& second, Numbers numbers);

  void replace(Node& node, const Input& value);
  // REQUIRES: the object has no such member.
  void add_member(Node& object, std::string_view name, const Input& value);
  // REQUIRES for these two: the places are within the array.
  void insert(Node& array, size_t place, std::span<const Input> values);
  void erase(Node& array, size_t first, size_t end);
  // Applies a merge patch (RFC 7396).
  void merge(Node& target, const Input& patch);
  // Erases the nodes below `parent` that are marked as removed. Returns their number, without those inside others.
  size_t sweep(Node& parent);
  // Returns a copy that lives as long as the document, for Node::assign().
  std::string_view keep(std::string text);

  // The text of a node with all changes. Fails beyond api::kValueBytesMax.
  std::string write(const Node& node);
  // The same for children, with their names and the commas between them.
  std::string write_children(std::span<const Node> children);
  // The text of a node as it was read. It points into the document or into `buffer`. REQUIRES: no child has changed.
  std::string_view text_as_read(const Node& node, std::string& buffer);

 private:
  using Places = absl::flat_hash_map<std::string, size_t>;

  bool admit_nodes(size_t count);
  bool admit_depth(size_t depth);
  Children& enter(Node& parent);
  void take_children(std::string_view text, uint32_t depth, std::vector<Node>& nodes);
  Node read_branch(Link link, uint32_t depth);
  // After a failure, a section has fewer nodes than its link says.
  std::vector<Node>& read(const Node& parent, Section& section);
  void join_namesakes(std::vector<Node>& members);
  Places places_by_name(auto&& members);
  Node* member_among(std::span<Node> members, std::string_view name);
  // The nodes to which new members are added.
  static std::vector<Node>& new_members_of(Children& children);
  // Returns the section that takes new elements, and makes `place` a place in it.
  Section& section_for(Node& array, size_t& place);
  void merge(Node& target, Node& patch);
  void append(const Node& node, std::string& out);
  void append_children(std::span<const Node> children, std::string& out);

  Budget& budget_;
  Parts* const parts_ = nullptr;
  Node root_;
  size_t nodes_ = 0;
  std::deque<std::string> kept_;
  size_t kept_bytes_ = 0;
  std::deque<std::string> leaves_;
  Node unread_{.text = "null", .name = "\"\""};  // stands for each child that a failure has left unread
};

// The JSON string with these bytes.
std::string quote(std::string_view bytes);

// The options of JSON.GET. Without any, the text has no spaces between tokens.
struct Layout {
  std::string_view indent = {};   // for each level
  std::string_view newline = {};  // before each child, and after the last one
  std::string_view space = {};    // after the name of a member
  static void fields(auto& self, auto& io) { io(self.indent, self.newline, self.space); }
};
// Fails the budget beyond `bytes_max`. REQUIRES: the text is JSON, of any depth.
std::string lay_out(std::string_view text, const Layout& layout, size_t bytes_max, Budget& budget);

Status text_too_large(size_t bytes_max = api::kValueBytesMax);

// Appends the bytes and pays for them. Fails the budget instead if `out` would have more than `bytes_max`.
void append_within(std::string& out, std::string_view bytes, size_t bytes_max, Budget& budget);

}  // namespace flux::types::json
