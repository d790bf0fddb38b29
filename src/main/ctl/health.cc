// The command health: whether the cluster can serve all keys, as an exit code.
#include <fmt/format.h>

#include <map>
#include <set>

#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

struct NodeHealth {
  std::string name;
  std::string address;
  std::string problem;          // empty: the node is ready
  std::vector<GroupId> groups;  // of its replicas
};

// The first check that /readyz reports as failed.
std::string failed_check(const std::string& report) {
  const size_t mark = report.find("[-]");
  return mark == std::string::npos ? "not ready" : report.substr(mark + 3, report.find('\n', mark) - mark - 3);
}

// `node` has the address, and the name if it is known.
NodeHealth examine_node(Common common, NodeHealth node) {
  common.endpoints = node.address;
  const Result<env::Address> address = env::Address::parse(node.address);
  const Result<HttpReply> ready =
      address.ok() ? http(*common.network, *address, "GET", "/readyz", "", common.timeout(), common.login)
                   : Status(ErrorCode::kUnavailable, "its address is not known yet");
  const Result<api::NodeStatus> status = ready.ok() ? node_status(common) : ready.status();
  if (!status.ok()) {
    node.problem = status.status().message();
    return node;
  }
  node.name = status->name;
  if (ready->status != 200) node.problem = failed_check(ready->body);
  for (const api::GroupStatus& group : status->groups) node.groups.push_back(group.id);
  return node;
}

// Examines the endpoints first, because the addresses that nodes announce may not be reachable from here.
Result<std::map<std::string, NodeHealth>> examine_nodes(const Common& common, const api::ClusterView& view) {
  FLUX_TRY(const std::vector<env::Address> endpoints, parse_endpoints(common.endpoints));
  std::map<std::string, NodeHealth> by_address, by_name;
  for (const env::Address& endpoint : endpoints) {
    const NodeHealth node = examine_node(common, {.address = endpoint.to_string()});
    by_address[node.address] = node;
    if (!node.name.empty()) by_name[node.name] = node;
  }
  for (const api::NodeView& member : view.nodes) {
    NodeHealth node{.name = member.record.name, .address = http_address(member.record)};
    if (member.state == "removed" || by_name.contains(node.name)) continue;
    const auto asked = by_address.find(node.address);
    if (asked != by_address.end()) node.problem = asked->second.problem;
    by_name[node.name] = asked != by_address.end() ? node : examine_node(common, node);
  }
  return by_name;
}

Status print_health(const Common& common) {
  FLUX_TRY(const api::ClusterView view, cluster_view(common));
  FLUX_TRY(const auto nodes, examine_nodes(common, view));
  // A node is ready only if each of its groups has a leader, and a leader stays one only while it has a quorum.
  std::set<GroupId> unserved = {kControlGroup};
  for (const api::GroupView& group : view.groups) {
    if (group.state != "gone") unserved.insert(group.id);
  }
  Rows rows = {{"NAME", "HTTP", "HEALTH"}};
  json::array listed;
  for (const auto& [name, node] : nodes) {
    const bool is_ready = node.problem.empty();
    rows.push_back({name, node.address, is_ready ? "ready" : node.problem});
    listed.push_back(
        json::object{{"name", name}, {"http_address", node.address}, {"ready", is_ready}, {"problem", node.problem}});
    if (!is_ready) continue;
    for (const GroupId group : node.groups) unserved.erase(group);
  }
  if (common.format() == Format::kJson) {
    fmt::print("{}\n", json::serialize(json::object{{"healthy", unserved.empty()}, {"nodes", std::move(listed)}}));
  } else {
    print_table(rows);
  }
  if (unserved.empty()) return {};
  return {ErrorCode::kUnavailable, fmt::format("no ready node serves these groups: {}", fmt::join(unserved, ", "))};
}

// The groups that lack a quorum of ready voters without this node, and would have one if all others were ready.
Result<std::set<GroupId>> groups_that_need(const Common& common, const std::string& name) {
  FLUX_TRY(const api::ClusterView view, cluster_view(common));
  FLUX_TRY(const NodeId stopped, node_id(view, name));
  FLUX_TRY(const auto nodes, examine_nodes(common, view));
  FLUX_TRY(const api::NodeStatus status, node_status(common));
  const auto is_ready = [&](NodeId id) {
    const auto node = nodes.find(node_name(view, id));
    return id != stopped && node != nodes.end() && node->second.problem.empty();
  };
  std::set<GroupId> needy;
  const auto consider = [&](GroupId group, const std::vector<NodeId>& voters) {
    if (std::ranges::count(voters, stopped) == 0 || voters.size() <= 2) return;
    if (std::ranges::count_if(voters, is_ready) <= std::ssize(voters) / 2) needy.insert(group);
  };
  for (const api::GroupView& group : view.groups) consider(group.id, group.voters);
  if (const api::GroupStatus* const controller = with_id(status.groups, kControlGroup))
    consider(kControlGroup, controller->voters);
  return needy;
}

Status check_without(const Common& common, const std::string& name, bool waits) {
  bool has_answered = false;
  FLUX_RETURN_IF_ERROR(wait_until({.pause = Millis(1'000), .quiet = Micros(0)}, [&]() -> Obstacle {
    const Result<std::set<GroupId>> needy = groups_that_need(common, name);
    // A cluster that has answered once may be silent during an election.
    if (!needy.ok())
      return has_answered ? Obstacle("the cluster does not answer: " + needy.status().message()) : needy.status();
    has_answered = true;
    if (needy->empty()) return std::string();
    const std::string why =
        fmt::format("another node is not ready, so these groups need {}: {}", escape(name), fmt::join(*needy, ", "));
    return waits ? Obstacle(why) : Status(ErrorCode::kPrecondition, why);
  }));
  if (common.format() == Format::kJson) return fmt::print("{{\"may_stop\":true}}\n"), Status();
  fmt::print("{} may stop: no other node is missing that would spare its groups a pause.\n", escape(name));
  fmt::print("A group with fewer than three voters pauses all the same.\n");
  return {};
}

}  // namespace

void add_health_command(CLI::App& app, const Common& common, Run& run) {
  struct Flags {
    std::string without;
    bool waits = false;
  };
  const auto flags = std::make_shared<Flags>();
  CLI::App* const command = add_command(
      app, run, "health", "Show which nodes are ready; exit with 1 unless all groups can serve", [&common, flags] {
        return flags->without.empty() ? print_health(common) : check_without(common, flags->without, flags->waits);
      });
  CLI::Option* const without = command->add_option(
      "--without", flags->without, "Instead, exit with 1 if a group needs this node because another one is not ready");
  command->add_flag("--wait", flags->waits, "Wait until no group needs that node")->needs(without);
}

}  // namespace flux::main::ctl
