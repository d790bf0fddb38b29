// The arithmetic of balancing: shards over groups, replicas and leaders over nodes. Pure; the same input gives the same
// result on every machine.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "api/topology.h"
#include "ctrl/config.h"

namespace flux::ctrl {

// A group, as a container of shards.
struct Bin {
  GroupId id;
  uint64_t weight = 1;
  uint64_t load = 0;  // of all its items, including those that may not move
  uint64_t tie = 0;   // breaks ties: of two otherwise equal bins the one with the lower value gets the item
};

struct Item {
  ShardId id;
  uint64_t size = 1;
  GroupId at;
};

struct Relocation {
  ShardId shard;
  GroupId from;
  GroupId to;
};

// Returns the fewest moves after which no further move helps. The fullest bin gives items to the emptiest, as long as
// each move brings the two closer by at least half an item. With items of one size and equal weights any two bins then
// differ by at most one item, and a new bin gets no more than its share.
//
// `items` are those that may move; each is in one of the bins.
std::vector<Relocation> even_out(std::vector<Bin> bins, const std::vector<Item>& items, size_t moves_max);

// Assigns each item to a new bin, the largest item first, each to the bin that is the emptiest once it has the item.
// REQUIRES: bins is not empty.
std::vector<Relocation> hand_out(std::vector<Bin> bins, std::vector<Item> items);

// How many of some nodes share the region of a node, and how many its zone. Less is better, and regions come first.
struct Crowding {
  size_t region = 0;
  size_t zone = 0;
  auto operator<=>(const Crowding&) const = default;
};
// `node` itself does not count, if it is among `others`.
Crowding crowding_of(const api::Topology& topology, NodeId node, const std::set<NodeId>& others);

// The voters of the group and the learners that will become voters, without `leaving`.
std::set<NodeId> future_voters(const api::Topology& topology, const Group& group, NodeId leaving = kNobody);

// Chooses up to `count` active nodes with the role of voters, none from `exclude` or `silent`: those with the least
// crowding by each other and by `beside` first, then those with the fewest replicas per core. Nodes that have never run
// are chosen only if the others are too few. Before the first keyspace exists this makes no difference: the nodes of a
// new cluster announce themselves in any order.
std::vector<NodeId> choose_nodes(const Config& config, size_t count, const std::set<NodeId>& exclude,
                                 const std::set<NodeId>& silent, const api::Topology& topology,
                                 std::set<NodeId> beside);
// Returns those voters that answer in the best preferred region that has one; all voters if there is no such region.
std::set<NodeId> preferred_leaders(const api::Topology& topology, const std::set<NodeId>& voters,
                                   const std::set<NodeId>& silent);
// Returns the voter whose node should lead the fewest groups per core. REQUIRES: voters is not empty.
NodeId choose_leader(const Config& config, GroupId group, const std::set<NodeId>& voters);

}  // namespace flux::ctrl
