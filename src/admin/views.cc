#include "admin/views.h"

#include <fmt/core.h>

#include <charconv>
#include <set>

#include "api/slot.h"

namespace flux::admin {

std::string hex_id(uint64_t id) { return fmt::format("{:016x}", id); }

std::vector<uint16_t> slots_of(const api::ShardView& shard) {
  const uint16_t end = shard.end.empty() ? api::kSlotCount : api::slot_of_encoded(shard.end).value();
  return {api::slot_of_encoded(shard.start).value(), static_cast<uint16_t>(end - 1)};
}

namespace {

// Fields::derived() for a number in hexadecimal, which JavaScript could not hold as a number.
uint64_t derived_hex(Fields& io, std::string_view name, uint64_t number) {
  const std::string digits = io.derived(name, hex_id(number));
  std::from_chars(digits.data(), digits.data() + digits.size(), number, 16);
  return number;
}

void describe_shard(api::ShardView& shard, const std::set<std::string_view>& hash_keyspaces, Fields& io) {
  io.title("Shard");
  io.field("id", shard.id);
  io.field("keyspace", shard.keyspace);
  io.field("start", shard.start, {.is_key = true});
  io.field("end", shard.end, {.is_key = true});
  std::vector<uint16_t> slots = hash_keyspaces.contains(shard.keyspace) ? slots_of(shard) : std::vector<uint16_t>();
  io.field_if(!slots.empty(), "slots", slots);
  io.field("group", shard.group);
  io.field("pinned", shard.pinned);
  io.field("state", shard.state);
  io.field("keys", shard.keys);
  io.field("bytes", shard.bytes);
  io.field("operations_per_second", shard.operations_per_second);
}

}  // namespace

// --- The cluster -----------------------------------------------------------------------------------------------------

void describe(api::NodeRecord& node, Fields& io) {
  io.title("NodeRecord");
  io.field("id", node.id);
  io.field("name", node.name);
  using namespace api::protocol;
  for (const std::string_view protocol : {kPeer, kResp, kHttp, kWire, kGrpc}) {
    io.field(fmt::format("{}_address", protocol), node.addresses[std::string(protocol)]);
  }
}

void describe(api::NodeView& node, Fields& io) {
  describe(node.record, io);
  io.title("ClusterNode");
  io.field("state", node.state, {.words = {"active", "draining", "removed"}});
  io.field("silent", node.silent);
  io.field("lost", node.lost);
  io.field("cores", node.cores);
  io.field("replicas", node.replicas);
  io.field("leaders", node.leaders);
  io.field("role", node.role);
  io.field("region", node.site.region);
  io.field("zone", node.site.zone);
}

void describe(api::GroupView& group, Fields& io) {
  io.title("Group");
  io.field("id", group.id);
  io.field("state", group.state, {.words = {"creating", "serving", "draining", "gone"}});
  io.field("weight", group.weight);
  io.field("voters", group.voters);
  io.field("learners", group.learners);
  io.field("leader", group.leader);
  io.field("shards", group.shards);
  io.field("settled", group.settled);
  io.field("changed", group.changed);
}

void describe(api::FeedLimits& limits, Fields& io) {
  io.title("FeedLimits");
  io.field("bytes_max", limits.bytes_max);
  io.field("age_max_ms", limits.age_max_ms);
  io.field("old_values", limits.old_values);
}

void describe(api::KeyspaceView& keyspace, Fields& io) {
  io.title("Keyspace");
  io.field("id", keyspace.id);
  io.field("name", keyspace.name);
  io.field("kind", keyspace.kind, {.words = {"hash", "range"}});
  io.field("replication", keyspace.replication);
  io.field("shards", keyspace.shards);
  io.field_if(keyspace.feed.has_value(), "feed", keyspace.feed);
  io.field_if(keyspace.eviction != api::EvictionPolicy::kNoEviction, "eviction", keyspace.eviction);
}

void describe(api::StepView& step, Fields& io) {
  io.title("Step");
  io.field("what", step.what);
  io.field("shard", step.shard);
  io.field("group", step.group);
  io.field("phase", step.phase);
  io.field("bytes_done", step.bytes_done);
  io.field("bytes_total", step.bytes_total);
  io.field("keys_done", step.keys_done);
  io.field_if(!step.reason.empty(), "reason", step.reason);
}

void describe(api::PlanView& plan, Fields& io) {
  io.title("Plan");
  io.field("id", plan.id);
  io.field("kind", plan.kind);
  io.field("state", plan.state, {.words = {"running", "paused", "cancelling", "cancelled", "done", "failed"}});
  io.field("steps", plan.steps);
}

void describe(api::PlanLimits& limits, Fields& io) {
  io.title("PlanLimits");
  io.field("moves", limits.moves);
  io.field("moves_per_group", limits.moves_per_group);
  io.field("member_changes", limits.member_changes);
}

void describe(api::ClusterView& view, Fields& io) {
  io.title("Cluster");
  io.field("config_num", view.config);
  io.field("balance", view.balance, {.words = {"off", "shards", "load"}});
  io.field("groups_by_cores", view.groups_by_cores);
  io.field("limits", view.limits);
  io.field("mode", view.mode);
  io.field("fence_after_ms", view.fence_after_ms);
  io.field("standby_copies", view.standby_copies);
  io.field("leader_regions", view.leader_regions);
  io.field("nodes", view.nodes);
  io.field("groups", view.groups);
  io.field("keyspaces", view.keyspaces);
  std::set<std::string_view> hashed;
  for (const api::KeyspaceView& keyspace : view.keyspaces) {
    if (keyspace.kind == "hash") hashed.insert(keyspace.name);
  }
  io.list("shards", view.shards, [&](api::ShardView& shard, Fields& each) { describe_shard(shard, hashed, each); });
  io.field("plans", view.plans);
}

void describe(api::ClusterReply& reply, Fields& io) {
  io.title("ChangeReply");
  io.derived("ok", true);
  io.field("config_num", reply.config);
  io.field("plan", reply.plan);
  io.field("node", reply.node);
  io.field("group", reply.group);
  io.field("note", reply.note);
}

// --- One node --------------------------------------------------------------------------------------------------------

void describe(api::PeerProgress& peer, Fields& io) {
  io.title("Peer");
  io.field("id", peer.id);
  io.field("state", peer.state);
  io.field("match_index", peer.match);
  io.field("recently_active", peer.recently_active);
}

void describe(api::GroupStatus& group, Fields& io) {
  io.title("Replica");
  io.field("id", group.id);
  io.field("role", group.role);
  io.field("term", group.term);
  io.field("leader", group.leader);
  io.field("commit_index", group.commit_index);
  io.field("applied_index", group.applied_index);
  io.field("first_index", group.first_index);
  io.field("last_index", group.last_index);
  io.field("snapshot_index", group.snapshot_index);
  io.field("voters", group.voters);
  io.field("learners", group.learners);
  io.field("joint", group.joint);
  io.field("idle", group.idle);
  io.field("shards", group.shards);
  io.field("keys", group.keys);
  io.field_if(!group.halted.empty(), "halted", group.halted);
  io.field("peers", group.peers);
}

void describe(api::NodeStatus& status, Fields& io) {
  io.title("NodeStatus");
  io.field("name", status.name);
  io.field("cluster_id", status.cluster_id);
  io.field("node_id", status.node_id);
  io.field("version", status.version);
  io.field("config_num", status.config_num);
  io.field("cluster_version", status.cluster_version);
  io.field("engine", status.engine);
  io.field("fsync", status.fsync);
  io.field("draining", status.draining);
  io.field("uptime_seconds", status.uptime_seconds);
  io.field("process_id", status.process_id);
  io.field("memory_used_bytes", status.memory_used_bytes);
  io.field("memory_max_bytes", status.memory_max_bytes);
  io.field("warnings", status.warnings);
  io.field("groups", status.groups);
  io.field("nodes", status.nodes);
}

void describe(api::RepairStep& step, Fields& io) {
  io.title("RepairStep");
  step.has_worked = !io.derived("done", !step.has_worked);
  io.field("version", step.version);
}

// --- Standbys and upgrades -------------------------------------------------------------------------------------------

void describe(api::Lag& lag, Fields& io) {
  io.title("Lag");
  io.field("entries", lag.entries);
  io.field("bytes", lag.bytes);
  io.field("age_us", lag.micros);
}

void describe(api::CopyStatus& copy, Fields& io) {
  io.title("Copy");
  io.field("node", copy.node);
  io.field("state", copy.state);
  io.field("counts", copy.counts);
  io.field("synced_lag", copy.synced);
  io.field("applied_lag", copy.applied);
}

void describe(api::GroupReplication& group, Fields& io) {
  io.title("GroupReplication");
  io.field("id", group.group);
  io.field("leader", group.leader);
  const std::optional<ReplicationMode> mode = group.leader == kNobody ? std::nullopt : std::optional(group.mode);
  group.mode = io.derived("mode", mode).value_or(group.mode);
  io.field("fence_after_ms", group.fence_after_ms);
  io.field("mode_revision", group.mode_revision);
  io.field("lacks_standbys", group.lacks_standbys);
  io.field("copies", group.copies);
}

void describe(api::ReplicationStatus& status, Fields& io) {
  api::Topology& topology = status.topology;
  io.title("Replication");
  io.field("mode", topology.mode);
  io.field("fence_after_ms", topology.fence_after_ms);
  io.field("mode_revision", topology.mode_revision);
  io.field("standby_copies", topology.standby_copies);
  io.list("nodes", status.nodes, [&](api::NodeRecord& node, Fields& each) {
    each.title("NodeSite");
    each.field("id", node.id);
    each.field("name", node.name);
    topology.set_role(node.id, each.derived("role", topology.role_of(node.id)));
    each.field("region", topology.sites[node.id].region);
    each.field("zone", topology.sites[node.id].zone);
  });
  io.field("groups", status.groups);
}

void describe(api::NodeVersions& node, Fields& io) {
  io.title("NodeVersions");
  io.field("id", node.id);
  io.field("name", node.name);
  io.derived("answers", node.versions.has_value());
  io.field("release", node.release);
  const auto min = io.derived("version_min", node.versions ? std::optional(node.versions->min) : std::nullopt);
  const auto max = io.derived("version_max", node.versions ? std::optional(node.versions->max) : std::nullopt);
  if (min && max) node.versions = {.min = *min, .max = *max};
  io.field("obstacle", node.obstacle);
}

void describe(api::UpgradeStatus& status, Fields& io) {
  io.title("Upgrade");
  io.field("cluster_version", status.cluster_version);
  io.field("target_version", status.target_version);
  io.derived("state", std::string(status.state()), {.words = {"mixed", "ready", "finalizing", "finalized"}});
  io.field("nodes", status.nodes);
  io.list("groups", status.groups, [](GroupId& id, std::optional<ClusterVersion>& version, Fields& each) {
    each.title("GroupVersion");
    each.field("id", id);
    each.field("version", version);
  });
}

// --- Backups and scrubs ----------------------------------------------------------------------------------------------

void describe(Backups::Backup& backup, Fields& io) {
  io.title("Backup");
  backup.repository = api::RepositoryId(derived_hex(io, "repository", backup.repository.value()));
  io.field("place", backup.report.place);
  io.field("continuous", backup.report.is_continuous);
  backup.report.timeline = api::TimelineId(derived_hex(io, "timeline", backup.report.timeline.value()));
  io.field("complete_at_ms", backup.report.complete_at);
  io.field("age_ms", backup.age_ms);
  io.field("reported_at_ms", backup.report.reported);
}

void describe(Backups& all, Fields& io) {
  io.title("Backups");
  io.field("backups", all.backups);
  io.field("restoring", all.restoring);
}

void describe(Scrubs::Group& group, Fields& io) {
  api::ScrubRecord& record = group.record;
  io.title("GroupScrub");
  io.field("id", group.id);
  io.field("checked_at_ms", record.time);
  io.field("index", record.index);
  io.field("requested", record.is_requested);
  io.field("diverged", group.has_diverged);
  io.field("repairs", record.repairs);
  io.list("replicas", record.hashes, [&](NodeId& node, uint64_t& hash, Fields& each) {
    each.title("ReplicaScrub");
    each.field("node", node);
    hash = derived_hex(each, "hash", hash);
    if (each.derived("trusted", record.trusted == hash)) record.trusted = hash;
    if (each.derived("awaits_repair", record.wrong.contains(node))) record.wrong.insert(node);
    each.field("damage", record.damage[node]);
  });
}

void describe(Scrubs& scrubs, Fields& io) {
  io.title("Scrubs");
  io.field("every_ms", scrubs.every_ms);
  io.field("groups", scrubs.groups);
}

// --- Surveys ---------------------------------------------------------------------------------------------------------

void describe(SlowRequests::Request& request, Fields& io) {
  api::SlowRequest& slow = request.slow;
  io.title("SlowRequest");
  io.field("id", slow.id);
  io.field("at_ms", slow.at);
  io.field("door", slow.door);
  io.field("command", slow.command);
  io.field("key", slow.key, {.is_key = true});
  io.field("client", slow.client);
  io.field("outcome", request.outcome);
  const auto field = [&](std::string_view name, Micros& time) {
    time = Micros(io.derived(name, static_cast<uint64_t>(std::max(time, Micros(0)).count())));
  };
  field("took_us", slow.took);
  field("queued_us", slow.queued);
  field("synced_us", slow.synced);
  field("replicated_us", slow.replicated);
  field("answered_us", slow.answered);
  const bool has_waited = !request.wait.empty();
  io.field_if(has_waited, "wait", request.wait);
  io.field_if(has_waited, "wait_us", slow.wait.micros);
  io.field_if(!request.node.empty(), "node", request.node);
}

void describe(SlowRequests& all, Fields& io) {
  io.title("SlowRequests");
  io.field("requests", all.requests);
}

void describe(Diagnosis::Finding& finding, Fields& io) {
  io.title("Finding");
  io.field("kind", finding.kind);
  io.field("severity", finding.severity, {.words = {"critical", "warning", "notice"}});
  io.field("title", finding.title);
  io.field("cause", finding.cause);
  io.field("command", finding.command);
}

void describe(api::NodeAnswer& node, Fields& io) {
  const bool has_report = node.report.has_value();
  api::NodeReport report = node.report.value_or(api::NodeReport());
  io.title("Vitals");
  io.field("id", node.node);
  io.field("name", node.name);
  io.field("answers", node.answers);
  io.field_if(has_report, "release", report.release);
  io.field_if(has_report, "uptime_seconds", report.uptime_seconds);
  io.field_if(has_report, "memory_used_bytes", report.memory_bytes);
  io.field_if(has_report, "memory_max_bytes", report.memory_max_bytes);
  io.field_if(report.disk_free_bytes.has_value(), "disk_free_bytes", report.disk_free_bytes);
}

void describe(Diagnosis& diagnosis, Fields& io) {
  io.title("Diagnosis");
  io.field("state", diagnosis.state, {.words = {"well", "degraded", "unavailable"}});
  io.field("summary", diagnosis.summary);
  io.field("findings", diagnosis.findings);
  io.field("now_ms", diagnosis.now);
  io.field("node_id", diagnosis.node);
  io.field("nodes", diagnosis.nodes);
  io.field("cluster", diagnosis.cluster);
}

void describe(Samples& samples, Fields& io) {
  io.title("Samples");
  io.derived("interval_ms", static_cast<uint64_t>(api::kSampleInterval.count()));
  std::erase_if(samples.nodes, [](const api::NodeAnswer& node) { return !node.report; });
  io.list("nodes", samples.nodes, [](api::NodeAnswer& node, Fields& each) {
    const api::NodeReport report = node.report.value_or(api::NodeReport());
    const auto series = [&]<typename T>(std::string_view name, T api::Sample::* member) {
      std::vector<T> values;
      for (const api::Sample& sample : report.samples) values.push_back(sample.*member);
      each.field(name, values);
    };
    each.title("NodeSamples");
    each.field("id", node.node);
    each.field("name", node.name);
    series("at_ms", &api::Sample::at);
    series("requests_per_second", &api::Sample::requests_per_second);
    series("request_p50_us", &api::Sample::request_p50_us);
    series("request_p99_us", &api::Sample::request_p99_us);
    series("sync_p99_us", &api::Sample::sync_p99_us);
    series("memory_bytes", &api::Sample::memory_bytes);
    series("disk_free_bytes", &api::Sample::disk_free_bytes);
    series("lag_us", &api::Sample::lag_us);
  });
}

void describe(api::LoadMap::Row& row, Fields& io) {
  io.title("LoadRow");
  io.field("first_shard", row.first);
  io.field("last_shard", row.last);
  io.field("shards", row.shards);
  io.field("keyspace", row.keyspace);
  io.field("group", row.group);
}

void describe(api::LoadMap& load, Fields& io) {
  io.title("Load");
  io.derived("interval_ms", static_cast<uint64_t>(api::kLoadInterval.count()));
  io.field("rows", load.rows);
  io.list("columns", load.columns, [](WallMillis& at, std::vector<uint64_t>& operations, Fields& each) {
    each.title("LoadColumn");
    each.field("at_ms", at);
    each.field("operations_per_second", operations);
  });
}

}  // namespace flux::admin
