// Reads the nodes' answers over HTTP, which are JSON.
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <boost/json.hpp>
#include <map>
#include <string>
#include <string_view>

#include "main/ctl/commands.h"

namespace flux::main::ctl {

namespace json = boost::json;

// These return a field of an answer that is no view of admin/views.h. If the field is missing, they return "", 0, false
// or an empty list.
std::string text(const json::object& object, std::string_view name);
uint64_t number(const json::object& object, std::string_view name);
bool flag(const json::object& object, std::string_view name);
const json::array& list(const json::object& object, std::string_view name);
// The bytes under `name`, or those of `name`_base64.
std::string bytes_of(const json::object& object, const std::string& name);

Result<json::object> parse_object(const std::string& body);

// Prints one line. Always OK.
Status show_json(const json::value& value);
// An error that names these nodes, unless there are none. Call it after showing what the others have said.
Status check_none_is_missing(const std::vector<std::string>& nodes);
// A number or an id as a cell of a table.
std::string cell(const auto& value) { return fmt::format("{}", value); }

// GET /cluster; `config` 0: the newest configuration.
Result<api::ClusterView> cluster_view(const Common& common, uint64_t config = 0);

// Replaces the measured values of the shards in a view. They come from replicas and are most accurate at leaders, so
// each leader is asked for the shards of its groups. If a leader does not answer, the values of the view stay.
void measure_at_leaders(const Common& common, api::ClusterView& view);

// The sizes of shards and groups, as measured at their leaders. They tell how much a plan has to copy before its steps
// have begun. 0: not known.
class Sizes {
 public:
  Sizes(const Common& common, api::ClusterView view);
  // The bytes that a step has to copy.
  uint64_t of(const api::StepView& step) const;

 private:
  std::map<ShardId, uint64_t> shards_;
  std::map<GroupId, uint64_t> groups_;
};

// Sums over the steps of a plan.
struct Totals {
  uint64_t steps = 0;
  uint64_t ended = 0;
  uint64_t bytes_done = 0;
  uint64_t bytes_total = 0;  // an estimate
  std::string reason;        // of the first step that failed
};
Totals totals_of(const api::PlanView& plan, const Sizes& sizes);

// The element with this id; null if there is none.
template <typename T>
const T* with_id(const std::vector<T>& elements, decltype(T::id) id) {
  const auto found = std::ranges::find(elements, id, &T::id);
  return found == elements.end() ? nullptr : &*found;
}
const api::NodeView* with_id(const std::vector<api::NodeView>& nodes, NodeId id);
// Finds a node by id or name. kNotFound lists the nodes that exist.
Result<NodeId> node_id(const api::ClusterView& view, const std::string& wanted);
// The name of a node, or its id if the name is unknown; "-" for kNobody.
std::string node_name(const api::ClusterView& view, NodeId id);
// "n1,n2,n3"; "-" if there are none.
std::string node_names(const api::ClusterView& view, const std::vector<NodeId>& ids);
std::string http_address(const api::NodeRecord& node);

}  // namespace flux::main::ctl
