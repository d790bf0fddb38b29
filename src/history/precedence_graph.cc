#include "history/precedence_graph.h"

#include <algorithm>
#include <deque>
#include <numeric>
#include <set>
#include <utility>

#include "base/check.h"

namespace flux::history {
namespace {

// Limits the searches for a shorter cycle, because each may visit the whole graph.
constexpr size_t kCycleSearchesMax = 16;

}  // namespace

std::vector<PrecedenceGraph::Edge> PrecedenceGraph::find_cycle() {
  index_edges();
  const Node start = find_node_on_cycle();
  if (start == nodes_) return {};
  std::vector<Edge> best = shortest_cycle_through(start);
  // The first node may be a bystander, far from the anomaly. Another node of its cycle is closer.
  for (std::set<Node> tried = {start}; best.size() > 2 && tried.size() < kCycleSearchesMax;) {
    const auto next = std::ranges::find_if(best, [&](const Edge& edge) { return !tried.contains(edge.from); });
    if (next == best.end()) break;
    tried.insert(next->from);
    std::vector<Edge> other = shortest_cycle_through(next->from);
    if (other.size() < best.size()) best = std::move(other);
  }
  return best;
}

// A counting sort by the first node of each edge.
void PrecedenceGraph::index_edges() {
  first_edge_.assign(size_t{nodes_} + 1, 0);
  for (const Edge& edge : edges_) ++first_edge_[edge.from + 1];
  std::partial_sum(first_edge_.begin(), first_edge_.end(), first_edge_.begin());
  std::vector<size_t> next = first_edge_;
  std::vector<Edge> sorted(edges_.size());
  for (const Edge& edge : edges_) sorted[next[edge.from]++] = edge;
  edges_ = std::move(sorted);
}

// A depth-first search with its own stack, because a path may be as long as the history.
PrecedenceGraph::Node PrecedenceGraph::find_node_on_cycle() const {
  enum class Visit : uint8_t { kNotYet, kOnPath, kDone };
  std::vector<Visit> visits(nodes_, Visit::kNotYet);
  std::vector<size_t> next = first_edge_;
  std::vector<Node> path;
  for (Node root = 0; root < transactions_; ++root) {
    if (visits[root] == Visit::kNotYet) path.push_back(root);
    while (!path.empty()) {
      const Node node = path.back();
      visits[node] = Visit::kOnPath;
      if (next[node] == first_edge_[node + 1]) {
        visits[node] = Visit::kDone;
        path.pop_back();
        continue;
      }
      const Node to = edges_[next[node]++].to;
      if (visits[to] == Visit::kNotYet) path.push_back(to);
      if (visits[to] != Visit::kOnPath) continue;
      // The cycle is the end of the path, so it has the path's last transaction.
      return *std::find_if(path.rbegin(), path.rend(), [this](Node each) { return each < transactions_; });
    }
  }
  return nodes_;
}

// A breadth-first search. Junctions go to the front of the queue, because they add no length.
std::vector<PrecedenceGraph::Edge> PrecedenceGraph::shortest_cycle_through(Node start) const {
  std::vector<const Edge*> reached_by(nodes_, nullptr);
  for (std::deque<Node> queue = {start}; reached_by[start] == nullptr;) {
    FLUX_CHECK(!queue.empty());
    const Node node = queue.front();
    queue.pop_front();
    for (size_t i = first_edge_[node]; i < first_edge_[node + 1]; ++i) {
      const Node to = edges_[i].to;
      if (reached_by[to] != nullptr) continue;
      reached_by[to] = &edges_[i];
      to < transactions_ ? queue.push_back(to) : queue.push_front(to);
    }
  }
  std::vector<Edge> cycle;
  do {
    Edge edge = *reached_by[cycle.empty() ? start : cycle.back().from];
    while (edge.from >= transactions_) edge.from = reached_by[edge.from]->from;
    cycle.push_back(edge);
  } while (cycle.back().from != start);
  std::ranges::reverse(cycle);
  return cycle;
}

}  // namespace flux::history
