// The commands node, group, keyspace and config.
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <map>

#include "api/eviction.h"
#include "api/system_keys.h"
#include "base/values.h"
#include "env/endpoints.h"
#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

using api::ClusterView;

// Prints a list of the view. JSON has the whole list, the table only what still exists.
Status print_list(const Common& common, std::string_view name, Rows (*rows)(const ClusterView&)) {
  FLUX_TRY(const ClusterView view, cluster_view(common));
  if (common.format() == Format::kJson) return show_json(admin::to_json(view).at(name));
  print_table(rows(view));
  return {};
}

Rows node_rows(const ClusterView& view) {
  Rows rows = {
      {"NODE", "NAME", "STATE", "PEER", "RESP", "HTTP", "CORES", "REPLICAS", "LEADERS", "ROLE", "REGION", "ZONE"}};
  for (const api::NodeView& node : view.nodes) {
    if (node.state == "removed") continue;
    const api::NodeRecord& record = node.record;
    const auto or_dash = [](const std::string& name) { return name.empty() ? "-" : name; };
    rows.push_back({cell(record.id), record.name,
                    node.state + (node.lost     ? ", lost"
                                  : node.silent ? ", silent"
                                                : ""),
                    cell(record.address(api::protocol::kPeer)), cell(record.address(api::protocol::kResp)),
                    http_address(record), cell(node.cores), cell(node.replicas), cell(node.leaders),
                    cell(to_string(node.role)), or_dash(node.site.region), or_dash(node.site.zone)});
  }
  return rows;
}

Rows group_rows(const ClusterView& view) {
  Rows rows = {{"GROUP", "STATE", "LEADER", "VOTERS", "LEARNERS", "SHARDS", "WEIGHT", "CONFIG"}};
  for (const api::GroupView& group : view.groups) {
    if (group.state == "gone") continue;
    // A group is behind while one of its shards is being handed over.
    const std::string behind = group.settled < group.changed ? " of " + cell(group.changed) : "";
    rows.push_back({cell(group.id), group.state, node_name(view, group.leader), node_names(view, group.voters),
                    node_names(view, group.learners), cell(group.shards), cell(group.weight),
                    cell(group.settled) + behind});
  }
  return rows;
}

Rows keyspace_rows(const ClusterView& view) {
  Rows rows = {{"ID", "NAME", "KIND", "REPLICATION", "SHARDS", "FEED"}};
  for (const api::KeyspaceView& keyspace : view.keyspaces) {
    rows.push_back({cell(keyspace.id), keyspace.name, keyspace.kind, cell(keyspace.replication), cell(keyspace.shards),
                    keyspace.feed ? "on" : "off"});
  }
  return rows;
}

// Prints the keyspaces with the sizes of their data.
Status print_keyspaces(const Common& common) {
  FLUX_TRY(ClusterView view, cluster_view(common));
  measure_at_leaders(common, view);
  std::map<std::string, std::pair<uint64_t, uint64_t>> sizes;  // by name: number of keys, bytes
  for (const api::ShardView& shard : view.shards) {
    sizes[shard.keyspace].first += shard.keys;
    sizes[shard.keyspace].second += shard.bytes;
  }
  Rows rows = keyspace_rows(view);
  // FEED stays last, so that KEYS and BYTES are where scripts expect them.
  rows.front().insert(rows.front().end() - 1, {"KEYS", "BYTES"});
  json::array keyspaces = admin::to_json(view).at("keyspaces").as_array();
  for (size_t i = 0; i < view.keyspaces.size(); ++i) {
    const auto [keys, bytes] = sizes[view.keyspaces[i].name];
    std::vector<std::string>& row = rows.at(i + 1);
    row.insert(row.end() - 1, {cell(keys), human_bytes(static_cast<double>(bytes))});
    keyspaces[i].as_object().insert({{"keys", keys}, {"bytes", bytes}});
  }
  if (common.format() == Format::kJson) return show_json(keyspaces);
  print_table(rows);
  return {};
}

