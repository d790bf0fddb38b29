// The command health: whether the cluster can serve all keys, as an exit code.
#include <fmt/format.h>

#include <map>
#include <set>
#include <thread>

#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

struct NodeHealth {
  std::string name;
  std::string address;
  std::string problem;           // empty: the node is ready
  std::vector<uint64_t> groups;  // of its replicas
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
  const Result<json::object> status = ready.ok() ? node_status(common) : ready.status();
  if (!status.ok()) {
    node.problem = status.status().message();
    return node;
  }
  node.name = text(*status, "name");
  if (ready->status != 200) node.problem = failed_check(ready->body);
  for (const json::value& group : list(*status, "groups")) node.groups.push_back(number(group.as_object(), "id"));
  return node;
}

// Examines the endpoints first, because the addresses that nodes announce may not be reachable from here.
Result<std::map<std::string, NodeHealth>> examine_nodes(const Common& common, const json::object& view) {
  FLUX_TRY(const std::vector<env::Address> endpoints, parse_endpoints(common.endpoints));
  std::map<std::string, NodeHealth> by_address, by_name;
  for (const env::Address& endpoint : endpoints) {
    const NodeHealth node = examine_node(common, {.address = endpoint.to_string()});
    by_address[node.address] = node;
    if (!node.name.empty()) by_name[node.name] = node;
  }
  for (const json::value& each : list(view, "nodes")) {
    const json::object& member = each.as_object();
    NodeHealth node{.name = text(member, "name"), .address = text(member, "http_address")};
    if (text(member, "state") == "removed" || by_name.contains(node.name)) continue;
    const auto asked = by_address.find(node.address);
    if (asked != by_address.end()) node.problem = asked->second.problem;
    by_name[node.name] = asked != by_address.end() ? node : examine_node(common, node);
  }
  return by_name;
}

Status print_health(const Common& common) {
  FLUX_TRY(const json::object view, cluster_view(common));
  FLUX_TRY(const auto nodes, examine_nodes(common, view));
  // A node is ready only if each of its groups has a leader, and a leader stays one only while it has a quorum.
  std::set<uint64_t> unserved = {0};
  for (const json::value& group : list(view, "groups")) {
    if (text(group.as_object(), "state") != "gone") unserved.insert(number(group.as_object(), "id"));
  }
  Rows rows = {{"NAME", "HTTP", "HEALTH"}};
  json::array listed;
  for (const auto& [name, node] : nodes) {
    const bool is_ready = node.problem.empty();
    rows.push_back({name, node.address, is_ready ? "ready" : node.problem});
    listed.push_back(
        json::object{{"name", name}, {"http_address", node.address}, {"ready", is_ready}, {"problem", node.problem}});
    if (!is_ready) continue;
    for (const uint64_t group : node.groups) unserved.erase(group);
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
Result<std::set<uint64_t>> groups_that_need(const Common& common, const std::string& name) {
  FLUX_TRY(const json::object view, cluster_view(common));
  FLUX_TRY(const uint64_t stopped, node_id(view, name));
  FLUX_TRY(const auto nodes, examine_nodes(common, view));
  FLUX_TRY(const json::object status, node_status(common));
  json::array groups = list(view, "groups");
  if (const json::object* const controller = with_id(list(status, "groups"), 0)) groups.push_back(*controller);
  std::set<uint64_t> needy;
  for (const json::value& group : groups) {
    const json::array& voters = list(group.as_object(), "voters");
    bool has_it = false;
    size_t ready = 0;
    for (const json::value& voter : voters) {
      const auto id = voter.to_number<uint64_t>();
      const auto node = nodes.find(node_name(view, id));
      has_it = has_it || id == stopped;
      if (id != stopped && node != nodes.end() && node->second.problem.empty()) ++ready;
    }
    if (has_it && voters.size() > 2 && ready <= voters.size() / 2) needy.insert(number(group.as_object(), "id"));
  }
  return needy;
}

Status check_without(const Common& common, const std::string& name, bool waits) {
  constexpr int kPollsBetweenHints = 30;
  for (int polls = 0;; ++polls, std::this_thread::sleep_for(std::chrono::seconds(1))) {
    const Result<std::set<uint64_t>> needy = groups_that_need(common, name);
    if (needy.ok() && needy->empty()) break;
    // A cluster that has answered once may be silent during an election.
    if (!needy.ok() && polls == 0) return needy.status();
    const std::string why = needy.ok() ? fmt::format("another node is not ready, so these groups need {}: {}",
                                                     escape(name), fmt::join(*needy, ", "))
                                       : needy.status().message();
    if (!waits) return {ErrorCode::kPrecondition, why};
    if (polls % kPollsBetweenHints == 0) fmt::print(stderr, "Waiting: {}.\n", why);
  }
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
