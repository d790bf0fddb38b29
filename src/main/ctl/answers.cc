#include "main/ctl/answers.h"

#include <absl/strings/escaping.h>
#include <fmt/core.h>

#include <fmt/format.h>
#include <algorithm>
#include <map>
#include <optional>

namespace flux::main::ctl {

std::string text(const json::object& object, std::string_view name) {
  const json::value* value = object.if_contains(name);
  if (value == nullptr) return "";
  return value->is_string() ? std::string(value->get_string()) : json::serialize(*value);
}

uint64_t number(const json::object& object, std::string_view name) {
  const json::value* value = object.if_contains(name);
  if (value == nullptr || !value->is_number()) return 0;
  boost::system::error_code error;
  const auto found = value->to_number<uint64_t>(error);
  return error ? 0 : found;
}

bool flag(const json::object& object, std::string_view name) {
  const json::value* value = object.if_contains(name);
  return value != nullptr && value->is_bool() && value->get_bool();
}

const json::array& list(const json::object& object, std::string_view name) {
  static const json::array kEmpty;
  const json::value* value = object.if_contains(name);
  return value != nullptr && value->is_array() ? value->get_array() : kEmpty;
}

std::string bytes_of(const json::object& object, const std::string& name) {
  if (const json::value* const plain = object.if_contains(name)) return std::string(plain->as_string());
  const json::value* const encoded = object.if_contains(name + "_base64");
  std::string bytes;
  if (encoded == nullptr || !absl::Base64Unescape(std::string(encoded->as_string()), &bytes)) return {};
  return bytes;
}

Result<json::object> parse_object(const std::string& body) {
  boost::system::error_code error;
  json::value value = json::parse(body, error);
  if (error || !value.is_object()) return Status(ErrorCode::kCorruption, "the node's answer is not a JSON object");
  return value.get_object();
}

Status check_none_is_missing(const std::vector<std::string>& nodes) {
  if (nodes.empty()) return {};
  std::fflush(stdout);
  return {ErrorCode::kUnavailable, fmt::format("this is incomplete: no answer from {}", fmt::join(nodes, ", "))};
}

Status show_json(const json::value& value) {
  fmt::print("{}\n", json::serialize(value));
  return {};
}

Result<api::ClusterView> cluster_view(const Common& common, uint64_t config) {
  return tool::get_view<api::ClusterView>(common, config == 0 ? "/cluster" : fmt::format("/cluster?config={}", config));
}

void measure_at_leaders(const Common& common, api::ClusterView& view) {
  std::map<NodeId, std::map<ShardId, api::ShardView>> measured;  // by leader
  for (const api::NodeView& node : view.nodes) {
    Common one = common;
    one.endpoints = http_address(node.record);
    if (one.endpoints.empty() || std::ranges::count(view.groups, node.record.id, &api::GroupView::leader) == 0)
      continue;
    const Result<api::ClusterView> there = cluster_view(one);
    if (!there.ok()) continue;
    for (const api::ShardView& shard : there->shards) {
      if (!shard.state.empty()) measured[node.record.id][shard.id] = shard;
    }
  }
  for (api::ShardView& shard : view.shards) {
    const api::GroupView* const group = with_id(view.groups, shard.group);
    if (group != nullptr && measured[group->leader].contains(shard.id)) shard = measured[group->leader][shard.id];
  }
}

Sizes::Sizes(const Common& common, api::ClusterView view) {
  measure_at_leaders(common, view);
  for (const api::ShardView& shard : view.shards) {
    shards_[shard.id] = shard.bytes;
    groups_[shard.group] += shard.bytes;
  }
}

uint64_t Sizes::of(const api::StepView& step) const {
  if (step.bytes_total != 0 || (step.phase != "pending" && step.phase != "copying")) return step.bytes_total;
  if (step.shard != ShardId()) return shards_.contains(step.shard) ? shards_.at(step.shard) : 0;
  return groups_.contains(step.group) ? groups_.at(step.group) : 0;
}

Totals totals_of(const api::PlanView& plan, const Sizes& sizes) {
  Totals out{.steps = plan.steps.size()};
  for (const api::StepView& step : plan.steps) {
    if (step.phase == "done" || step.phase == "undone" || step.phase == "failed") ++out.ended;
    out.bytes_done += step.bytes_done;
    out.bytes_total += sizes.of(step);
    if (step.phase == "failed" && out.reason.empty()) out.reason = step.what + ": " + step.reason;
  }
  // Clients write while a shard is copied, so nobody knows how much is left beyond its size.
  if (out.ended < out.steps && out.bytes_done >= out.bytes_total) out.bytes_total = 0;
  return out;
}

const api::NodeView* with_id(const std::vector<api::NodeView>& nodes, NodeId id) {
  const auto found = std::ranges::find(nodes, id, [](const api::NodeView& node) { return node.record.id; });
  return found == nodes.end() ? nullptr : &*found;
}

Result<NodeId> node_id(const api::ClusterView& view, const std::string& wanted) {
  std::string known;
  std::optional<NodeId> by_id;
  for (const api::NodeView& node : view.nodes) {
    if (cell(node.record.id) == wanted) by_id = node.record.id;
    if (node.state == "removed") continue;  // another node may have the same name now
    if (node.record.name == wanted) return node.record.id;
    known += fmt::format(" {} ({})", node.record.id, node.record.name);
  }
  if (by_id) return *by_id;  // a name may be the number of another node, so names come first
  return Status(ErrorCode::kNotFound, fmt::format("there is no node '{}'; the nodes are:{}", wanted, known));
}

std::string node_name(const api::ClusterView& view, NodeId id) {
  if (id == kNobody) return "-";
  const api::NodeView* node = with_id(view.nodes, id);
  return node == nullptr ? cell(id) : node->record.name;
}

std::string node_names(const api::ClusterView& view, const std::vector<NodeId>& ids) {
  std::string out;
  for (const NodeId id : ids) out += (out.empty() ? "" : ",") + node_name(view, id);
  return out.empty() ? "-" : out;
}

std::string http_address(const api::NodeRecord& node) { return std::string(node.address(api::protocol::kHttp)); }

}  // namespace flux::main::ctl
