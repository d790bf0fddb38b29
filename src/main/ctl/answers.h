// Reads the nodes' answers over HTTP, which are JSON.
#pragma once

#include <boost/json.hpp>
#include <map>
#include <string>
#include <string_view>

#include "main/ctl/commands.h"

namespace flux::main::ctl {

namespace json = boost::json;

// These return a field of an answer. If an older server lacks the field, they return "", 0, false or an empty list.
std::string text(const json::object& object, std::string_view name);
uint64_t number(const json::object& object, std::string_view name);
bool flag(const json::object& object, std::string_view name);
const json::array& list(const json::object& object, std::string_view name);
// The bytes under `name`, or those of `name`_base64.
std::string bytes_of(const json::object& object, const std::string& name);

Result<json::object> parse_object(const std::string& body);

// GET /status.
Result<json::object> node_status(const Common& common);
// GET /cluster; `config` 0: the newest configuration.
Result<json::object> cluster_view(const Common& common, uint64_t config = 0);

// Replaces the measured values of the shards in a view. They come from replicas and are most accurate at leaders, so
// each leader is asked for the shards of its groups. If a leader does not answer, the values of the view stay.
void measure_at_leaders(const Common& common, json::object& view);

// The sizes of shards and groups, as measured at their leaders. They tell how much a plan has to copy before its steps
// have begun. 0: not known.
class Sizes {
 public:
  Sizes(const Common& common, json::object view);
  uint64_t of_shard(uint64_t shard) const;
  uint64_t of_group(uint64_t group) const;

 private:
  std::map<uint64_t, uint64_t> shards_;
  std::map<uint64_t, uint64_t> groups_;
};

// Sums over the steps of a plan.
struct Totals {
  uint64_t steps = 0;
  uint64_t ended = 0;
  uint64_t bytes_done = 0;
  uint64_t bytes_total = 0;  // an estimate
  std::string reason;        // of the first step that failed
};
Totals totals_of(const json::object& plan, const Sizes& sizes);
// The bytes that a step has to copy; 0: not known.
uint64_t bytes_of(const json::object& step, const Sizes& sizes);

// The element with this id; null if there is none.
const json::object* with_id(const json::array& elements, uint64_t id);
// Finds a node by id or name in the "nodes" of a status or a view. kNotFound lists the nodes that exist.
Result<uint64_t> node_id(const json::object& answer, const std::string& wanted);
// The name of a node, or its id if the name is unknown; "-" for id 0.
std::string node_name(const json::object& answer, uint64_t id);
// "n1,n2,n3"; "-" if there are none.
std::string node_names(const json::object& answer, const json::array& ids);

}  // namespace flux::main::ctl
