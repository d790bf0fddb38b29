// A hierarchical navigable small world (Malkov and Yashunin) over the first nodes of some codes. It really removes
// nodes.
//
// With the inner product, half of the links follow products and half differences. By products alone, hardly a link
// would lead to a short vector, which a filter may want. By differences alone, a walk would miss the long ones.
//
// Many threads may search at once, while none writes.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/function_ref.h>

#include <optional>
#include <span>
#include <vector>

#include "base/codec.h"
#include "search/codes.h"

namespace flux::search {

class Graph {
 public:
  using Filter = absl::FunctionRef<bool(NodeId)>;
  struct Neighbour {
    float remoteness;
    NodeId node;
    bool operator<(const Neighbour& other) const { return remoteness < other.remoteness; }
    bool operator>(const Neighbour& other) const { return other < *this; }
  };

  explicit Graph(const api::VectorOptions& options);

  // The nodes below this number are linked.
  size_t size() const { return ground_.size(); }
  // Links the node size() to live ones. `chance` decides its levels.
  void link_next(const Codes& codes, uint64_t chance, Filter is_live);
  // Walks through all nodes, and collects at most `breadth` allowed ones, the nearest first. Counts its comparisons off
  // `budget`, and returns nothing if that runs out. REQUIRES: size() > 0.
  std::optional<std::vector<Neighbour>> search(const Codes& codes, Codes::Code query, size_t breadth, Filter is_allowed,
                                               size_t& budget) const;

  // Replaces the links of a node to doomed ones by links to their neighbours. Returns whether it had any.
  bool bypass(const Codes& codes, NodeId node, Filter is_doomed);
  // REQUIRES: no node that stays has a link to one that goes.
  void renumber(Renumbering numbers);
  size_t bytes() const;

  //   node  its levels | for each, from the ground up: the number of links | the linked nodes; all are varints
  void write(Encoder& out) const;
  // Fails the decoder unless it has a graph with so many nodes. REQUIRES: size() == 0.
  void read(Decoder& in, size_t nodes);

 private:
  struct Goal;
  struct Walk;

  size_t links_max(size_t level) const { return level == 0 ? 2 * links_ : links_; }
  size_t levels_of(NodeId node) const;
  // The number of links, and room for the most.
  auto* list_of(this auto& self, NodeId node, size_t level) {
    return level == 0 ? self.ground_[node] : self.upper_.find(node)->second.data() + (level - 1) * (1 + self.links_);
  }
  std::span<const NodeId> links_of(NodeId node, size_t level) const;
  void set_links(NodeId node, size_t level, std::span<const NodeId> links);
  NodeId add_node(size_t levels);

  std::optional<std::vector<Neighbour>> walk(const Goal& goal, const Walk& way, Filter is_allowed,
                                             size_t& budget) const;
  NodeId descend(const Goal& goal, size_t to_level) const;
  // Adds to `links`, which has none of the candidates.
  static void choose(const Codes& codes, NodeId node, std::span<const NodeId> candidates, size_t most,
                     std::vector<NodeId>& links);
  void link_back(const Codes& codes, NodeId from, NodeId to, size_t level);

  size_t links_;
  size_t ef_construction_;
  Slots<NodeId> ground_;
  absl::flat_hash_map<NodeId, std::vector<NodeId>> upper_;
  NodeId entry_ = 0;  // no node has more levels
};

}  // namespace flux::search
