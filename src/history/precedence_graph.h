// A directed graph of "must precede", and the search for a short cycle in it.
//
// Besides transactions, the graph has junctions. A junction connects m predecessors with n successors by m + n edges
// instead of m * n. Junctions do not count in the length of a cycle.
#pragma once

#include <cstdint>
#include <vector>

namespace flux::history {

class PrecedenceGraph {
 public:
  using Node = uint32_t;
  struct Edge {
    Node from = 0;
    Node to = 0;
    uint32_t label = 0;  // for the caller
  };

  // The nodes below `transactions` are transactions.
  explicit PrecedenceGraph(size_t transactions)
      : transactions_(static_cast<Node>(transactions)), nodes_(transactions_) {}

  Node add_junction() { return nodes_++; }
  // Ignores an edge from a node to itself. REQUIRES: junctions alone form no cycle.
  void add(const Edge& edge) {
    if (edge.from != edge.to) edges_.push_back(edge);
  }

  // Returns a cycle of transactions, or nothing if there is none. A path through junctions becomes one edge, with the
  // label of its last edge. The cycle is short, but not always the shortest. Takes linear time.
  std::vector<Edge> find_cycle();

 private:
  void index_edges();
  // Returns a transaction that is on a cycle; `nodes_` if there is none.
  Node find_node_on_cycle() const;
  // REQUIRES: `start` is on a cycle.
  std::vector<Edge> shortest_cycle_through(Node start) const;

  const Node transactions_;
  Node nodes_;
  std::vector<Edge> edges_;
  std::vector<size_t> first_edge_;  // node n has the edges from first_edge_[n] to before first_edge_[n + 1]
};

}  // namespace flux::history