Status print_config(const Common& common, uint64_t config) {
  FLUX_TRY(const ClusterView view, cluster_view(common, config));
  if (common.format() == Format::kJson) return show_json(admin::to_json(view));
  fmt::print("configuration {}, balance {}, groups are added {}, {} shards\n\n", view.config, view.balance,
             view.groups_by_cores ? "by cores" : "by hand", view.shards.size());
  print_table(keyspace_rows(view));
  fmt::print("\n");
  print_table(group_rows(view));
  fmt::print("\n");
  print_table(node_rows(view));
  return {};
}

// --- Differences between two configurations --------------------------------------------------------------------------

using Index = std::map<uint64_t, std::string>;

// One line for each node, group, keyspace and shard.
std::array<Index, 4> indexes_of(const ClusterView& view) {
  Index nodes, groups, keyspaces, shards;
  for (const api::NodeView& node : view.nodes) nodes[node.record.id.value()] = node.record.name + " " + node.state;
  for (const api::GroupView& group : view.groups) {
    groups[group.id.value()] = fmt::format("{} [{}]", group.state, fmt::join(group.voters, ","));
  }
  for (const api::KeyspaceView& each : view.keyspaces)
    keyspaces[each.id.value()] = each.name + " x" + cell(each.replication);
  for (const api::ShardView& shard : view.shards) shards[shard.id.value()] = "group " + cell(shard.group);
  return {nodes, groups, keyspaces, shards};
}

void add_differences(std::vector<std::string>& out, std::string_view noun, const Index& older, const Index& newer) {
  constexpr size_t kShownMax = 4;
  std::vector<std::string> lines;
  for (const auto& [id, now] : newer) {
    const auto before = older.find(id);
    if (before == older.end()) {
      lines.push_back(fmt::format("+{} {} ({})", noun, id, now));
    } else if (before->second != now) {
      lines.push_back(fmt::format("{} {}: {} -> {}", noun, id, before->second, now));
    }
  }
  for (const auto& [id, before] : older) {
    if (!newer.contains(id)) lines.push_back(fmt::format("-{} {} ({})", noun, id, before));
  }
  if (lines.size() > kShownMax) lines = {fmt::format("{} {}s changed", lines.size(), noun)};
  out.insert(out.end(), lines.begin(), lines.end());
}

std::vector<std::string> differences(const ClusterView& older, const ClusterView& newer) {
  const std::array nouns = {"node", "group", "keyspace", "shard"};
  const std::array<Index, 4> before = indexes_of(older), now = indexes_of(newer);
  std::vector<std::string> out;
  for (size_t i = 0; i < nouns.size(); ++i) add_differences(out, nouns[i], before[i], now[i]);
  return out;
}

Status print_history(const Common& common, uint64_t last) {
  FLUX_TRY(ClusterView newer, cluster_view(common));
  json::array entries;
  Rows rows = {{"CONFIG", "WHAT CHANGED"}};
  for (uint64_t num = newer.config.value(); num > 0 && entries.size() < last; --num) {
    Result<ClusterView> older = num == 1 ? ClusterView() : cluster_view(common, num - 1);
    if (!older.ok()) break;  // older ones are not kept
    const std::vector<std::string> changes = differences(*older, newer);
    entries.push_back(json::object{{"config_num", num}, {"changes", json::array(changes.begin(), changes.end())}});
    rows.push_back({cell(num), fmt::format("{}", fmt::join(changes, "; "))});
    newer = std::move(older).value();
  }
  if (common.format() == Format::kJson) return show_json(entries);
  print_table(rows);
  return {};
}

// --- Nodes -----------------------------------------------------------------------------------------------------------

struct NodeArguments {
  std::string node;
  std::string by;
  uint32_t cores = 1;
  std::string role = "voter";
  ChangeOptions options;
};

