#include "types/tree.h"

#include <algorithm>

namespace flux::types {
namespace {

// A smaller page is merged with a neighbour, if both together stay below the second size.
constexpr size_t kSmallPageBytes = Page::kBytesTarget / 3;
constexpr size_t kMergedBytesMax = Page::kBytesTarget * 5 / 6;
// A longer walk does not keep its leaves.
constexpr uint64_t kShortWalk = 256;

struct Child {
  uint64_t number = 0;
  uint64_t count = 0;
  Item separator;
};

inline Child child_at(const Page& inner, size_t place) {
  const Item item = inner.item(place);
  if (item.bytes.size() < 2 * kNumberBytes) return {};
  return {.number = get_number(item.bytes.data()),
          .count = get_number(item.bytes.data() + kNumberBytes),
          .separator = {item.bytes.substr(2 * kNumberBytes), item.is_cut}};
}

void insert_child(Page& inner, size_t place, const Child& child) {
  std::string bytes(2 * kNumberBytes, '\0');
  put_number(bytes.data(), child.number);
  put_number(bytes.data() + kNumberBytes, child.count);
  inner.insert(place, {bytes.append(child.separator.bytes), child.separator.is_cut});
}

void set_count(Page& inner, size_t place, uint64_t count) {
  const std::string_view item = inner.item(place).bytes;
  if (item.size() < 2 * kNumberBytes) return;
  put_number(inner.bytes().data() + (item.data() - inner.bytes().data()) + kNumberBytes, count);
}

// The true count of a child, if the page has `total` elements.
[[gnu::always_inline]] inline uint64_t count_at(const Page& inner, size_t place, uint64_t total) {
  return inner.number_in(place, kNumberBytes) + (place == inner.loose() ? total - inner.total() : 0);
}

// REQUIRES: no count of the page is out of date.
uint64_t recount(Page& page) {
  if (page.level() == 0) return page.size();
  uint64_t total = 0;
  for (size_t i = 0; i < page.size(); ++i) total += child_at(page, i).count;
  page.set_total(total, 0);
  return total;
}

Item shortest_separator(Item lower, Item upper) {
  const std::string_view below = Pages::beginning_of(lower), above = Pages::beginning_of(upper);
  const auto same = static_cast<size_t>(std::ranges::mismatch(below, above).in1 - below.begin());
  const bool differs = same < above.size() && (same < below.size() || !lower.is_cut);
  return {.bytes = above.substr(0, differs ? same + 1 : same), .is_cut = !differs};
}

}  // namespace

Span Span::of_indexes(int64_t first, int64_t last, uint64_t size) {
  const auto count = static_cast<int64_t>(size);
  first = first < 0 ? std::max<int64_t>(first + count, 0) : first;
  last = last < 0 ? last + count : std::min(last, count - 1);
  return first > last ? Span() : Span{static_cast<uint64_t>(first), static_cast<uint64_t>(last - first + 1)};
}

uint64_t Span::count_max(int64_t first, int64_t last) {
  if ((first < 0) != (last < 0)) return UINT64_MAX;
  return first > last ? 0 : static_cast<uint64_t>(last - first) + 1;
}

Span Span::limit(Direction direction, uint64_t skipped, uint64_t most) const {
  if (skipped >= count) return {};
  const uint64_t taken = std::min(most, count - skipped);
  return {direction == Direction::kForward ? first + skipped : first + count - skipped - taken, taken};
}

std::string key_after(std::string_view prefix) {
  std::string key(prefix.substr(0, prefix.find_last_not_of('\xFF') + 1));
  if (!key.empty()) key.back() = static_cast<char>(static_cast<uint8_t>(key.back()) + 1);
  return key;
}

// --- Finding ---------------------------------------------------------------------------------------------------------

Tree::Path Tree::root_path() const {
  const Page& root = pages_.read(shape_.root);
  pages_.context().count();
  if (!pages_.context().ok()) return {};
  return {Step{.number = shape_.root, .page = &root, .total = total_of(root), .place = 0}};
}

// Adds the child that the last step has chosen.
bool Tree::descend(Path& path, Page* scratch) const {
  const Step parent = path.back();
  const uint64_t number = parent.page->number_in(parent.place, 0);
  const uint64_t total = count_at(*parent.page, parent.place, parent.total);
  const bool is_leaf = parent.page->level() == 1;
  const Page& page = is_leaf && scratch != nullptr ? pages_.peek(number, *scratch) : pages_.read(number);
  if (page.size() == 0 || page.level() != parent.page->level() - 1 || (is_leaf && page.size() != total)) {
    pages_.fail_as_damaged();
    path.clear();
    return false;
  }
  path.push_back({.number = number, .page = &page, .total = total, .place = 0});
  return true;
}

// The position after the last element leads to the end of the last leaf.
Tree::Path Tree::path_to(uint64_t position, Page* scratch) const {
  Path path = root_path();
  while (!path.empty() && path.back().page->level() > 0) {
    Step& step = path.back();
    const Page& page = *step.page;
    if (position <= step.total / 2) {
      for (uint64_t count = 0; step.place + 1 < page.size(); ++step.place, position -= count) {
        count = count_at(page, step.place, step.total);
        if (position < count) break;
      }
    } else {
      step.place = page.size() - 1;
      uint64_t first = step.total - count_at(page, step.place, step.total);
      while (step.place > 0 && position < first) first -= count_at(page, --step.place, step.total);
      position -= first;
    }
    descend(path, scratch);
  }
  if (!path.empty()) path.back().place = std::min<uint64_t>(position, path.back().page->size());
  return path;
}

bool Tree::is_at_or_after(const Page& inner, size_t place, std::string_view key) const {
  Child child = child_at(inner, place);
  if (!child.separator.is_cut || !key.starts_with(child.separator.bytes)) return child.separator.bytes <= key;
  for (uint8_t level = inner.level(); level-- > 0;) {
    const Page& page = pages_.read(child.number);
    if (page.size() == 0 || page.level() != level) break;
    if (level == 0) return pages_.compare(page.item(0), key) <= 0;
    child = child_at(page, 0);
  }
  pages_.fail_as_damaged();
  return false;
}

// The place in the leaf is that of the first element that is not below the key. It may be the end of the leaf.
Tree::Path Tree::path_to(std::string_view key) const {
  Path path = root_path();
  while (!path.empty()) {
    Step& step = path.back();
    const bool is_leaf = step.page->level() == 0;
    size_t low = is_leaf ? 0 : 1, high = step.page->size();
    while (low < high) {
      const size_t middle = (low + high) / 2;
      const bool is_later =
          is_leaf ? pages_.compare(step.page->item(middle), key) < 0 : is_at_or_after(*step.page, middle, key);
      is_later ? low = middle + 1 : high = middle;
    }
    step.place = is_leaf ? low : low - 1;
    if (is_leaf) break;
    descend(path, nullptr);
  }
  return path;
}

uint64_t Tree::rank(std::string_view key) const {
  uint64_t below = 0;
  for (const Step& step : path_to(key)) {
    if (step.page->level() == 0) return below + step.place;
    for (size_t i = 0; i < step.place; ++i) below += count_at(*step.page, i, step.total);
  }
  return 0;
}

Span Tree::span_of(std::string_view prefix) const {
  const std::string end = key_after(prefix);
  return Span::between(rank(prefix), end.empty() ? size() : rank(end));
}

std::optional<std::string> Tree::find(std::string_view prefix) const {
  const Path path = path_to(prefix);
  if (path.empty()) return std::nullopt;
  const Step& leaf = path.back();
  std::string buffer;
  std::string element = leaf.place < leaf.page->size()
                            ? std::string(pages_.element_of(leaf.page->item(leaf.place), buffer))
                            : at(rank(prefix));
  return !element.empty() && element.starts_with(prefix) ? std::optional(std::move(element)) : std::nullopt;
}

std::string Tree::at(uint64_t position) const {
  Walk one = walk({position, 1});
  return one.is_done() ? std::string() : std::string(*one.begin());
}

Tree::Walk::Walk(const Tree& tree, Span span, Direction direction)
    : tree_(tree), is_forward_(direction == Direction::kForward), is_long_(span.count > kShortWalk) {
  const uint64_t size = tree.size();
  left_ = span.first < size ? std::min(span.count, size - span.first) : 0;
  position_ = is_forward_ ? span.first : span.first + left_ - 1;
  if (left_ > 0) find_leaf();
}

void Tree::Walk::find_leaf() {
  const Path path = tree_.path_to(position_, is_long_ ? &scratch_ : nullptr);
  if (path.empty() || path.back().place >= path.back().page->size()) return tree_.pages_.fail_as_damaged();
  leaf_ = path.back().page;
  place_ = path.back().place;
  tree_.pages_.context().count(std::min<uint64_t>(left_, leaf_->size()) / 2);
}

void Tree::Walk::step() {
  if (--left_ == 0) return;
  is_forward_ ? ++position_ : --position_;
  if ((is_forward_ ? ++place_ : --place_) >= leaf_->size()) find_leaf();
}

// --- Changing --------------------------------------------------------------------------------------------------------

void Tree::insert(uint64_t position, std::string_view element) {
  const Item item = pages_.keep(element, shape_.cutting, 0, cut_);
  Path path = path_to(position);
  insert_at(path, item);
}

Item Tree::add(std::string_view element, uint32_t place) {
  const Item item = pages_.keep(element, shape_.cutting, place, cut_);
  Path path = path_to(element);
  insert_at(path, item);
  return item;
}

void Tree::remove(std::string_view element) {
  Path path = path_to(element);
  erase_at(path, 1);
}

void Tree::replace(std::string_view old, std::string_view element) {
  const Item item = pages_.keep(element, shape_.cutting, 0, cut_);
  const Path path = path_to(old);
  if (path.empty()) return;
  const Step& last = path.back();
  if (last.place >= last.page->size()) return pages_.fail_as_damaged();
  Page& leaf = pages_.change(last.number);
  pages_.release(leaf.item(last.place));
  leaf.erase(last.place, 1);
  leaf.insert(last.place, item);
  split_full(path, Edge::kNone);
}

void Tree::erase(Span span) {
  while (span.count > 0 && pages_.context().ok()) {
    Path path = path_to(span.first);
    if (path.empty()) return;
    const size_t count = std::min<uint64_t>(span.count, path.back().page->size() - path.back().place);
    erase_at(path, count);
    span.count -= count;
  }
}

// `count`: the elements that are about to be erased.
Tree::Edge Tree::edge_of(const Path& path, size_t count) {
  const auto is_last = [&](const Step& step) {
    return step.place + (step.page->level() == 0 ? count : 1) == step.page->size();
  };
  if (std::ranges::all_of(path, is_last)) return Edge::kBack;
  return std::ranges::all_of(path, [](const Step& step) { return step.place == 0; }) ? Edge::kFront : Edge::kNone;
}

// Brings the counts of an inner page up to date, and makes the step's child the loose one.
Page& Tree::tighten(const Step& step) {
  Page& page = pages_.change(step.number);
  if (page.level() == 0) return page;
  if (page.loose() < page.size()) set_count(page, page.loose(), count_at(page, page.loose(), step.total));
  page.set_total(step.total, step.place);
  return page;
}

// `by` may be the complement of a negative number.
void Tree::count_change(Path& path, uint64_t by) {
  for (Step& step : path) {
    if (step.page->level() > 0 && step.page->loose() != step.place) tighten(step);
    step.total += by;
  }
  tighten(path.front());
}

void Tree::insert_at(Path& path, Item item) {
  if (path.empty()) return;
  const Edge edge = edge_of(path, 0);
  pages_.change(path.back().number).insert(path.back().place, item);
  count_change(path, 1);
  split_full(path, edge);
}

void Tree::split_full(const Path& path, Edge edge) {
  for (size_t depth = path.size() - 1; path[depth].page->bytes().size() > Page::kBytesTarget; --depth) {
    if (path[depth].page->size() < 2) return;
    if (depth > 0) {
      split(path[depth - 1], path[depth], edge);
      continue;
    }
    Page& root = pages_.change(shape_.root);
    Step old = path.front();
    old.number = pages_.add(std::exchange(root, Page(root.level() + 1)));
    insert_child(root, 0, {.number = old.number, .count = old.total});
    recount(root);
    return split({.number = shape_.root, .page = &root, .total = old.total, .place = 0}, old, edge);
  }
}

// At an edge the old elements stay together, so that a sequence that grows there has full pages.
void Tree::split(const Step& parent, const Step& child, Edge edge) {
  Page& lower = tighten(child);
  Page upper = lower.split(edge == Edge::kNone ? lower.middle() : edge == Edge::kFront ? 1 : lower.size() - 1);
  Child added{.count = recount(upper)};
  if (shape_.is_sorted) {
    added.separator = upper.level() > 0 ? child_at(upper, 0).separator
                                        : shortest_separator(lower.item(lower.size() - 1), upper.item(0));
  }
  const std::string separator(added.separator.bytes);
  added.separator.bytes = separator;
  added.number = pages_.add(std::move(upper));
  Page& inner = tighten(parent);
  set_count(inner, parent.place, recount(lower));
  insert_child(inner, parent.place + 1, added);
}

void Tree::erase_at(Path& path, size_t count) {
  if (path.empty()) return;
  const Step& last = path.back();
  if (count == 0 || last.place + count > last.page->size()) return pages_.fail_as_damaged();
  // A page at an edge is likely to empty soon.
  const bool may_merge = edge_of(path, count) == Edge::kNone;
  Page& leaf = pages_.change(last.number);
  for (size_t i = 0; i < count; ++i) pages_.release(leaf.item(last.place + i));
  leaf.erase(last.place, count);
  count_change(path, -count);
  for (size_t depth = path.size() - 1; depth > 0; --depth) {
    const Step& parent = path[depth - 1];
    if (path[depth].page->size() == 0) {
      tighten(parent).erase(parent.place, 1);
    } else if (!may_merge || path[depth].page->bytes().size() >= kSmallPageBytes || !merge(parent)) {
      break;
    }
  }
  shrink_root();
}

// Merges the step's child with its smaller neighbour, if they fit into one page.
bool Tree::merge(const Step& parent) {
  const Page& inner = *parent.page;
  const auto bytes_at = [&](size_t place) {
    return place < inner.size() ? pages_.read(child_at(inner, place).number).bytes().size() : Page::kBytesMax;
  };
  const size_t first = bytes_at(parent.place - 1) < bytes_at(parent.place + 1) ? parent.place - 1 : parent.place;
  if (bytes_at(first) + bytes_at(first + 1) > kMergedBytesMax) return false;
  Page& changed = tighten(parent);
  const Child left = child_at(changed, first), right = child_at(changed, first + 1);
  Page& lower = tighten({.number = left.number, .page = nullptr, .total = left.count, .place = 0});
  Page& upper = tighten({.number = right.number, .page = nullptr, .total = right.count, .place = 0});
  if (&lower == &upper || upper.size() == 0 || lower.level() != upper.level()) return pages_.fail_as_damaged(), false;
  if (upper.level() > 0) {  // the separator of a first child is not kept up to date
    const Child oldest = child_at(upper, 0);
    insert_child(lower, lower.size(), {.number = oldest.number, .count = oldest.count, .separator = right.separator});
    upper.erase(0, 1);
  }
  lower.append(std::exchange(upper, {}));
  set_count(changed, first, recount(lower));
  changed.erase(first + 1, 1);
  return true;
}

void Tree::shrink_root() {
  for (Page& root = pages_.change(shape_.root); root.level() > 0 && root.size() == 1;) {
    const Child only = child_at(root, 0);
    Page& child = tighten({.number = only.number, .page = nullptr, .total = only.count, .place = 0});
    if (child.level() != root.level() - 1) return pages_.fail_as_damaged();
    root = std::exchange(child, {});
  }
}

}  // namespace flux::types
