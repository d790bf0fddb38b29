#include "server/http/cluster_routes.h"

#include <algorithm>
#include <array>
#include <charconv>

#include "env/net.h"
#include "server/http/body.h"
#include "server/http/json.h"

namespace flux::server::http {
namespace {

constexpr std::string_view kPrefix = "/cluster/";

// --- The reader of each path's body ----------------------------------------------------------------------------------

api::NodeRole read_role(Body& body, Need need) {
  std::string word;
  body.word("role", word, {"voter", "standby", "reader"}, need);
  return api::parse_node_role(word).value_or(api::NodeRole::kVoter);
}

api::ClusterRequest add_node(Body& body) {
  api::AddNode request;
  body.text("name", request.name);
  body.text("peer_address", request.peer_address);
  body.number("cores", request.cores, Need::kOptional, 1);
  request.role = read_role(body, Need::kOptional);
  if (request.peer_address.empty()) return request;
  const Result<env::Address> address = env::Address::parse(request.peer_address);
  if (!address.ok()) body.refuse("\"peer_address\": " + address.status().message());
  return request;
}

api::ClusterRequest drain_node(Body& body) {
  api::DrainNode request;
  body.id("node", request.node);
  return request;
}

api::ClusterRequest remove_node(Body& body) {
  api::RemoveNode request;
  body.id("node", request.node);
  return request;
}

api::ClusterRequest replace_node(Body& body) {
  api::ReplaceNode request;
  body.id("node", request.node);
  body.id("by", request.by);
  return request;
}

api::ClusterRequest add_group(Body& body) {
  api::AddGroup request;
  body.number("id", request.id, Need::kOptional);
  body.ids("voters", request.voters, Need::kOptional);
  body.number("replicas", request.replicas, Need::kOptional);
  body.number("weight", request.weight, Need::kOptional, 1);
  return request;
}

api::ClusterRequest remove_group(Body& body) {
  api::RemoveGroup request;
  body.id("group", request.group);
  return request;
}

api::ClusterRequest move_shard(Body& body) {
  api::MoveShard request;
  body.id("shard", request.shard);
  body.id("to", request.to);
  body.flag("pin", request.pin, Need::kOptional);
  return request;
}

api::ClusterRequest split_shard(Body& body) {
  api::SplitShard request;
  body.id("shard", request.shard);
  body.key("at", request.at);
  return request;
}

api::ClusterRequest merge_shards(Body& body) {
  api::MergeShards request;
  body.id("left", request.left);
  body.id("right", request.right);
  return request;
}

api::ClusterRequest create_keyspace(Body& body) {
  api::CreateKeyspace request;
  body.text("name", request.name);
  body.word("kind", request.kind, {"hash", "range"}, Need::kOptional);
  body.number("replication", request.replication, Need::kOptional);
  body.number("shards", request.shards, Need::kOptional, 1);
  body.keys("split_at", request.split_at, Need::kOptional);
  if (request.kind == "range" && body.has("shards")) body.refuse("\"shards\" needs \"kind\": \"hash\"");
  if (request.kind == "hash" && body.has("split_at")) body.refuse("\"split_at\" needs \"kind\": \"range\"");
  return request;
}

api::ClusterRequest drop_keyspace(Body& body) {
  api::DropKeyspace request;
  body.text("name", request.name);
  return request;
}

api::ClusterRequest set_replication(Body& body) {
  api::SetReplication request;
  body.text("keyspace", request.keyspace);
  body.number("replication", request.replication, Need::kRequired, 1);
  return request;
}

api::ClusterRequest set_feed(Body& body) {
  api::SetFeed request;
  body.text("keyspace", request.keyspace);
  bool keeps = true;
  body.flag("on", keeps, Need::kOptional);
  api::FeedLimits limits;
  body.number("bytes_max", limits.bytes_max, Need::kOptional, api::kFeedBytesMin);
  body.number("age_max_ms", limits.age_max_ms, Need::kOptional, api::kFeedAgeMinMs);
  body.flag("old_values", limits.old_values, Need::kOptional);
  if (keeps) request.limits = limits;
  return request;
}

api::ClusterRequest set_eviction(Body& body) {
  api::SetEviction request;
  body.text("keyspace", request.keyspace);
  std::string name;
  body.text("policy", name);
  const Result<api::EvictionPolicy> policy = api::parse_eviction_policy(name);
  policy.ok() ? void(request.policy = *policy) : body.refuse("\"policy\": " + policy.status().message());
  return request;
}

api::ClusterRequest rebalance(Body&) { return api::Rebalance{}; }

api::ClusterRequest set_balance(Body& body) {
  api::SetBalance request;
  body.word("mode", request.mode, {"off", "shards", "load"});
  return request;
}

api::ClusterRequest set_groups(Body& body) {
  api::SetGroups request;
  body.flag("by_cores", request.by_cores);
  return request;
}

api::ClusterRequest set_limits(Body& body) {
  api::SetLimits request;
  body.number("moves", request.limits.moves, Need::kOptional, 1);
  body.number("moves_per_group", request.limits.moves_per_group, Need::kOptional, 1);
  body.number("member_changes", request.limits.member_changes, Need::kOptional, 1);
  if (!body.has("moves") && !body.has("moves_per_group") && !body.has("member_changes")) {
    body.refuse("give at least one of \"moves\", \"moves_per_group\", \"member_changes\"");
  }
  return request;
}

api::ClusterRequest control_plan(Body& body) {
  api::ControlPlan request;
  body.id("plan", request.plan);
  body.word("verb", request.verb, {"pause", "resume", "cancel"});
  return request;
}

api::ClusterRequest forget_backups(Body& body) {
  api::ForgetBackups request;
  std::string id;
  body.text("repository", id, Need::kOptional);
  const auto [end, error] = std::from_chars(id.data(), id.data() + id.size(), request.repository, 16);
  if (!id.empty() && (error != std::errc() || end != id.data() + id.size() || request.repository == 0)) {
    body.refuse("\"repository\" is no id of a repository");
  }
  return request;
}

api::ClusterRequest set_scrub(Body& body) {
  api::SetScrub request;
  body.number("every_ms", request.every_ms);
  return request;
}

api::ClusterRequest request_scrub(Body& body) {
  api::RequestScrub request;
  body.number("group", request.group, Need::kOptional);
  return request;
}

api::ClusterRequest trust_replica(Body& body) {
  api::TrustReplica request;
  body.number("group", request.group);
  body.id("trust", request.node);
  return request;
}

api::ClusterRequest set_role(Body& body) {
  api::SetRole request;
  body.id("node", request.node);
  request.role = read_role(body, Need::kRequired);
  return request;
}

api::ClusterRequest set_mode(Body& body) {
  api::SetMode request;
  std::string mode;
  body.word("mode", mode, {"async", "semi", "full"});
  request.mode = parse_replication_mode(mode).value_or(ReplicationMode::kAsync);
  body.number("fence_after_ms", request.fence_after_ms, Need::kOptional);
  body.flag("force", request.is_forced, Need::kOptional);
  const Status fence = api::check_fence(request.mode, request.fence_after_ms);
  if (!fence.ok()) body.refuse(fence.message());
  return request;
}

api::ClusterRequest set_standby_copies(Body& body) {
  api::SetStandbyCopies request;
  body.number("copies", request.copies, Need::kRequired, 1);
  return request;
}

api::ClusterRequest prefer_leaders(Body& body) {
  api::PreferLeaders request;
  body.texts("regions", request.regions);
  return request;
}

api::ClusterRequest promote(Body& body) {
  api::Promote request;
  body.ids("nodes", request.nodes, Need::kOptional);
  body.text("region", request.region, Need::kOptional);
  if (request.nodes.empty() == request.region.empty()) body.refuse("give either \"nodes\" or \"region\"");
  return request;
}

struct Change {
  std::string_view path;
  api::ClusterRequest (*read)(Body&);
};
constexpr std::array kChanges = std::to_array<Change>({
    {"node/add", add_node},
    {"node/drain", drain_node},
    {"node/remove", remove_node},
    {"node/replace", replace_node},
    {"node/role", set_role},
    {"group/add", add_group},
    {"group/remove", remove_group},
    {"group/auto", set_groups},
    {"shard/move", move_shard},
    {"shard/split", split_shard},
    {"shard/merge", merge_shards},
    {"keyspace/create", create_keyspace},
    {"keyspace/drop", drop_keyspace},
    {"keyspace/replication", set_replication},
    {"keyspace/feed", set_feed},
    {"keyspace/eviction", set_eviction},
    {"rebalance", rebalance},
    {"balance", set_balance},
    {"plan/limits", set_limits},
    {"plan", control_plan},
    {"backup/forget", forget_backups},
    {"scrub/every", set_scrub},
    {"scrub/now", request_scrub},
    {"scrub/repair", trust_replica},
    {"replication/mode", set_mode},
    {"replication/copies", set_standby_copies},
    {"placement/prefer-leaders", prefer_leaders},
    {"promote", promote},
});
static_assert(kChanges.size() == std::variant_size_v<api::ClusterRequest>);

const Change* find(std::string_view path) {
  if (!path.starts_with(kPrefix)) return nullptr;
  path.remove_prefix(kPrefix.size());
  const auto* it =
      std::find_if(kChanges.begin(), kChanges.end(), [&](const Change& change) { return change.path == path; });
  return it == kChanges.end() ? nullptr : it;
}

}  // namespace

std::vector<std::string_view> cluster_changes() {
  std::vector<std::string_view> paths;
  for (const Change& change : kChanges) paths.push_back(change.path);
  return paths;
}

bool is_cluster_change(std::string_view path) { return find(path) != nullptr; }

Result<api::ClusterChange> cluster_change(std::string_view path, std::string_view text) {
  FLUX_TRY(Body body, Body::parse(text));
  api::ClusterChange change;
  change.request = find(path)->read(body);
  body.number("expected_config", change.expected, Need::kOptional);
  FLUX_RETURN_IF_ERROR(body.finish());
  return change;
}

void get_cluster(const Request& request, api::AdminService& admin, Respond respond) {
  const Result<uint64_t> num = request.number("config", 0);
  if (!num.ok()) {
    return respond(error_response(
        Status(ErrorCode::kInvalidArgument, "config must be the number of a configuration, as in /cluster?config=7")));
  }
  const Result<uint64_t> first = request.number("first_shard", 0), count = request.number("shards_max", SIZE_MAX);
  if (!first.ok() || !count.ok()) return respond(error_response(first.ok() ? count.status() : first.status()));
  admin.cluster_part(ConfigNum(*num), *first, *count,
                     [respond = std::move(respond)](const Result<api::ClusterView>& view) mutable {
                       if (!view.ok()) return respond(error_response(view.status()));
                       respond({.body = pretty(to_json(*view))});
                     });
}

void get_replication(api::AdminService& admin, Respond respond) {
  admin.replication_status([respond = std::move(respond)](const Result<api::ReplicationStatus>& status) mutable {
    if (!status.ok()) return respond(error_response(status.status()));
    respond({.body = pretty(to_json(*status))});
  });
}

void post_cluster(const Request& request, api::AdminService& admin, Respond respond) {
  Result<api::ClusterChange> change = cluster_change(request.path, request.body);
  if (!change.ok()) return respond(error_response(change.status()));
  admin.change_cluster(std::move(change).value(),
                       [respond = std::move(respond)](const api::ClusterReply& reply) mutable {
                         if (!reply.status.ok()) return respond(error_response(reply.status));
                         respond({.body = pretty(to_json(reply))});
                       });
}

}  // namespace flux::server::http
