#include "admin/changes.h"

#include <fmt/core.h>

#include <algorithm>
#include <charconv>

#include "base/text.h"
#include "base/values.h"
#include "env/net.h"

namespace flux::admin {
namespace {

// --- The fields of each request --------------------------------------------------------------------------------------

constexpr std::string_view kRoleHelp = "A standby can be promoted; no commit waits for a reader; neither votes";

void describe_request(api::AddNode& add, Fields& io) {
  io.required("name", add.name, "Name of the node");
  io.required("peer_address", add.peer_address, "HOST:PORT, where other nodes will reach it");
  io.optional("cores", add.cores, "Cores of the node; its share of replicas and leaders is proportional", {.low = 1});
  io.optional("role", add.role, kRoleHelp);
  const Result<env::Address> address = env::Address::parse(add.peer_address);
  if (!address.ok()) io.refuse("\"peer_address\": " + address.status().message());
}

void describe_request(api::DrainNode& drain, Fields& io) { io.required("node", drain.node, "The node", {.low = 1}); }

void describe_request(api::UndrainNode& undo, Fields& io) { io.required("node", undo.node, "The node", {.low = 1}); }

void describe_request(api::RemoveNode& remove, Fields& io) { io.required("node", remove.node, "The node", {.low = 1}); }

void describe_request(api::ReplaceNode& replace, Fields& io) {
  io.required("node", replace.node, "The node to remove, which may be dead", {.low = 1});
  io.required("by", replace.by, "The node that gets the replicas; the same: a new one with its name", {.low = 1});
}

void describe_request(api::SetRole& set, Fields& io) {
  io.required("node", set.node, "The node", {.low = 1});
  io.required("role", set.role, kRoleHelp);
}

void describe_request(api::AddGroup& add, Fields& io) {
  io.optional("id", add.id, "Number of the group; default: the next free one");
  io.optional("voters", add.voters, "Its nodes, unless the controller is to choose them", {.low = 1});
  io.optional("replicas", add.replicas, "Number of nodes to choose; default: the replication of the default keyspace");
  io.optional("weight", add.weight, "Weight of the group; its share of shards is proportional", {.low = 1});
}

void describe_request(api::RemoveGroup& remove, Fields& io) {
  io.required("group", remove.group, "Number of the group", {.low = 1});
}

void describe_request(api::SetGroups& set, Fields& io) {
  io.required("by_cores", set.by_cores, "Whether groups are added automatically");
}

void describe_request(api::MoveShard& move, Fields& io) {
  io.required("shard", move.shard, "Number of the shard", {.low = 1});
  io.required("to", move.to, "Number of the group that gets it", {.low = 1});
  io.optional("pin", move.pin, "Pin the shard: rebalancing leaves it in this group");
}

void describe_request(api::SplitShard& split, Fields& io) {
  io.required("shard", split.shard, "Number of the shard", {.low = 1});
  io.required("at", split.at,
              "Where the new shard begins: slot:N, or in a range keyspace a key, with \\xHH for bytes that are not "
              "printable and \\\\ for a backslash",
              {.is_key = true});
}

void describe_request(api::MergeShards& merge, Fields& io) {
  io.required("left", merge.left, "The shard that stays", {.low = 1});
  io.required("right", merge.right, "The shard that becomes part of it", {.low = 1});
}

void describe_request(api::CreateKeyspace& create, Fields& io) {
  io.required("name", create.name, "Name of the keyspace");
  io.optional("kind", create.kind, "hash spreads keys over slots; range keeps them in order",
              {.words = {"hash", "range"}});
  io.optional("replication", create.replication, "Number of copies; default: as in the default keyspace");
  io.optional("shards", create.shards, "hash: number of shards to begin with; default: 16 per group", {.low = 1});
  io.optional("split_at", create.split_at, "range: the keys where the second and later shards begin", {.is_key = true});
  if (create.kind == "range" && io.has("shards")) io.refuse(R"("shards" needs "kind": "hash")");
  if (create.kind == "hash" && io.has("split_at")) io.refuse(R"("split_at" needs "kind": "range")");
}

void describe_request(api::DropKeyspace& drop, Fields& io) { io.required("name", drop.name, "Name of the keyspace"); }

void describe_request(api::SetReplication& set, Fields& io) {
  io.required("keyspace", set.keyspace, "Name of the keyspace");
  io.required("replication", set.replication, "Number of copies", {.low = 1});
}

void describe_request(api::SetFeed& set, Fields& io) {
  bool is_on = set.limits.has_value();
  api::FeedLimits limits = set.limits.value_or(api::FeedLimits());
  io.required("keyspace", set.keyspace, "Name of the keyspace");
  io.optional("on", is_on, "Whether changes are kept");
  io.optional("bytes_max", limits.bytes_max, "How much each group keeps at most", {.low = api::kFeedBytesMin});
  io.optional("age_max_ms", limits.age_max_ms, "How long a change is kept at most", {.low = api::kFeedAgeMinMs});
  io.optional("old_values", limits.old_values, "Also keep the values that were replaced");
  set.limits = is_on ? std::optional(limits) : std::nullopt;
}

void describe_request(api::SetEviction& set, Fields& io) {
  std::string name(to_string(set.policy));
  io.required("keyspace", set.keyspace, "Name of the keyspace");
  io.required("policy", name, "The new policy, as in Redis's maxmemory-policy");
  const Result<api::EvictionPolicy> policy = api::parse_eviction_policy(name);
  if (!policy.ok()) return io.refuse("\"policy\": " + policy.status().message());
  set.policy = *policy;
}

void describe_request(api::SetQuota& set, Fields& io) {
  io.required("keyspace", set.keyspace, "Name of the keyspace");
  io.optional("bytes", set.bytes, "Size of its keys and values, for one copy; 0: no limit");
  io.optional("keys", set.keys, "Number of its keys; 0: no limit");
  io.optional("rate", set.rate, "Requests a second, at all nodes together; 0: no limit");
  if (!set.bytes && !set.keys && !set.rate) io.refuse(R"(give at least one of "bytes", "keys", "rate")");
  // A forgotten unit would empty a cache.
  if (set.bytes > 0U && set.bytes < 64_KiB) io.refuse(R"("bytes" is less than 64KiB; give a unit, or 0)");
}

void describe_setting(std::string& name, NodeId& node, Fields& io) {
  io.required("name", name, "The flag of 'fluxkv server', without its dashes");
  io.optional("node", node, "Only for this node");
  name = lower(trimmed(name));
  std::ranges::replace(name, '_', '-');
}
void describe_request(api::ResetSetting& reset, Fields& io) { describe_setting(reset.name, reset.node, io); }
void describe_request(api::SetSetting& set, Fields& io) {
  describe_setting(set.name, set.node, io);
  io.required("value", set.value, "As that flag takes it", {.may_be_empty = true});
}

void describe_request(api::Rebalance&, Fields&) {}

void describe_request(api::SetBalance& set, Fields& io) {
  io.required("mode", set.mode, "off, shards (equal shares of the slots) or load",
              {.words = {"off", "shards", "load"}});
}

void describe_request(api::SetLimits& set, Fields& io) {
  io.optional("moves", set.limits.moves, "Shards that move at once", {.low = 1});
  io.optional("moves_per_group", set.limits.moves_per_group, "Shards that move from or to one group at once",
              {.low = 1});
  io.optional("member_changes", set.limits.member_changes, "Groups that change members at once", {.low = 1});
  if (!io.has("moves") && !io.has("moves_per_group") && !io.has("member_changes")) {
    io.refuse(R"(give at least one of "moves", "moves_per_group", "member_changes")");
  }
}

void describe_request(api::ControlPlan& control, Fields& io) {
  io.required("plan", control.plan, "Number of the plan", {.low = 1});
  io.required("verb", control.verb, "What to do with it", {.words = {"pause", "resume", "cancel"}});
}

void describe_request(api::ForgetBackups& forget, Fields& io) {
  std::string id = forget.repository == 0 ? "" : fmt::format("{:016x}", forget.repository);
  io.optional("repository", id, "Its id in hexadecimal; default: all");
  const auto [end, error] = std::from_chars(id.data(), id.data() + id.size(), forget.repository, 16);
  if (!id.empty() && (error != std::errc() || end != id.data() + id.size() || forget.repository == 0)) {
    io.refuse("\"repository\" is no id of a repository");
  }
}

void describe_request(api::SetScrub& set, Fields& io) { io.required("every_ms", set.every_ms, "0: only on request"); }

void describe_request(api::RequestScrub& scrub, Fields& io) { io.optional("group", scrub.group, "Only this group"); }

void describe_request(api::TrustReplica& trust, Fields& io) {
  io.required("group", trust.group, "The group whose replicas differ");
  io.required("trust", trust.node, "The node whose state replaces the others", {.low = 1});
}

void describe_request(api::SetMode& set, Fields& io) {
  io.required("mode", set.mode, "async: none; semi: one standby of the group; full: all of them");
  io.optional("fence_after_ms", set.fence_after_ms, "async: stop after so long without a standby's answer; 0: never");
  io.optional("force", set.is_forced, "Do not wait for the standbys that the old mode needs");
  if (const Status fence = api::check_fence(set.mode, set.fence_after_ms); !fence.ok()) io.refuse(fence.message());
}

void describe_request(api::SetStandbyCopies& set, Fields& io) {
  io.required("copies", set.copies, "Number of copies", {.low = 1});
}

void describe_request(api::PreferLeaders& prefer, Fields& io) {
  io.required("regions", prefer.regions, "The best first; none: any region");
}

void describe_request(api::Promote& promote, Fields& io) {
  io.optional("nodes", promote.nodes, "The standbys to promote", {.low = 1});
  io.optional("region", promote.region, "Promote all standbys of this region");
  if (promote.nodes.empty() == promote.region.empty()) io.refuse(R"(give either "nodes" or "region")");
}

void describe_change(api::ClusterChange& change, Fields& io) {
  std::visit([&](auto& request) { describe_request(request, io); }, change.request);
  io.optional("expected_config", change.expected, "Change only if this is still the newest configuration");
}

json::object all_fields(api::ClusterChange change) {
  return Fields::write([&](Fields& io) { describe_change(change, io); });
}

json::object plain_schema(const Change& row) {
  api::ClusterChange sample{.request = row.request, .expected = {}};
  return Fields::schema([&](Fields& io) { describe_change(sample, io); });
}

// The optional fields with their defaults.
json::object defaults_of(const Change& row) {
  json::object defaults = all_fields({.request = row.request, .expected = {}});
  const json::object schema = plain_schema(row);
  for (const json::value& name : schema.at("required").get_array()) defaults.erase(name.get_string());
  return defaults;
}

}  // namespace

// --- The table -------------------------------------------------------------------------------------------------------

std::span<const Change> changes() {
  constexpr bool kPlan = true, kNoPlan = false, kYes = true;
  static const Change kRows[] = {
      {api::AddNode(), "node/add", "Add a node, which can then join and gets its share of replicas"},
      {api::DrainNode(), "node/drain", "Move all replicas of a node to other nodes", "Draining.", kPlan, kYes},
      {api::UndrainNode(), "node/undrain", "Let a drained node hold replicas again, and cancel its drain if that runs",
       "{node} is active. It gets replicas with the next rebalancing."},
      {api::RemoveNode(), "node/remove", "Remove a node that holds no replica, permanently", "Removed.", kNoPlan, kYes},
      {api::ReplaceNode(), "node/replace", "Move all replicas of a node to one other node, then remove the node", "",
       kPlan, kYes},
      {api::SetRole(), "node/role", "Make a node a voter, a standby or a reader", "{node} becomes a {role}.", kPlan},
      {api::AddGroup(), "group/add", "Add a group", "Added. It gets shards with the next rebalancing."},
      {api::RemoveGroup(), "group/remove", "Move all shards of a group to other groups, then end the group",
       "Removing.", kPlan, kYes},
      {api::SetGroups(), "group/auto", "Set whether groups are added as the cluster gets more cores"},
      {api::MoveShard(), "shard/move", "Move a shard to another group, while clients go on using it",
       "Shard {shard} moves to group {to}.", kPlan},
      {api::SplitShard(), "shard/split", "Split a shard in two; moves no data", "Split."},
      {api::MergeShards(), "shard/merge", "Merge two adjacent shards of one group", "Merged."},
      {api::CreateKeyspace(), "keyspace/create", "Create a keyspace", "Created."},
      {api::DropKeyspace(), "keyspace/drop", "Delete a keyspace and all its data", "Dropped.", kNoPlan, kYes},
      {api::SetReplication(), "keyspace/replication", "Change the number of copies of a keyspace", "", kPlan},
      {api::SetFeed{.keyspace = {}, .limits = api::FeedLimits()}, "keyspace/feed",
       "Keep the recent changes of a keyspace, for those who watch it"},
      {api::SetEviction(), "keyspace/eviction", "Set which keys a keyspace gives up when memory is short"},
      {api::SetQuota(), "quota/set", "Limit the size of a keyspace, or its requests", "The quota is set."},
      {api::SetSetting(), "setting/set", "Store a setting in the cluster, for all nodes or one", "Stored."},
      {api::ResetSetting(), "setting/reset", "Remove a stored setting", "No such value is stored any more."},
      {api::Rebalance(), "rebalance", "Plan the moves that spread shards and replicas evenly", "Rebalancing.", kPlan},
      {api::SetBalance(), "balance", "Set what the cluster balances by itself", "Balance is {mode}."},
      {api::SetLimits(), "plan/limits", "Change how much plans may do at once"},
      {api::ControlPlan(), "plan", "Pause, resume or cancel a plan"},
      {api::ForgetBackups(), "backup/forget", "End the alarm of an agent that is gone, and keep no log for it"},
      {api::SetScrub(), "scrub/every", "Set the time between two comparisons of a group"},
      {api::RequestScrub(), "scrub/now", "Compare the replicas now"},
      {api::TrustReplica(), "scrub/repair", "Choose the right replica if no majority agrees", "", kNoPlan, kYes},
      {api::SetMode(), "replication/mode", "Set which standbys a commit waits for"},
      {api::SetStandbyCopies(), "replication/copies", "Set on how many standbys each group has a copy",
       "Each group gets copies on up to {copies} standbys."},
      {api::PreferLeaders(), "placement/prefer-leaders",
       "Keep the leaders in the first of these regions that can lead"},
      {api::Promote(), "promote", "Make standbys the voters, and the voters standbys", "", kPlan, kYes},
  };
  static_assert(std::size(kRows) == std::variant_size_v<api::ClusterRequest>);
  return kRows;
}

const Change& change_of(const api::ClusterRequest& request) {
  return *std::ranges::find(changes(), request.index(), [](const Change& row) { return row.request.index(); });
}

const Change* find_change(std::string_view path) {
  const auto found = std::ranges::find(changes(), path, &Change::path);
  return found == changes().end() ? nullptr : &*found;
}

Result<api::ClusterChange> parse_change(const Change& change, std::string_view body) {
  api::ClusterChange parsed{.request = change.request, .expected = {}};
  FLUX_RETURN_IF_ERROR(Fields::read_request(body, [&](Fields& io) { describe_change(parsed, io); }));
  return parsed;
}

json::object body_of(const api::ClusterChange& change) {
  const json::object defaults = defaults_of(change_of(change.request));
  json::object body;
  for (const auto& field : all_fields(change)) {
    const json::value* const usual = defaults.if_contains(field.key());
    if (usual == nullptr || *usual != field.value()) body.insert(field);
  }
  return body;
}

json::object body_schema(const Change& change) {
  json::object schema = plain_schema(change);
  schema["additionalProperties"] = false;
  const json::array means_absent{nullptr, 0, "", json::array(), kNoGroup.value()};
  for (const auto& field : defaults_of(change)) {
    if (std::ranges::count(means_absent, field.value()) > 0) continue;
    schema["properties"].get_object()[field.key()].get_object()["default"] = field.value();
  }
  return schema;
}

void describe(TransferLeader& transfer, Fields& io) {
  io.optional("group", transfer.group, "Number of the group; default: 1");
  io.optional("target", transfer.target, "The new leader; default: the most up-to-date follower");
}

void describe(RepairClock& repair, Fields& io) {
  io.optional("group", repair.group, "Number of the group; default: 1");
  io.optional("raise_to", repair.raise_to, "Unless it is 0, only raises the version of the group to this one");
}

}  // namespace flux::admin
