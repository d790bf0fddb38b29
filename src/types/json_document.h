// A JSON text as a tree that a command can change. Only the arrays and objects that the command enters are split into
// their children; all other values stay text, and keep their spelling.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <deque>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "types/json_budget.h"

namespace flux::types::json {

// The children of all arrays and objects that one command enters in a document. This bounds its memory.
inline constexpr size_t kNodesMax = 2'097'152;

enum class Kind : uint8_t { kNull, kBoolean, kNumber, kString, kArray, kObject };

// A value of a document. A pointer to a node is valid until an array or object above the node changes.
struct Node {
  std::string_view text;                             // as it was read or assigned, without later changes of children
  std::string_view name = {};                        // of a member, with its quotes
  std::unique_ptr<std::vector<Node>> children = {};  // null until Document::children()
  uint32_t depth = 0;                                // the number of arrays and objects around it
  bool is_removed = false;                           // see Document::sweep()

  Kind kind() const;
  // The new text must outlive the node.
  void assign(std::string_view value) { text = value, children.reset(); }
};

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

  Node& root() { return root_; }
  Budget& budget() { return budget_; }

  // The elements of an array, or the members of an object; otherwise none. Of members with the same name, the first
  // gives the place and the last the value.
  std::span<Node> children(Node& parent);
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

 private:
  using Places = absl::flat_hash_map<std::string, size_t>;

  bool admit_nodes(size_t count);
  bool admit_depth(size_t depth);
  void join_namesakes(std::vector<Node>& members);
  Places places_by_name(std::span<const Node> members);
  void merge(Node& target, Node& patch);
  void append(const Node& node, std::string& out);

  Budget& budget_;
  Node root_;
  size_t nodes_ = 0;
  std::deque<std::string> kept_;
  size_t kept_bytes_ = 0;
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

// Appends the bytes and pays for them. Fails the budget instead if `out` would have more than `bytes_max`.
void append_within(std::string& out, std::string_view bytes, size_t bytes_max, Budget& budget);

}  // namespace flux::types::json
