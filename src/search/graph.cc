#include "search/graph.h"

#include <algorithm>
#include <queue>
#include <ranges>

namespace flux::search {
namespace {

constexpr size_t kLevelsMax = 24;

void keep_each_once(std::vector<NodeId>& nodes) {
  std::ranges::sort(nodes);
  nodes.erase(std::ranges::unique(nodes).begin(), nodes.end());
}

}  // namespace

// A walk goes to a query or to a node, by the metric or by differences.
struct Graph::Goal {
  const Codes& codes;
  Codes::Code code;
  bool is_by_metric;

  Neighbour measure(NodeId node) const {
    return {is_by_metric ? codes.remoteness(code, codes[node]) : codes.separation(code, codes[node]), node};
  }
  std::vector<Neighbour> sorted(std::span<const NodeId> nodes) const {
    std::vector<Neighbour> all;
    all.reserve(nodes.size());
    for (const NodeId node : nodes) all.push_back(measure(node));
    std::ranges::sort(all, std::less());
    return all;
  }
};

struct Graph::Walk {
  NodeId start;
  size_t level;
  size_t breadth;
};

Graph::Graph(const api::VectorOptions& options)
    : links_(options.links),
      ef_construction_(std::max(options.ef_construction, options.links)),
      ground_(1 + links_max(0)) {}

size_t Graph::levels_of(NodeId node) const {
  const auto lists = upper_.find(node);
  return 1 + (lists == upper_.end() ? 0 : lists->second.size() / (1 + links_));
}

std::span<const NodeId> Graph::links_of(NodeId node, size_t level) const {
  const NodeId* const list = list_of(node, level);
  return {list + 1, list[0]};
}

void Graph::set_links(NodeId node, size_t level, std::span<const NodeId> links) {
  NodeId* const list = list_of(node, level);
  list[0] = static_cast<NodeId>(links.size());
  std::ranges::copy(links, list + 1);
}

NodeId Graph::add_node(size_t levels) {
  const auto node = static_cast<NodeId>(size());
  ground_.resize(node + 1);
  if (levels > 1) upper_[node].resize((levels - 1) * (1 + links_));
  return node;
}

// --- Searching -------------------------------------------------------------------------------------------------------

std::optional<std::vector<Graph::Neighbour>> Graph::walk(const Goal& goal, const Walk& way, Filter is_allowed,
                                                         size_t& budget) const {
  std::priority_queue<Neighbour, std::vector<Neighbour>, std::greater<>> open;
  std::vector<Neighbour> best;  // a heap, with the worst one first
  Bitmap seen(size());
  seen.add(way.start);
  for (std::vector<NodeId> next{way.start};;) {
    if (budget < next.size()) return std::nullopt;
    budget -= next.size();
    for (const NodeId node : next) {
      const Neighbour found = goal.measure(node);
      if (best.size() == way.breadth && !(found < best.front())) continue;
      open.push(found);
      if (!is_allowed(node)) continue;
      if (best.size() == way.breadth) std::ranges::pop_heap(best, std::less()), best.pop_back();
      best.push_back(found), std::ranges::push_heap(best, std::less());
    }
    if (open.empty() || (best.size() == way.breadth && best.front() < open.top())) break;
    next.clear();
    for (const NodeId node : links_of(open.top().node, way.level)) {
      if (seen.has(node)) continue;
      seen.add(node), next.push_back(node);
      for (size_t line = 0; line < 4; ++line) __builtin_prefetch(goal.codes[node] + line * 16);
    }
    open.pop();
  }
  std::ranges::sort_heap(best, std::less());
  return best;
}

NodeId Graph::descend(const Goal& goal, size_t to_level) const {
  Neighbour at = goal.measure(entry_);
  for (size_t level = levels_of(entry_) - 1; level > to_level;) {
    const NodeId before = at.node;
    for (const NodeId node : links_of(before, level)) at = std::min(at, goal.measure(node));
    if (at.node == before) --level;
  }
  return at.node;
}

std::optional<std::vector<Graph::Neighbour>> Graph::search(const Codes& codes, Codes::Code query, size_t breadth,
                                                           Filter is_allowed, size_t& budget) const {
  const Goal goal{codes, query, true};
  return walk(goal, {descend(goal, 0), 0, breadth}, is_allowed, budget);
}

// --- Linking ---------------------------------------------------------------------------------------------------------

// Takes the nearest candidates that are not nearer to a chosen node. So the links of a node lead in many directions.
void Graph::choose(const Codes& codes, NodeId node, std::span<const NodeId> candidates, size_t most,
                   std::vector<NodeId>& links) {
  std::vector<NodeId> by_product;
  if (codes.has_products()) {
    const std::vector<Neighbour> sorted = Goal{codes, codes[node], true}.sorted(candidates);
    for (const Neighbour& each : sorted | std::views::take((most - links.size()) / 2)) by_product.push_back(each.node);
  }
  for (const Neighbour& each : Goal{codes, codes[node], false}.sorted(candidates)) {
    if (links.size() + by_product.size() >= most) break;
    const auto hides = [&](NodeId other) { return codes.separation(codes[other], codes[each.node]) < each.remoteness; };
    if (std::ranges::any_of(links, hides)) continue;
    std::erase(by_product, each.node);
    links.push_back(each.node);
  }
  links.append_range(by_product);
}

void Graph::link_next(const Codes& codes, uint64_t chance, Filter is_live) {
  size_t levels = 1;
  for (; levels < kLevelsMax && chance % links_ == 0; chance /= links_) ++levels;
  const NodeId node = add_node(levels);
  if (node == 0) return;
  const Goal goal{codes, codes[node], false};
  NodeId start = descend(goal, levels - 1);
  for (size_t level = std::min(levels, levels_of(entry_)), budget = SIZE_MAX; level-- > 0;) {
    std::vector<NodeId> near, links;
    const auto add_near = [&](const Goal& to, size_t breadth) {
      const std::vector<Neighbour> found = *walk(to, {start, level, breadth}, is_live, budget);
      for (const Neighbour& each : found) near.push_back(each.node);
    };
    add_near(goal, ef_construction_);
    if (near.empty()) near.push_back(start);  // or no walk would reach the node
    start = near.front();
    if (codes.has_products()) add_near({codes, codes[node], true}, ef_construction_ / 4 + links_);
    keep_each_once(near);
    choose(codes, node, near, links_, links);
    set_links(node, level, links);
    for (const NodeId each : links) link_back(codes, each, node, level);
  }
  if (levels > levels_of(entry_)) entry_ = node;
}

void Graph::link_back(const Codes& codes, NodeId from, NodeId to, size_t level) {
  if (std::ranges::contains(links_of(from, level), to)) return;
  std::vector<NodeId> links(std::from_range, links_of(from, level));
  links.push_back(to);
  if (links.size() > links_max(level)) choose(codes, from, std::exchange(links, {}), links_max(level), links);
  set_links(from, level, links);
}

// --- Removing --------------------------------------------------------------------------------------------------------

bool Graph::bypass(const Codes& codes, NodeId node, Filter is_doomed) {
  bool has_changed = false;
  for (size_t level = 0, levels = levels_of(node); level < levels; ++level) {
    const std::span<const NodeId> old = links_of(node, level);
    if (std::ranges::none_of(old, is_doomed)) continue;
    std::vector<NodeId> links, others;
    for (const NodeId each : old) is_doomed(each) ? others.append_range(links_of(each, level)) : links.push_back(each);
    keep_each_once(others);
    std::erase_if(others,
                  [&](NodeId each) { return each == node || is_doomed(each) || std::ranges::contains(links, each); });
    const size_t kept = links.size();
    choose(codes, node, others, old.size(), links);
    set_links(node, level, links);
    for (const NodeId each : std::span(links).subspan(kept)) link_back(codes, each, node, level);
    has_changed = true;
  }
  return has_changed;
}

void Graph::renumber(Renumbering numbers) {
  ground_.renumber(numbers);
  for (auto& [node, lists] : std::exchange(upper_, {})) {
    if (numbers[node] != kNoNumber) upper_.emplace(numbers[node], std::move(lists));
  }
  entry_ = 0;
  for (NodeId node = 0; node < size(); ++node) {
    const size_t levels = levels_of(node);
    if (levels > 1 && levels > levels_of(entry_)) entry_ = node;
    for (size_t level = 0; level < levels; ++level) {
      NodeId* const list = list_of(node, level);
      for (NodeId& each : std::span(list + 1, list[0])) each = numbers[each];
    }
  }
}

size_t Graph::bytes() const {
  return ground_.bytes() + upper_.capacity() * sizeof(*upper_.begin()) + upper_.size() * (1 + links_) * sizeof(NodeId);
}

// --- Saving ----------------------------------------------------------------------------------------------------------

void Graph::write(Encoder& out) const {
  for (NodeId node = 0; node < size(); ++node) {
    const size_t levels = levels_of(node);
    out.varint(levels);
    for (size_t level = 0; level < levels; ++level) {
      out.varint(links_of(node, level).size());
      for (const NodeId each : links_of(node, level)) out.varint(each);
    }
  }
}

void Graph::read(Decoder& in, size_t nodes) {
  for (std::vector<NodeId> links; size() < nodes;) {
    const uint64_t levels = in.varint();
    if (levels == 0 || levels > kLevelsMax) return in.fail();
    const NodeId node = add_node(levels);
    if (levels > levels_of(entry_)) entry_ = node;
    for (size_t level = 0; level < levels; ++level) {
      links.resize(in.count());
      for (NodeId& each : links) each = static_cast<NodeId>(std::min<uint64_t>(in.varint(), nodes));
      if (links.size() > links_max(level) || std::ranges::contains(links, nodes)) return in.fail();
      set_links(node, level, links);
    }
  }
  for (const auto& [node, lists] : upper_) {
    for (size_t level = 1; level < levels_of(node); ++level) {
      const auto lacks_level = [&](NodeId each) { return levels_of(each) <= level; };
      if (std::ranges::any_of(links_of(node, level), lacks_level)) return in.fail();
    }
  }
}

}  // namespace flux::search
