// The table of the changes that operators can request, and the fields of their other requests.
#pragma once

#include <span>
#include <string>
#include <string_view>

#include "admin/fields.h"
#include "api/cluster.h"

namespace flux::admin {

struct Change {
  api::ClusterRequest request;  // has the defaults of the optional fields
  // "shard/move" is POST /cluster/shard/move, `fluxctl shard move`, and shard_move in gRPC's ChangeRequest.
  std::string_view path;
  std::string_view summary;
  // fluxctl prints this afterwards; {NAME} stands for a field. Empty: the command in main/ctl has its own words.
  std::string_view done = {};
  bool starts_plan = false;  // the command has --wait
  bool needs_yes = false;    // the command changes nothing without --yes
};

// One row for each alternative of api::ClusterRequest.
std::span<const Change> changes();
const Change& change_of(const api::ClusterRequest& request);
// Null if no row has the path.
const Change* find_change(std::string_view path);

// Reads the JSON of a request. kInvalidArgument names the field that is wrong.
Result<api::ClusterChange> parse_change(const Change& change, std::string_view body);
// The JSON of a request. It lacks the optional fields that have their defaults, which an older node may not know.
json::object body_of(const api::ClusterChange& change);
// The JSON Schema of a request.
json::object body_schema(const Change& change);

// --- Requests that the controller does not decide --------------------------------------------------------------------

// POST /leader/transfer
struct TransferLeader {
  GroupId group{1};
  NodeId target;
};
void describe(TransferLeader& transfer, Fields& io);

// POST /cluster/clock/repair
struct RepairClock {
  GroupId group{1};
  Version raise_to;
};
void describe(RepairClock& repair, Fields& io);

}  // namespace flux::admin
