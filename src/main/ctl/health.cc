// The commands health and node can-stop: whether the cluster can serve all keys, as an exit code.
#include <fmt/format.h>

#include <map>
#include <set>

#include "admin/operations.h"
#include "doctor/stop_check.h"
#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

struct NodeHealth {
  std::string name;
  std::string address;
  std::string problem;          // empty: the node is ready
  std::vector<GroupId> groups;  // of its replicas
  bool is_disk_full = false;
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
  // Older releases tell it in no other way.
  node.is_disk_full = std::ranges::count(status->warnings, "no space left on the disk of the log") > 0;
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
    NodeHealth found = asked != by_address.end() ? asked->second : examine_node(common, node);
    if (!found.name.empty() && found.name != node.name)
      found = {.problem = fmt::format("{} answers at its address", escape(found.name))};
    found.name = node.name, found.address = node.address;
    by_name[node.name] = std::move(found);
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

// The nodes ask each other, so this also works where their HTTP ports are closed to other machines.
Result<doctor::StopVerdict> ask_cluster_about_stop(const Common& common, const std::string& name) {
  std::string path = "/cluster/can-stop?node=";
  for (const char c : name) path += fmt::format("%{:02X}", static_cast<unsigned char>(c));
  FLUX_TRY(const auto answer, tool::get_view<admin::StopAnswer>(common, path));
  return doctor::StopVerdict{answer.waits_for, answer.pauses};
}

// Below cluster version 3, asks only what every release answers, because a rolling upgrade needs it.
Result<doctor::StopVerdict> ask_about_stop(const Common& common, const api::ClusterView& view,
                                           const std::string& name) {
  if (view.keyspaces.empty()) return doctor::judge_stop(view, {}, kNobody);
  FLUX_TRY(const NodeId stopped, node_id(view, name));
  FLUX_TRY(const api::NodeStatus asked, node_status(common));
  if (asked.cluster_version >= kVersion3) return ask_cluster_about_stop(common, name);
  FLUX_TRY(const auto nodes, examine_nodes(common, view));
  api::ReplicationStatus replication;
  const auto is_stopped_standby = [&](const api::NodeView& node) {
    return node.record.id == stopped && node.role == api::NodeRole::kStandby;
  };
  if (std::ranges::any_of(view.nodes, is_stopped_standby)) {
    FLUX_TRY(replication, tool::get_view<api::ReplicationStatus>(common, "/cluster/replication"));
  }
  std::vector<api::NodeAnswer> answers;
  for (const api::NodeView& node : view.nodes) {
    if (node.state == "removed" || !nodes.contains(node.record.name)) continue;
    const NodeHealth& health = nodes.at(node.record.name);
    answers.push_back({node.record.id, node.record.name, true,
                       api::NodeReport{.is_log_full = health.is_disk_full,
                                       .led = replication.groups,
                                       .details = api::NodeDetails{.unready = health.problem}}});
  }
  return doctor::judge_stop(view, answers, stopped);
}

struct StopFlags {
  std::string node;
  bool waits = false;
  bool allows_pause = false;
};

// The result of one question.
struct StopOutcome {
  enum class Kind : uint8_t { kStop, kWait, kWouldPause, kNotMember, kCannotAsk };
  Kind kind;
  Status refusal;  // OK: the node can stop
  std::optional<doctor::StopVerdict> verdict = {};
};

StopOutcome cannot_ask(const Status& why) {
  return {StopOutcome::Kind::kCannotAsk, why.with("cannot ask whether the node can stop")};
}

// Names the node in `flags`, if the operator has not.
StopOutcome find_stop_outcome(const Common& common, StopFlags& flags) {
  using enum StopOutcome::Kind;
  if (flags.node.empty()) {
    const Result<api::NodeStatus> asked = node_status(common);
    if (!asked.ok()) return cannot_ask(asked.status());
    flags.node = asked->name;
  }
  const Result<api::ClusterView> view = cluster_view(common);
  if (!view.ok()) return cannot_ask(view.status());
  if (const Result<NodeId> id = node_id(*view, flags.node); !view->keyspaces.empty()) {
    const bool was_removed = std::ranges::any_of(view->nodes, [&](const api::NodeView& node) {
      return node.state == "removed" && (id.ok() ? node.record.id == *id : node.record.name == flags.node);
    });
    // A name that the cluster has never had may be a mistyped one.
    if (was_removed || !id.ok()) return {kNotMember, was_removed ? Status() : id.status()};
  }
  const Result<doctor::StopVerdict> found = ask_about_stop(common, *view, flags.node);
  if (!found.ok()) return cannot_ask(found.status());
  if (!found->pauses.empty() && !flags.allows_pause) {
    return {kWouldPause,
            {ErrorCode::kPrecondition, fmt::format("{} cannot stop. {}. Or accept a pause with --allow-pause.",
                                                   escape(flags.node), fmt::join(found->pauses, ". "))},
            *found};
  }
  if (found->waits_for.empty()) return {kStop, {}, *found};
  return {kWait,
          {ErrorCode::kPrecondition,
           fmt::format("{} cannot stop yet. {}.", escape(flags.node), fmt::join(found->waits_for, ". "))},
          *found};
}

Status print_stop_outcome(const Common& common, const std::string& node, const StopOutcome& outcome) {
  const std::optional<doctor::StopVerdict>& verdict = outcome.verdict;
  if (common.format() == Format::kJson) {
    constexpr const char* kWords[] = {"stop", "wait", "pause", "not_member", "cannot_ask"};
    json::object answer{{"can_stop", outcome.refusal.ok()}};
    if (verdict) answer = admin::to_json(admin::StopAnswer{verdict->waits_for, verdict->pauses});
    answer["verdict"] = kWords[static_cast<size_t>(outcome.kind)];
    return show_json(answer);
  }
  if (!outcome.refusal.ok()) return {};
  if (!verdict) {
    fmt::print("{} can stop: it was removed, and is not a member of the cluster.\n", escape(node));
  } else if (verdict->pauses.empty()) {
    fmt::print("{} can stop: every group goes on without it.\n", escape(node));
  } else {
    fmt::print("{} can stop, but requests will fail until it is back.\n{}.\n", escape(node),
               fmt::join(verdict->pauses, ".\n"));
  }
  return {};
}

Status check_stop(const Common& common, StopFlags flags) {
  using enum StopOutcome::Kind;
  if (flags.node.empty()) flags.node = common.node;
  if (flags.node.empty() && common.endpoints.find(',') != std::string::npos)
    return invalid_argument("name the node, or give only its endpoint");
  StopOutcome outcome = find_stop_outcome(common, flags);
  // A busy node may be late with an answer. A refused connection or login is final.
  for (int more = flags.waits ? 3 : 0; more > 0 && outcome.refusal.code() == ErrorCode::kOutcomeUnknown; --more)
    outcome = find_stop_outcome(common, flags);
  if (flags.waits && outcome.kind == kWait) {
    FLUX_RETURN_IF_ERROR(wait_until({.pause = Millis(500), .quiet = Micros(0)}, [&]() -> Obstacle {
      outcome = find_stop_outcome(common, flags);
      // A cluster that has answered once may be silent during an election.
      if (outcome.kind == kCannotAsk) return outcome.refusal.message();
      return outcome.kind == kWait ? fmt::format("{}", fmt::join(outcome.verdict->waits_for, ". ")) : "";
    }));
  }
  FLUX_RETURN_IF_ERROR(print_stop_outcome(common, flags.node, outcome));
  return outcome.refusal;
}

}  // namespace

void add_health_command(CLI::App& app, const Common& common, Run& run) {
  add_command(app, run, "health", "Show which nodes are ready; exit with 1 unless all groups can serve",
              [&common] { return print_health(common); });
}

void add_can_stop_command(CLI::App& family, const Common& common, Run& run) {
  const auto flags = std::make_shared<StopFlags>();
  CLI::App& command = *add_command(
      family, run, "can-stop", "Exit with 1 unless every group and the mode of replication survive the stop of a node",
      [&common, flags] { return check_stop(common, *flags); });
  command.add_option("node", flags->node,
                     "The node (id or name); default: that of --node-config, or of the only endpoint");
  command.add_flag("--wait", flags->waits, "Wait while other nodes are not ready");
  command.add_flag("--allow-pause", flags->allows_pause,
                   "Accept a pause that no waiting would avoid, as with one voter");
}

}  // namespace flux::main::ctl
