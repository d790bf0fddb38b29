// Splits a request for several groups into one part for each, and merges the answers. Pure.
//
// The commands of one part take effect together, at one index of its group's log. The parts are independent of each
// other.
#pragma once

#include <vector>

#include "api/kv_service.h"
#include "client/routing_map.h"

namespace flux::client {

struct WritePart {
  GroupId group;
  // Whether the part must go to this group even if shards move: some of its commands have no keys.
  bool bound() const;
  std::vector<api::Command> commands;  // they point into the request
  std::vector<size_t> places;          // the place of each command in the request
};

// Returns the group that can serve the whole request; kNoGroup if there is none, or none is known.
GroupId single_group(const RoutingMap& map, const api::WriteRequest& request);
// Checks whether a request in a session may be carried out: all its keys must have the same slot, or be the same key in
// a range keyspace. Such keys stay together when shards move, so the reply that is kept for a retry covers the whole
// request. kCrossShard if the keys differ; kInvalidArgument if it names another keyspace.
Status check_session(const api::WriteRequest& request);
// Returns one part per group, ascending. kUnavailable: the keys have no known owner. kCrossShard: the request must take
// effect as a whole, but its keys are in several groups.
Result<std::vector<WritePart>> split_write(const RoutingMap& map, const api::WriteRequest& request);

// Merges the answers to the parts of a write.
class WriteMerge {
 public:
  WriteMerge(size_t commands, size_t parts);
  void add(const WritePart& part, api::WriteReply reply);
  bool complete() const { return left_ == 0; }
  // Returns the merged answer. An error is definite only if no part took effect. REQUIRES: complete().
  api::WriteReply take();

 private:
  api::WriteReply merged_;
  Status failure_;  // the first error, or a later one with unknown outcome
  size_t left_;
  bool some_happened_ = false;  // some part took effect, or may have
};

struct ReadPart {
  GroupId group;
  std::vector<std::string_view> keys;
  std::vector<size_t> places;
};
GroupId single_group(const RoutingMap& map, api::KeyspaceRef keyspace, const api::GetRequest& request);
Result<std::vector<ReadPart>> split_get(const RoutingMap& map, api::KeyspaceRef keyspace,
                                        const api::GetRequest& request);

}  // namespace flux::client
