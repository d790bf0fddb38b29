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
// Moving so many nodes, or passing so many sections, is one step.
constexpr size_t kMovesOfStep = 8;
// The price of asking the tree of names.
constexpr uint64_t kLookUpSteps = 32;
// A patch with more members reads all members of a branch.
constexpr size_t kLookedUpChangesMax = 64;

// Call it after the sections have changed.
void count_anew(Children& children) {
  children.size = children.found_section = children.found_first = 0;
  for (const Section& section : children.sections) children.size += section.size();
}

// Returns their number.
size_t erase_removed(Children& children) {
  const size_t before = children.size;
  for (Section& section : children.sections) std::erase_if(section.nodes, std::mem_fn(&Node::is_removed));
  count_anew(children);
  return before - children.size;
}

}  // namespace

Status text_too_large(size_t bytes_max) {
  return {ErrorCode::kTooLarge, fmt::format("the JSON text would have more than {} MiB", bytes_max / 1_MiB)};
}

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

Children& Document::enter(Node& parent) {
  if (parent.children != nullptr) return *parent.children;
  parent.children = std::make_unique<Children>();
  std::vector<Node>& nodes = parent.children->sections.emplace_back().nodes;
  take_children(parent.text, parent.depth + 1, nodes);
  if (parent.kind() == Kind::kObject) join_namesakes(nodes);
  count_anew(*parent.children);
  return *parent.children;
}

void Document::take_children(std::string_view text, uint32_t depth, std::vector<Node>& nodes) {
  Scanner{.text = text, .budget = &budget_}.take_children(0, [&](std::string_view name, std::string_view value) {
    if (admit_nodes(1)) nodes.push_back({.text = value, .name = name, .depth = depth});
  });
}

Node Document::read_branch(Link link, uint32_t depth) {
  Node node{.text = {}, .children = std::make_unique<Children>(), .depth = depth};
  Children& children = *node.children;
  children.branch = parts_->read_branch(link);
  node.text = children.branch.is_object ? "{}" : "[]";
  if (!children.branch.label.empty()) node.name = children.branch.name();
  budget_.spend(children.branch.links.size() / kMovesOfStep);
  children.sections.reserve(children.branch.links.size() + 1);
  for (const Link& each : children.branch.links)
    children.sections.push_back({.link = each, .is_read = false, .nodes = {}});
  count_anew(children);
  return node;
}

std::vector<Node>& Document::read(const Node& parent, Section& section) {
  if (section.is_read || !budget_.ok()) return section.nodes;
  std::vector<Node> nodes;
  if (!section.link.is_branch()) {
    const std::string_view text =
        leaves_.emplace_back(parent.children->branch.enclose(parts_->read_leaf(section.link)));
    section.text = text.substr(1, text.size() - 2);
    nodes.reserve(std::min<size_t>(section.link.children, text.size()));
    take_children(text, parent.depth + 1, nodes);
  } else if (admit_depth(parent.depth + 2) && admit_nodes(1)) {
    Node& node = nodes.emplace_back(read_branch(section.link, parent.depth + 1));
    if (!node.name.empty()) node.name = leaves_.emplace_back(node.name);  // a new value keeps the name
  }
  if (nodes.size() != section.link.size()) budget_.fail({ErrorCode::kCorruption, "a part of a document is damaged"});
  if (!budget_.ok()) return section.nodes;
  section.is_read = true;
  return section.nodes = std::move(nodes);
}

Node& Document::child(Node& parent, size_t place) {
  Children& all = *parent.children;
  if (place < all.found_first) all.found_section = all.found_first = 0;
  const size_t first_section = all.found_section;
  while (place >= all.found_first + all.sections[all.found_section].size())
    all.found_first += all.sections[all.found_section++].size();
  if (all.found_section > first_section) budget_.spend((all.found_section - first_section) / kMovesOfStep);
  std::vector<Node>& nodes = read(parent, all.sections[all.found_section]);
  return place - all.found_first < nodes.size() ? nodes[place - all.found_first] : unread_;
}

// A name that occurs twice has its first place.
Document::Places Document::places_by_name(auto&& members) {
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
  Children& all = enter(object);
  if (!object.is_branch()) return member_among(all.sections.front().nodes, name);
  if (!budget_.spend_on(name) || !budget_.spend(kLookUpSteps + all.sections.size() / kMovesOfStep)) return nullptr;
  const auto numbers = parts_->find_name(all.branch.number, name);
  for (Section& section : all.sections) {
    if (section.link.number != 0 && !std::ranges::contains(numbers, section.link.number)) continue;
    if (Node* const found = member_among(read(object, section), name)) return found;
  }
  return nullptr;
}