Status add_node(const Common& common, const NodeArguments& given) {
  const std::string& node = given.node;
  const size_t equals = node.find('=');
  if (equals == std::string::npos || equals == 0) {
    return Status(ErrorCode::kInvalidArgument, fmt::format("'{}' is not NAME=HOST:PORT", node));
  }
  const std::string name(trimmed(node.substr(0, equals)));
  FLUX_TRY(const env::Address peer, env::parse_endpoint(node.substr(equals + 1)));
  const std::string address = peer.to_string();
  return change(common, api::AddNode{name, address, given.cores, *api::parse_node_role(given.role)}, given.options,
                fmt::format("Added. Now start it: fluxkv server --name {} --listen-peer {} --join PEER-ADDRESS-OF-A-"
                            "NODE --data-dir ...",
                            name, address));
}

// "Node 2 (n2) holds 2 replicas (groups 1, 3)"
std::string holdings_of(const ClusterView& view, NodeId node) {
  std::vector<GroupId> groups;
  for (const api::GroupView& group : view.groups) {
    if (std::ranges::count(group.voters, node) + std::ranges::count(group.learners, node) > 0)
      groups.push_back(group.id);
  }
  return fmt::format(
      "Node {} ({}) holds {}", node, node_name(view, node),
      groups.empty() ? "no replica" : fmt::format("{} replicas (groups {})", groups.size(), fmt::join(groups, ", ")));
}

Status replace_node(const Common& common, const NodeArguments& given) {
  FLUX_TRY(const ClusterView view, cluster_view(common));
  FLUX_TRY(const NodeId id, node_id(view, given.node));
  FLUX_TRY(const NodeId by, node_id(view, given.by.empty() ? given.node : given.by));
  const std::string fate =
      by == id ? "a new node with its name and its address will get them from the other nodes, and its data directory "
                 "becomes useless"
               : fmt::format("all of them will move to node {} ({}), then node {} leaves the cluster for ever", by,
                             node_name(view, by), id);
  FLUX_RETURN_IF_ERROR(confirm(common, api::ReplaceNode{id, by}, given.options,
                               fmt::format("{}: {}.", holdings_of(view, id), fate), view));
  const std::string next =
      fmt::format(" Now start {} with an empty data directory and its usual settings.", node_name(view, id));
  return change(common, api::ReplaceNode{id, by}, given.options, "Replacing." + (by == id ? next : ""));
}

void add_node_commands(CLI::App& app, const Common& common, Run& run) {
  auto given = std::make_shared<NodeArguments>();
  CLI::App* node = app.add_subcommand("node", "Show, add, drain, remove and replace nodes, and change their roles");
  node->require_subcommand(1);
  add_command(*node, run, "list", "Show the nodes", [&common] { return print_list(common, "nodes", node_rows); });

  CLI::App* add =
      add_command(*node, run, api::AddNode(), given->options, [&common, given] { return add_node(common, *given); });
  add->add_option("node", given->node, "NAME=HOST:PORT, the peer address it will listen on")->required();
  add->add_option("--cores", given->cores, "Cores of the node; its share of replicas and leaders is proportional")
      ->capture_default_str();
  add->add_option("--role", given->role, "A standby can be promoted; no commit waits for a reader; neither votes")
      ->check(CLI::IsMember({"voter", "standby", "reader"}))
      ->capture_default_str();

  add_change(*node, common, run, api::SetRole());
  add_change(*node, common, run, api::DrainNode(), [](const ClusterView& view, const api::ClusterRequest& request) {
    return holdings_of(view, std::get<api::DrainNode>(request).node) +
           ": all of them will move to other nodes, and it gets no new ones.";
  });
  add_change(*node, common, run, api::RemoveNode(), [](const ClusterView& view, const api::ClusterRequest& request) {
    return holdings_of(view, std::get<api::RemoveNode>(request).node) +
           ": it will leave the cluster permanently, and its data directory becomes useless.";
  });

  CLI::App* replace = add_command(*node, run, api::ReplaceNode(), given->options,
                                  [&common, given] { return replace_node(common, *given); });
  replace->add_option("node", given->node, "Id or name of the node to remove, which may be dead")->required();
  replace->add_option("by", given->by,
                      "Id or name of the node that gets the replicas; default: a new one with the same name");
}

