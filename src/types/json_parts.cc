#include "types/json_parts.h"

#include <algorithm>

#include "base/probe.h"
#include "types/json_scanner.h"
#include "types/xxh3.h"

namespace flux::types::json {
namespace {

constexpr uint64_t kNamesRoot = 1;
constexpr uint64_t kRootBranch = 2;
constexpr uint8_t kBranchMark = 0;
// A leaf may grow to this size before it is cut, so that both halves have room.
constexpr size_t kGrownLeafBytesMax = kLeafBytes + kLeafBytes / 2;

uint32_t hash_in(uint64_t object, uint64_t hash_of_name) {
  return static_cast<uint32_t>((hash_of_name + object * 0x9E37'79B9'7F4A'7C15) >> 32);
}

std::string name_prefix(uint32_t hash) {
  std::string prefix;
  Encoder(prefix).u32(__builtin_bswap32(hash));
  return prefix;
}

}  // namespace

Link Branch::link() const {
  size_t bytes = label.size() + 1 + std::max<size_t>(links.size(), 1);
  for (const Link& each : links) bytes += each.bytes;
  return {.number = number, .bytes = static_cast<uint32_t>(std::min<size_t>(bytes, UINT32_MAX))};
}

std::string Branch::enclose(std::string_view leaf) const {
  std::string text;
  text.reserve(leaf.size() + 2);
  text.append(is_object ? "{" : "[").append(leaf).append(is_object ? "}" : "]");
  return text;
}

Parts::Parts(Context& context, std::string_view encoded_key, const Record& record)
    : pages_(context, encoded_key), names_(pages_, {.root = kNamesRoot}) {
  const CollectionHead head = context.take(read_head(record));
  pages_.load(record, head);
  root_ = {.number = kRootBranch, .bytes = static_cast<uint32_t>(std::min(head.count, api::kValueBytesMax))};
}

Parts::Parts(Context& context, std::string_view encoded_key, const Outline& outline)
    : pages_(context, encoded_key), names_(pages_, {.root = kNamesRoot}) {
  Branch root{.number = kRootBranch, .is_object = outline.is_object};
  add(root, outline, 0);
  put_branch(root);
}

// --- Reading ---------------------------------------------------------------------------------------------------------

std::string Parts::read_leaf(Link link) {
  std::string text = pages_.read_bytes(link.number);
  if (text.size() != link.bytes) pages_.fail_as_damaged();
  return text;
}

Branch Parts::read_branch(Link link) {
  const std::string bytes = pages_.read_bytes(link.number);
  Decoder decoder(bytes);
  if (decoder.u8() != kBranchMark) decoder.fail();
  Branch branch{.number = link.number, .is_object = decoder.u8() == '{', .label = std::string(decoder.bytes())};
  branch.links.reserve(decoder.remaining() / 4);
  while (decoder.remaining() > 0) {
    branch.links.push_back({.number = decoder.varint(),
                            .children = static_cast<uint32_t>(decoder.varint()),
                            .bytes = static_cast<uint32_t>(decoder.varint())});
  }
  if (decoder.ok() && branch.link() == link) return branch;
  pages_.fail_as_damaged();
  return {.number = link.number};
}

absl::InlinedVector<uint64_t, 2> Parts::find_name(uint64_t object, std::string_view name) {
  update_names();
  const std::string prefix = name_prefix(hash_in(object, xxh3(name)));
  absl::InlinedVector<uint64_t, 2> numbers;
  for (const std::string_view item : names_.walk(names_.span_of(prefix)))
    numbers.push_back(Decoder(item.substr(std::min(item.size(), prefix.size()))).varint());
  return numbers;
}

bool Parts::visit(Link link, uint64_t offset, uint64_t first, uint64_t end, Visitor take, size_t depth) {
  if (offset >= end || offset + link.bytes <= first) return true;
  if (depth > kDepthMax) pages_.fail_as_damaged();
  if (!pages_.context().ok()) return false;
  if (!link.is_branch()) return take(offset, read_leaf(link));
  const Branch branch = read_branch(link);
  const auto take_next = [&](std::string_view bytes) {
    const uint64_t at = std::exchange(offset, offset + bytes.size());
    return at >= end || offset <= first || take(at, bytes);
  };
  if (!take_next(branch.label + (branch.is_object ? '{' : '['))) return false;
  for (const Link& each : branch.links) {
    if (&each != branch.links.data() && !take_next(",")) return false;
    if (!visit(each, offset, first, end, take, depth + 1)) return false;
    offset += each.bytes;
  }
  return take_next(branch.is_object ? "}" : "]");
}

std::string Parts::text_of(Link link, size_t first, size_t end) {
  end = std::min<size_t>(end, link.bytes);
  std::string text;
  text.reserve(std::min(end - first, api::kValueBytesMax));
  visit(link, first, end, [&](uint64_t offset, std::string_view bytes) {
    text += bytes.substr(0, end - offset).substr(std::min<size_t>(std::max(first, offset) - offset, bytes.size()));
    return true;
  });
  return text;
}

// --- Changing --------------------------------------------------------------------------------------------------------

void Parts::add(Branch& parent, const Outline& outline, uint64_t number) {
  for (const Outline& each : outline.below) {
    if (each.leaf_children > 0) {
      const uint64_t own = number != 0 ? std::exchange(number, 0) : pages_.new_number();
      pages_.write_bytes(own, std::string(each.text));
      parent.links.push_back({own, each.leaf_children, static_cast<uint32_t>(each.text.size())});
    } else {
      Branch branch{.number = pages_.new_number(), .is_object = each.is_object, .label = std::string(each.text)};
      add(branch, each, 0);
      parent.links.push_back(put_branch(branch));
    }
    note_names(parent, parent.links.back().number, each.names, +1);
  }
}

void Parts::erase(const Branch& parent, Link link, size_t depth) {
  if (depth > kDepthMax) pages_.fail_as_damaged();
  if (link.is_branch() && pages_.context().ok()) {
    const Branch branch = read_branch(link);
    for (const Link& each : branch.links) erase(branch, each, depth + 1);
    if (parent.is_object) note_names(parent, link.number, std::array{hash_of_name(branch.name())}, -1);
  } else if (parent.is_object) {
    note_names(parent, link.number, read_leaf(link), -1);
  }
  pages_.write_bytes(link.number, {});
}

// The first leaf keeps the old number, so that its names need not change in the tree.
void Parts::replace(Branch& parent, Link old, std::string_view children) {
  if (old.number != 0) erase(parent, old, 0);
  Outline outline = outline_children(children, parent.is_object, pages_.context());
  const auto is_leaf = [](const Outline& each) { return each.leaf_children > 0; };
  if (outline.below.size() == 2 && children.size() <= kGrownLeafBytesMax &&
      std::ranges::all_of(outline.below, is_leaf)) {
    Outline& whole = outline.below.front();
    whole.text = children;
    whole.leaf_children += outline.below.back().leaf_children;
    whole.names.append_range(outline.below.back().names);
    outline.below.pop_back();
  }
  if (old.number != 0 && outline.below.size() > 1) FLUX_PROBE("a leaf of a document is cut");
  add(parent, outline, old.number);
}

void Parts::replace_values(Branch& parent, Link old, std::string children) {
  if (children.size() > kGrownLeafBytesMax) return replace(parent, old, children);
  parent.links.push_back({old.number, old.children, static_cast<uint32_t>(children.size())});
  pages_.write_bytes(old.number, std::move(children));
}

void Parts::join_small_leaves(Branch& branch) {
  size_t kept = 0;
  for (const Link next : branch.links) {
    Link* const last = kept > 0 ? &branch.links[kept - 1] : nullptr;
    if (last == nullptr || last->is_branch() || next.is_branch() || size_t{last->bytes} + next.bytes >= kLeafBytes) {
      branch.links[kept++] = next;
      continue;
    }
    const std::string more = read_leaf(next);
    note_names(branch, next.number, more, -1);
    note_names(branch, last->number, more, +1);
    pages_.write_bytes(last->number, read_leaf(*last) + ',' + more);
    pages_.write_bytes(next.number, {});
    last->children += next.children;
    last->bytes += 1 + next.bytes;
  }
  branch.links.resize(kept);
}

Link Parts::put_branch(Branch& branch) {
  join_small_leaves(branch);
  std::string bytes;
  Encoder encoder(bytes);
  encoder.u8(kBranchMark);
  encoder.u8(branch.is_object ? '{' : '[');
  encoder.bytes(branch.label);
  for (const Link& link : branch.links) {
    encoder.varint(link.number);
    encoder.varint(link.children);
    encoder.varint(link.bytes);
  }
  pages_.write_bytes(branch.number, std::move(bytes));
  if (branch.number == kRootBranch) root_ = branch.link();
  return branch.link();
}

void Parts::finish(std::string& head) {
  update_names();
  if (!pages_.context().ok()) return;
  pages_.flush();
  append_head(head, {.count = root_.bytes, .bytes = pages_.bytes(), .body = pages_.generation()});
  pages_.append_to_head(head, {});
}

// --- Names -----------------------------------------------------------------------------------------------------------

void Parts::note_names(const Branch& object, uint64_t number, std::string_view members, int change) {
  if (!object.is_object || !pages_.context().ok()) return;
  std::vector<uint64_t> hashes;
  const std::string text = object.enclose(members);
  Scanner{text}.take_children(0, [&](std::string_view name, auto) { hashes.push_back(hash_of_name(name)); });
  note_names(object, number, hashes, change);
}

void Parts::note_names(const Branch& object, uint64_t number, std::span<const uint64_t> hashes, int change) {
  std::vector<uint32_t> own;
  for (const uint64_t hash : hashes) own.push_back(hash_in(object.number, hash));
  // Names of one leaf that have the same hash share their item.
  std::ranges::sort(own);
  own.erase(std::ranges::unique(own).begin(), own.end());
  for (const uint32_t hash : own) name_changes_[{hash, number}] += change;
  pages_.context().count(hashes.size());
}

void Parts::update_names() {
  if (name_changes_.empty()) return;
  Context& context = pages_.context();
  std::vector<std::pair<NameItem, int>> changes;
  for (const auto& change : std::exchange(name_changes_, {})) {
    if (change.second != 0) changes.emplace_back(change);
  }
  const bool was_empty = !changes.empty() && names_.size() == 0;
  std::optional<uint32_t> last_hash;
  for (const auto& [name, change] : changes) {
    if (!context.ok()) return;
    std::string item = name_prefix(name.first);
    Encoder(item).varint(name.second);
    const bool comes_last = was_empty && std::exchange(last_hash, name.first) != name.first;
    if (change < 0) {
      names_.remove(item);
    } else if (comes_last) {
      names_.insert(names_.size(), item);
    } else if (!names_.find(item)) {
      names_.add(item);
    }
  }
}

}  // namespace flux::types::json