Node* Document::member_among(std::span<Node> members, std::string_view name) {
  for (Node& each : members) {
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
  const auto ones = children(first), others = children(second);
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

// The tree of names does not have new members, so member() must know where they are.
std::vector<Node>& Document::new_members_of(Children& children) {
  if (children.sections.empty() || children.sections.back().link.number != 0) children.sections.emplace_back();
  return children.sections.back().nodes;
}

void Document::add_member(Node& object, std::string_view name, const Input& value) {
  Children& all = enter(object);
  if (!admit_depth(object.depth + 1 + value.levels) || !admit_nodes(1)) return;
  new_members_of(all).push_back({.text = value.text, .name = keep(quote(name)), .depth = object.depth + 1});
  ++all.size;
}

// Between two sections, the elements get a new one. So no part is read, and a branch stays alone in its section.
Section& Document::section_for(Node& array, size_t& place) {
  auto& sections = enter(array).sections;
  if (!array.is_branch()) return sections.front();
  budget_.spend(sections.size() / kMovesOfStep);
  auto section = sections.begin();
  for (; section != sections.end() && place > 0 && place >= section->size(); ++section) place -= section->size();
  if (place == 0) return *sections.emplace(section);
  read(array, *section);
  return *section;
}

void Document::insert(Node& array, size_t place, std::span<const Input> values) {
  std::vector<Node>& elements = section_for(array, place).nodes;
  const size_t before = elements.size();
  if (!admit_nodes(values.size()) || !budget_.spend((before - place) / kMovesOfStep)) return;
  for (const Input& value : values) {
    if (admit_depth(array.depth + 1 + value.levels)) elements.push_back({.text = value.text, .depth = array.depth + 1});
  }
  std::rotate(elements.begin() + static_cast<ptrdiff_t>(place), elements.begin() + static_cast<ptrdiff_t>(before),
              elements.end());
  count_anew(*array.children);
}

void Document::erase(Node& array, size_t first, size_t end) {
  Children& all = enter(array);
  budget_.spend(all.sections.size() / kMovesOfStep);
  size_t begin = 0;
  for (Section& section : all.sections) {
    const size_t count = section.size();
    const size_t from = std::clamp(first, begin, begin + count) - begin;
    const size_t to = std::clamp(end, begin, begin + count) - begin;
    begin += count;
    if (array.is_branch() && from == to) continue;
    if (to - from < count) read(array, section);
    if (!budget_.spend(1 + (count - from) / kMovesOfStep)) break;
    const auto nodes = section.nodes.begin();
    if (section.is_read) section.nodes.erase(nodes + static_cast<ptrdiff_t>(from), nodes + static_cast<ptrdiff_t>(to));
    section.is_read = true;
  }
  count_anew(all);
}

void Document::merge(Node& target, const Input& patch) {
  Node changes{.text = patch.text};
  if (admit_depth(target.depth + patch.levels)) merge(target, changes);
}

void Document::merge(Node& target, Node& patch) {
  if (patch.kind() != Kind::kObject) return target.assign(patch.text);
  if (target.kind() != Kind::kObject) target.assign("{}");
  const bool looks_up = target.is_branch() && size(patch) <= kLookedUpChangesMax;
  const Places places = looks_up ? Places() : places_by_name(children(target));
  const auto find = [&](const std::string& name) -> Node* {
    if (looks_up) return member(target, name);
    const auto found = places.find(name);
    return found != places.end() ? &child(target, found->second) : nullptr;
  };
  Children& all = *target.children;
  for (Node& change : children(patch)) {
    if (!budget_.spend_on(change.name)) break;
    Node* const found = find(text_of(change.name));
    if (change.kind() == Kind::kNull) {
      if (found != nullptr) found->is_removed = true;
    } else if (found != nullptr) {
      merge(*found, change);
    } else if (admit_nodes(1)) {
      std::vector<Node>& members = new_members_of(all);
      members.push_back({.text = "null", .name = change.name, .depth = target.depth + 1});
      ++all.size;
      merge(members.back(), change);
    }
  }
  erase_removed(all);
}

size_t Document::sweep(Node& parent) {
  if (parent.children == nullptr) return 0;
  for (const Section& section : parent.children->sections) {
    if (!budget_.spend(section.nodes.size())) return 0;
  }
  size_t erased = erase_removed(*parent.children);
  for (Section& section : parent.children->sections) {
    for (Node& child : section.nodes) erased += sweep(child);
  }
  return erased;
}

std::string_view Document::keep(std::string text) {
  if ((kept_bytes_ += text.size()) > kKeptBytesMax) budget_.fail(text_too_large());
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

std::string Document::write_children(std::span<const Node> children) {
  std::string out;
  append_children(children, out);
  return out;
}

std::string_view Document::text_as_read(const Node& node, std::string& buffer) {
  if (!node.is_branch()) return node.text;
  const Branch& branch = node.children->branch;
  buffer = parts_->text_of(branch.link());
  return std::string_view(buffer).substr(std::min(branch.label.size(), buffer.size()));
}

void Document::append(const Node& node, std::string& out) {
  const auto add = [&](std::string_view bytes) { append_within(out, bytes, api::kValueBytesMax, budget_); };
  if (node.children == nullptr) return add(node.text);
  const bool is_object = node.kind() == Kind::kObject;
  add(is_object ? "{" : "[");
  const size_t begin = out.size();
  for (const Section& section : node.children->sections) {
    if (section.size() > 0 && out.size() > begin) add(",");
    section.is_read ? append_children(section.nodes, out) : add(parts_->text_of(section.link));
  }
  add(is_object ? "}" : "]");
}

void Document::append_children(std::span<const Node> children, std::string& out) {
  const auto add = [&](std::string_view bytes) { append_within(out, bytes, api::kValueBytesMax, budget_); };
  for (const Node& child : children) {
    if (!budget_.spend()) return;
    if (&child != children.data()) add(",");
    if (!child.name.empty()) add(child.name), add(":");
    append(child, out);
  }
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