// --- Groups ----------------------------------------------------------------------------------------------------------

Result<std::string> warn_of_removal(const ClusterView& view, const api::ClusterRequest& request) {
  const GroupId id = std::get<api::RemoveGroup>(request).group;
  const api::GroupView* group = with_id(view.groups, id);
  if (group == nullptr) return Status(ErrorCode::kNotFound, fmt::format("there is no group {}", id));
  return fmt::format("Group {} owns {} shards: they will move to other groups, then the group ends.", id,
                     group->shards);
}

void add_group_commands(CLI::App& app, const Common& common, Run& run) {
  CLI::App* group = app.add_subcommand("group", "Show, add and remove groups");
  group->require_subcommand(1);
  add_command(*group, run, "list", "Show the groups", [&common] { return print_list(common, "groups", group_rows); });
  add_change(*group, common, run, api::AddGroup());

  auto by_cores = std::make_shared<std::string>();
  auto options = std::make_shared<ChangeOptions>();
  CLI::App* automatic = add_command(*group, run, api::SetGroups(), *options, [&common, by_cores, options] {
    const bool on = *by_cores == "on";
    return change(common, api::SetGroups{on}, *options,
                  on ? "Groups are added as the cluster gets more cores." : "Groups are added by hand only.");
  });
  automatic->add_option("on|off", *by_cores, "on or off")->required()->check(CLI::IsMember({"on", "off"}));
  add_change(*group, common, run, api::RemoveGroup(), warn_of_removal);
}

// --- Keyspaces -------------------------------------------------------------------------------------------------------

struct KeyspaceArguments {
  std::string name;
  uint32_t replication = 0;
  ChangeOptions options;
};

std::string warn_of_drop(const Common& common, ClusterView& view, const std::string& name) {
  if (api::is_reserved(name))
    return fmt::format("The etcd store {} will be deleted permanently, with all its keys, leases and users.", name);
  measure_at_leaders(common, view);
  uint64_t shards = 0;
  uint64_t keys = 0;
  for (const api::ShardView& shard : view.shards) {
    if (shard.keyspace == name) ++shards, keys += shard.keys;
  }
  return fmt::format("Keyspace {} has {} shards with about {} keys: all of them will be deleted permanently.", name,
                     shards, keys);
}

// May be repeated, also while the plan of an earlier call runs.
Status set_replication(const Common& common, const KeyspaceArguments& given) {
  const std::string done = fmt::format("{} gets {} copies.", given.name, given.replication);
  FLUX_TRY(const ClusterView view, cluster_view(common));
  const bool is_set = std::ranges::any_of(view.keyspaces, [&](const api::KeyspaceView& keyspace) {
    return keyspace.name == given.name && keyspace.replication == given.replication;
  });
  json::object reply{{"ok", true}, {"config_num", view.config.value()}};
  for (const api::PlanView& plan : view.plans) {
    if (plan.kind == "replicate" && !has_ended(plan)) reply["plan"] = plan.id;
  }
  if (is_set && reply.contains("plan"))
    return report_change(common, json::serialize(reply) + "\n", given.options, done);
  Status status = change(common, api::SetReplication{given.name, given.replication}, given.options, done);
  if (status.code() != ErrorCode::kAlreadyExists) return status;
  reply.erase("plan");
  return report_change(common, json::serialize(reply) + "\n", given.options,
                       fmt::format("{} has {} copies already.", given.name, given.replication));
}

Status print_eviction(const Common& common, const std::string& name) {
  FLUX_TRY(const ClusterView view, cluster_view(common));
  for (const api::KeyspaceView& keyspace : view.keyspaces) {
    if (keyspace.name != name) continue;
    const std::string policy(to_string(keyspace.eviction));
    const json::object object{{"keyspace", name}, {"policy", policy}};
    fmt::print("{}\n", common.format() == Format::kJson ? json::serialize(object) : policy);
    return {};
  }
  return {ErrorCode::kNotFound, fmt::format("there is no keyspace {}", name)};
}

