#include "types/json_document.h"

#include <fmt/core.h>

#include <algorithm>

#include "types/json.h"
#include "types/json_number.h"
#include "types/json_scanner.h"

namespace flux::types::json {
namespace {

// A change may be repeated, or be part of a value that is replaced later. So it may keep more than a document has.
constexpr size_t kKeptBytesMax = 4 * api::kValueBytesMax;
// Moving so many nodes is one step.
constexpr size_t kMovesOfStep = 8;

Status text_too_large(size_t bytes_max) {
  return {ErrorCode::kTooLarge, fmt::format("the JSON text would have more than {} MiB", bytes_max / 1_MiB)};
}

}  // namespace

Kind Node::kind() const {
  switch (text.front()) {
    case '{':
      return Kind::kObject;
    case '[':
      return Kind::kArray;
    case '"':
      return Kind::kString;
    case 't':
    case 'f':
      return Kind::kBoolean;
    case 'n':
      return Kind::kNull;
    default:
      return Kind::kNumber;
  }
}

Input Input::read(std::string_view text, Budget& budget) {
  Scanner scanner{.text = text, .budget = &budget};
  const Result<std::string_view> value = scanner.take_all();
  if (!value.ok()) return budget.fail(value.status()), Input();
  std::string compacted = lay_out(*value, {}, api::kValueBytesMax, budget);
  return budget.ok() ? Input{std::move(compacted), scanner.levels} : Input();
}

// --- Reading ---------------------------------------------------------------------------------------------------------

bool Document::admit_nodes(size_t count) {
  if ((nodes_ += count) > kNodesMax && budget_.ok()) {
    budget_.fail({ErrorCode::kTooLarge,
                  fmt::format("a command may enter arrays and objects with {} values in a document", kNodesMax)});
  }
  return budget_.spend(count);
}

std::span<Node> Document::children(Node& parent) {
  if (parent.kind() < Kind::kArray) return {};
  if (parent.children != nullptr) return *parent.children;
  std::vector<Node>& nodes = *(parent.children = std::make_unique<std::vector<Node>>());
  Scanner{.text = parent.text, .budget = &budget_}.take_children(0, [&](std::string_view name, std::string_view text) {
    if (admit_nodes(1)) nodes.push_back({.text = text, .name = name, .depth = parent.depth + 1});
  });
  if (parent.kind() == Kind::kObject) join_namesakes(nodes);
  return nodes;
}

// A name that occurs twice has its first place.
Document::Places Document::places_by_name(std::span<const Node> members) {
  Places places;
  places.reserve(members.size());
  for (size_t i = 0; i < members.size() && budget_.spend_on(members[i].name); ++i)
    places.try_emplace(text_of(members[i].name), i);
  return places;
}

void Document::join_namesakes(std::vector<Node>& members) {
  if (members.size() < 2) return;
  const Places places = places_by_name(members);
  for (size_t i = 0; places.size() < members.size() && i < members.size() && budget_.spend_on(members[i].name); ++i) {
    const size_t first = places.find(text_of(members[i].name))->second;
    members[first].text = members[i].text;
    members[i].is_removed = first != i;
  }
  std::erase_if(members, std::mem_fn(&Node::is_removed));
}

Node* Document::member(Node& object, std::string_view name) {
  if (object.kind() != Kind::kObject) return nullptr;
  for (Node& each : children(object)) {
    if (!budget_.spend_on(each.name)) break;
    const bool is_plain = each.name.find('\\') == std::string_view::npos;
    if (is_plain ? each.name.substr(1, each.name.size() - 2) == name : text_of(each.name) == name) return &each;
  }
  return nullptr;
}

bool Document::equal(Node& first, Node& second, Numbers numbers) {
  const Kind kind = first.kind();
  if (!budget_.spend() || kind != second.kind()) return false;
  if (kind < Kind::kArray) {
    if (!budget_.spend_on(first.text) || !budget_.spend_on(second.text)) return false;
    if (kind != Kind::kNumber) return text_of(first.text) == text_of(second.text);
    const Number one = Number::of(first.text), other = Number::of(second.text);
    return std::is_eq(one.compare(other)) &&
           (numbers == Numbers::kByValue || one.whole.has_value() == other.whole.has_value());
  }
  const std::span<Node> ones = children(first), others = children(second);
  if (ones.size() != others.size()) return false;
  if (kind == Kind::kArray)
    return std::ranges::equal(ones, others, [&](Node& one, Node& other) { return equal(one, other, numbers); });
  const Places places = places_by_name(others);
  return std::ranges::all_of(ones, [&](Node& one) {
    const auto found = places.find(text_of(one.name));
    return budget_.spend_on(one.name) && found != places.end() && equal(one, others[found->second], numbers);
  });
}

// --- Changing --------------------------------------------------------------------------------------------------------

bool Document::admit_depth(size_t depth) {
  if (depth > kDepthMax)
    budget_.fail(invalid_argument(fmt::format("recursion limit exceeded: a document may have {} levels", kDepthMax)));
  return budget_.spend();
}

void Document::replace(Node& node, const Input& value) {
  if (admit_depth(node.depth + value.levels)) node.assign(value.text);
}

void Document::add_member(Node& object, std::string_view name, const Input& value) {
  children(object);
  if (!admit_depth(object.depth + 1 + value.levels) || !admit_nodes(1)) return;
  object.children->push_back({.text = value.text, .name = keep(quote(name)), .depth = object.depth + 1});
}

void Document::insert(Node& array, size_t place, std::span<const Input> values) {
  const size_t before = children(array).size();
  if (!admit_nodes(values.size()) || !budget_.spend((before - place) / kMovesOfStep)) return;
  std::vector<Node>& elements = *array.children;
  for (const Input& value : values) {
    if (admit_depth(array.depth + 1 + value.levels)) elements.push_back({.text = value.text, .depth = array.depth + 1});
  }
  std::rotate(elements.begin() + static_cast<ptrdiff_t>(place), elements.begin() + static_cast<ptrdiff_t>(before),
              elements.end());
}

void Document::erase(Node& array, size_t first, size_t end) {
  if (!budget_.spend(1 + (children(array).size() - first) / kMovesOfStep)) return;
  const auto begin = array.children->begin();
  array.children->erase(begin + static_cast<ptrdiff_t>(first), begin + static_cast<ptrdiff_t>(end));
}

void Document::merge(Node& target, const Input& patch) {
  Node changes{.text = patch.text};
  if (admit_depth(target.depth + patch.levels)) merge(target, changes);
}

void Document::merge(Node& target, Node& patch) {
  if (patch.kind() != Kind::kObject) return target.assign(patch.text);
  if (target.kind() != Kind::kObject) target.assign("{}");
  const Places places = places_by_name(children(target));
  std::vector<Node>& members = *target.children;
  for (Node& change : children(patch)) {
    if (!budget_.spend_on(change.name)) break;
    const auto found = places.find(text_of(change.name));
    if (change.kind() == Kind::kNull) {
      if (found != places.end()) members[found->second].is_removed = true;
    } else if (found != places.end()) {
      merge(members[found->second], change);
    } else if (admit_nodes(1)) {
      members.push_back({.text = "null", .name = change.name, .depth = target.depth + 1});
      merge(members.back(), change);
    }
  }
  std::erase_if(members, std::mem_fn(&Node::is_removed));
}

size_t Document::sweep(Node& parent) {
  if (parent.children == nullptr || !budget_.spend(parent.children->size())) return 0;
  size_t erased = std::erase_if(*parent.children, std::mem_fn(&Node::is_removed));
  for (Node& child : *parent.children) erased += sweep(child);
  return erased;
}

std::string_view Document::keep(std::string text) {
  if ((kept_bytes_ += text.size()) > kKeptBytesMax) budget_.fail(text_too_large(api::kValueBytesMax));
  budget_.spend_on(text);
  return kept_.emplace_back(std::move(text));
}

// --- Writing ---------------------------------------------------------------------------------------------------------

void append_within(std::string& out, std::string_view bytes, size_t bytes_max, Budget& budget) {
  if (bytes.empty() || !budget.ok()) return;
  if (out.size() + bytes.size() > bytes_max) return budget.fail(text_too_large(bytes_max));
  // Single bytes stand between values, which pay for them.
  if (bytes.size() == 1 || budget.spend_on(bytes)) out += bytes;
}

std::string Document::write(const Node& node) {
  std::string out;
  append(node, out);
  return out;
}

void Document::append(const Node& node, std::string& out) {
  const auto add = [&](std::string_view bytes) { append_within(out, bytes, api::kValueBytesMax, budget_); };
  if (node.children == nullptr) return add(node.text);
  const bool is_object = node.kind() == Kind::kObject;
  add(is_object ? "{" : "[");
  for (const Node& child : *node.children) {
    if (!budget_.spend()) return;
    if (&child != node.children->data()) add(",");
    if (is_object) add(child.name), add(":");
    append(child, out);
  }
  add(is_object ? "}" : "]");
}

std::string quote(std::string_view bytes) {
  constexpr std::string_view kMeant = "\"\\\b\f\n\r\t", kEscaped = "\"\\bfnrt";
  std::string text = "\"";
  for (const char byte : bytes) {
    if (const size_t place = kMeant.find(byte); place != std::string_view::npos) {
      text += {'\\', kEscaped[place]};
    } else if (static_cast<unsigned char>(byte) < ' ') {
      text += fmt::format("\\u{:04x}", static_cast<int>(byte));
    } else {
      text += byte;
    }
  }
  return text += '"';
}

std::string lay_out(std::string_view text, const Layout& layout, size_t bytes_max, Budget& budget) {
  std::string out;
  size_t depth = 0;
  const auto add = [&](std::string_view bytes) { append_within(out, bytes, bytes_max, budget); };
  const auto begin_line = [&] {
    add(layout.newline);
    for (size_t level = 0; !layout.indent.empty() && level < depth && budget.spend(); ++level) add(layout.indent);
  };
  bool has_just_opened = false;
  for (Scanner scanner{.text = text, .budget = &budget}; scanner.skip_spaces(), scanner.at < text.size();) {
    const size_t begin = scanner.at;
    const char first = text[begin];
    const bool opens = first == '{' || first == '[', closes = first == '}' || first == ']';
    if (opens || !scanner.take_value(0)) ++scanner.at;
    if (first != ',' && first != ':' && !scanner.pay()) break;
    if (closes) --depth;
    if (closes != has_just_opened) begin_line();
    add(text.substr(begin, scanner.at - begin));
    if (first == ',') begin_line();
    if (first == ':') add(layout.space);
    if (opens) ++depth;
    has_just_opened = opens;
  }
  return out;
}

}  // namespace flux::types::json