void add_keyspace_commands(CLI::App& app, const Common& common, Run& run) {
  auto given = std::make_shared<KeyspaceArguments>();
  CLI::App* keyspace = app.add_subcommand("keyspace", "Show, create and drop keyspaces");
  keyspace->require_subcommand(1);
  add_command(*keyspace, run, "list", "Show the keyspaces and the approximate size of each",
              [&common] { return print_keyspaces(common); });

  add_change(*keyspace, common, run, api::CreateKeyspace());
  add_change(*keyspace, common, run, api::DropKeyspace(),
             [&common](ClusterView& view, const api::ClusterRequest& request) {
               return warn_of_drop(common, view, std::get<api::DropKeyspace>(request).name);
             });

  CLI::App* replication = add_command(*keyspace, run, api::SetReplication(), given->options,
                                      [&common, given] { return set_replication(common, *given); });
  replication->add_option("name", given->name)->required();
  replication->add_option("copies", given->replication, "Number of copies")->required();

  auto policy = std::make_shared<std::string>();
  CLI::App* eviction =
      add_command(*keyspace, run, "eviction", "Show or set which keys a keyspace gives up when memory is short",
                  [&common, given, policy] {
                    if (policy->empty()) return print_eviction(common, given->name);
                    return change(common, api::SetEviction{given->name, api::parse_eviction_policy(*policy).value()},
                                  given->options, fmt::format("{} has the policy {}.", given->name, *policy));
                  });
  eviction->add_option("name", given->name)->required();
  const std::vector<std::string> policies(api::kEvictionPolicyNames.begin(), api::kEvictionPolicyNames.end());
  eviction->add_option("policy", *policy, "The new policy, as in Redis's maxmemory-policy")
      ->transform(CLI::IsMember(policies, CLI::ignore_case));
  add_change_flags(*eviction, given->options, {});

  constexpr uint64_t kHourMs = 3'600'000;
  struct Feed {
    std::string keeps;
    api::FeedLimits limits;
    uint64_t hours = limits.age_max_ms / kHourMs;
  };
  auto feed = std::make_shared<Feed>();
  CLI::App* feeds = add_command(*keyspace, run, api::SetFeed(), given->options, [&common, given, feed] {
    const bool on = feed->keeps == "on";
    feed->limits.age_max_ms = feed->hours * kHourMs;
    return change(common, api::SetFeed{given->name, on ? std::optional(feed->limits) : std::nullopt}, given->options,
                  on ? "Each group keeps the recent changes." : "No changes are kept any more.");
  });
  feeds->add_option("name", given->name)->required();
  feeds->add_option("on|off", feed->keeps, "on or off")->required()->check(CLI::IsMember({"on", "off"}));
  feeds->add_option("--bytes", feed->limits.bytes_max, "How much each group keeps at most, such as 256MiB")
      ->type_name("SIZE")
      ->capture_default_str();
  feeds->add_option("--hours", feed->hours, "How long a change is kept at most")
      ->check(CLI::Range(1, 10'000))
      ->capture_default_str();
  feeds->add_flag("--old-values", feed->limits.old_values, "Also keep the values that were replaced");
}

}  // namespace

void add_cluster_commands(CLI::App& app, const Common& common, Run& run) {
  add_node_commands(app, common, run);
  add_group_commands(app, common, run);
  add_keyspace_commands(app, common, run);

  struct Arguments {
    uint64_t config = 0;
    uint64_t last = 20;
  };
  auto given = std::make_shared<Arguments>();
  CLI::App* config = app.add_subcommand("config", "Show the cluster's configurations");
  config->require_subcommand(1);
  add_command(*config, run, "show", "Show one configuration", [&common, given] {
    return print_config(common, given->config);
  })->add_option("config", given->config, "Number of the configuration; default: the newest");
  add_command(*config, run, "history", "Show what each configuration changed, the newest first",
              [&common, given] { return print_history(common, given->last); })
      ->add_option("--last", given->last, "Number of configurations")
      ->capture_default_str();
}

}  // namespace flux::main::ctl
