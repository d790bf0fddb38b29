#include "node/admin_service.h"

#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <set>

#include "api/errors.h"
#include "api/system_keys.h"
#include "base/log.h"
#include "base/progress.h"
#include "kv/collection_format.h"
#include "kv/record_format.h"
#include "node/control/cluster_view.h"
#include "node/readiness.h"
#include "node/roll_call.h"
#include "node/storage/engines.h"
#include "node/upkeep/change_notes.h"
#include "node/upkeep/monitor_service.h"
#include "node/upkeep/replication_service.h"
#include "node/version.h"

namespace flux::node {
namespace {

constexpr Micros kUseWait = Millis(1'000);

// New nodes do not raise the replication by themselves, and operators expect three nodes to survive the loss of one.
void warn_of_few_copies(const ctrl::Config& config, const api::Topology& topology, std::vector<std::string>& warnings) {
  constexpr uint32_t kSafeCopies = 3;
  const auto nodes = std::ranges::count_if(config.nodes, [&](const auto& each) {
    return each.second.state == ctrl::NodeState::kActive && topology.votes(each.first);
  });
  const auto has_few = [](const auto& each) { return each.second.replication < kSafeCopies; };
  const auto first = std::ranges::find_if(config.keyspaces, has_few);
  if (nodes < kSafeCopies || first == config.keyspaces.end()) return;
  const ctrl::Keyspace& keyspace = first->second;
  const auto others = std::ranges::count_if(config.keyspaces, has_few) - 1;
  warnings.push_back(
      fmt::format("keyspace {0} has {1} on {2} nodes, so it does not survive the loss of a node; run 'fluxctl keyspace "
                  "replication {0} {3} --wait'{4}",
                  keyspace.name, keyspace.replication == 1 ? "one copy" : "two copies", nodes, kSafeCopies,
                  others == 0 ? "" : fmt::format(", and the same for {} more in 'fluxctl keyspace list'", others)));
}

// A recovery leaves the groups with fewer voters than their keyspaces ask for.
void warn_of_missing_copies(const ctrl::Config& config, std::vector<std::string>& warnings) {
  for (const auto& [id, keyspace] : config.keyspaces) {
    for (const ctrl::Shard& shard : keyspace.shards) {
      const size_t voters = config.group(shard.group)->voters.size();
      if (voters >= keyspace.replication) continue;
      return warnings.push_back(
          fmt::format("group {0} has {1} of the {2} copies of keyspace {3}; add nodes if there are too few, and run "
                      "'fluxctl keyspace replication {3} {2} --wait'",
                      shard.group, voters, keyspace.replication, keyspace.name));
    }
  }
}

// Nothing evicts the changes of a feed, so a node whose feeds fill its memory refuses writes, even as a cache.
void warn_of_large_feeds(const ClusterState& state, NodeId node, uint64_t memory_bytes_max,
                         std::vector<std::string>& warnings) {
  double bytes = 0;
  for (const auto& [id, limits] : state.feeds) {
    const ctrl::Keyspace* const keyspace = state.config->keyspace(id);
    if (keyspace == nullptr) continue;
    std::set<GroupId> groups;
    for (const ctrl::Shard& shard : keyspace->shards) {
      const ctrl::Group& group = *state.config->group(shard.group);
      if (group.voters.contains(node) || group.learners.contains(node)) groups.insert(group.id);
    }
    bytes += static_cast<double>(limits.bytes_max) * static_cast<double>(groups.size());
  }
  if (bytes <= static_cast<double>(memory_bytes_max) / 2) return;
  warnings.push_back(
      fmt::format("change feeds may grow to {} on this node, and --max-memory is {}, so writes may be refused; run "
                  "'fluxctl keyspace feed NAME on --bytes SIZE' with a smaller size, and repeat its other flags",
                  human_bytes(bytes), human_bytes(static_cast<double>(memory_bytes_max))));
}

// Of the groups that the node leads, the first one with a problem stands for all.
void warn_of_standbys(const api::Topology& topology, api::NodeStatus& status) {
  for (const api::GroupStatus& group : status.groups) {
    const api::GroupReplication& seen = group.replication;
    if (seen.lacks_standbys) {
      return status.warnings.push_back(
          fmt::format("group {} refuses writes: {}", group.id, standbys_are_silent().message()));
    }
    if (seen.leader == kNobody || (seen.mode == topology.mode && seen.fence_after_ms == topology.fence_after_ms))
      continue;
    return status.warnings.push_back(
        fmt::format("group {} does not have the mode of the cluster yet; see 'fluxctl replication status'", group.id));
  }
}

// Adds the keys with a deadline. The index of deadlines is not ordered by keyspace, so at most `sample_max` of its
// entries are read, and they stand for all others.
void add_pending_expiries(Replica& replica, const ctrl::Config& config, uint64_t sample_max,
                          api::ExpiryCounts& counts) {
  const std::string from = kv::expiry_key(replica.state_machine().clock(), {});
  std::map<KeyspaceId, uint64_t> sample;
  uint64_t read = 0;
  const auto it = replica.engine().iterate(engine::Family::kExpiry, from, {});
  for (; it->valid() && read < sample_max; it->next(), ++read) {
    const Result<kv::ExpiryEntry> entry = kv::read_expiry_key(it->key());
    const std::optional<api::KeyspaceRef> keyspace = entry.ok() ? api::keyspace_at(entry->encoded_key) : std::nullopt;
    if (keyspace) ++sample[keyspace->id];
  }
  const uint64_t all =
      it->valid() ? std::max(read, replica.engine().approximate_count(engine::Family::kExpiry, from, {})) : read;
  for (const auto& [id, count] : sample) {
    if (const ctrl::Keyspace* const keyspace = config.keyspace(id))
      counts.pending[keyspace->name] += count * all / read;
  }
}

class LoopAdminService final : public api::AdminService {
 public:
  LoopAdminService(const AdminParts& parts, size_t worker, api::KvService& kv)
      : parts_(parts), shared_(parts.shared), worker_(parts.workers.at(worker)), loop_(worker_.loop()), kv_(kv) {}

  std::optional<api::KeyspaceRef> keyspace(std::string_view name) const override {
    const ctrl::Keyspace* const found = worker_.cluster_state()->config->keyspace(name);
    return found != nullptr && !api::is_reserved(name) ? std::optional(found->ref()) : std::nullopt;
  }
  std::optional<api::KeyspaceRef> reserved_keyspace(std::string_view name) const override {
    const ctrl::Keyspace* const found = worker_.cluster_state()->config->keyspace(name);
    return found != nullptr && api::is_reserved(name) ? std::optional(found->ref()) : std::nullopt;
  }
  Status check_not_reserved(api::KeyspaceRef keyspace) const override {
    if (keyspace.kind != api::KeyspaceKind::kRange) return {};
    const ctrl::Config& config = *worker_.cluster_state()->config;
    if (config.keyspaces.empty()) return {ErrorCode::kUnavailable, "the node is starting"};
    const ctrl::Keyspace* const found = config.keyspace(keyspace.id);
    return found != nullptr ? api::check_not_reserved(found->name) : Status();
  }
  uint64_t timeline() const override { return worker_.cluster_state()->upkeep->recoveries; }

  std::vector<GroupId> groups_of(api::KeyspaceRef keyspace) const override {
    return worker_.cluster_state()->routes->groups_of(keyspace);
  }

  ClusterVersion cluster_version() const override { return worker_.cluster_state()->version; }
  bool has_topology() const override { return worker_.cluster_state()->topology->is_in_use(); }
  bool has_feed(api::KeyspaceRef keyspace) const override {
    return worker_.cluster_state()->feeds.contains(keyspace.id);
  }
  api::EvictionPolicy eviction_of(api::KeyspaceRef keyspace) const override {
    const api::EvictionPolicies& policies = worker_.cluster_state()->eviction;
    const auto found = policies.find(keyspace.id);
    return found == policies.end() ? api::EvictionPolicy::kNoEviction : found->second;
  }

  std::vector<api::QuotaUse> quotas() const override {
    std::vector<api::QuotaUse> all;
    for (const auto accounts = shared_.admission.quotas().accounts.get(); const auto& [id, account] : *accounts)
      all.push_back(account->describe());
    return all;
  }

  void status(api::StatusDone done) override {
    auto status = std::make_shared<api::NodeStatus>(describe());
    gather(0, status, std::move(done));
  }

  void count_expiries(api::ExpiriesDone done) override { count_expiries_from(0, {}, std::move(done)); }

  bool is_shut_out() const override { return shared_.registry.is_shut_out(); }

  void readiness(api::ChecksDone done) override {
    status([this, done = std::move(done)](const api::NodeStatus& status) mutable {
      std::vector<api::Check> checks;
      checks.push_back({.name = "not_draining",
                        .ok = !status.draining,
                        .detail = status.draining ? "the node is shutting down" : ""});
      const bool is_joining = parts_.users.is_joining();
      checks.push_back({.name = "users_known",
                        .ok = !is_joining,
                        .detail = is_joining ? "the node has just joined, and does not know yet who may do what" : ""});
      if (shared_.known_peers.is_superseded()) {
        checks.push_back({.name = "newest_timeline", .ok = false, .detail = worker_.why_closed().message()});
      }
      // Other nodes refuse this one if its disk was wiped, or if it belongs to another cluster or was removed. Then it
      // may find no leader.
      std::string refusal = shared_.registry.refusal();
      if (!refusal.empty()) refusal.insert(0, ". ");
      for (const api::GroupStatus& group : status.groups) {
        const std::string name = fmt::format("group_{}", group.id);
        checks.push_back({.name = name + "_running", .ok = group.halted.empty(), .detail = group.halted});
        const bool led = group.leader != kNobody;
        checks.push_back(
            {.name = name + "_has_leader",
             .ok = led,
             .detail = led ? "" : "no leader is known; a quorum of nodes must be up and reach each other" + refusal});
      }
      // A node with a short disk stays ready, or deletions would not reach it.
      const bool log_full = shared_.admission.log_full();
      checks.push_back(
          {.name = "log_has_space", .ok = !log_full, .detail = log_full ? "no space left on the disk of the log" : ""});
      const bool serves = std::all_of(checks.begin(), checks.end(), [](const api::Check& check) { return check.ok; });
      // A restore reaches the cluster by the same addresses as clients do, so its nodes must not seem unready.
      if (!serves || status.upkeep->restore) return done(std::move(checks));
      check_read(parts_.workers, worker_, kv_,
                 [this, checks = std::move(checks), done = std::move(done)](const Status& read) mutable {
                   checks.push_back(
                       {.name = "linearizable_read", .ok = read.ok(), .detail = read.ok() ? "" : read.to_string()});
                   read.ok() ? add_caught_up(std::move(checks), std::move(done)) : done(std::move(checks));
                 });
    });
  }

  void cluster(ConfigNum num, api::ClusterDone done) override { cluster_part(num, 0, SIZE_MAX, std::move(done)); }

  void cluster_part(ConfigNum num, size_t first, size_t count, api::ClusterDone done) override {
    on_control_loop([this, num, first, count, done = std::move(done)]() mutable {
      const Controller& controller = parts_.controller;
      const ClusterState& cluster_state = *controller.cluster_state();
      Result<ctrl::Config> older = Status(ErrorCode::kNotFound, "");
      const bool newest = num == ConfigNum(0) || num == cluster_state.config->num;
      if (!newest) {
        older = controller.state().history.query(num);
        if (!older.ok()) return back(std::move(done), Result<api::ClusterView>(older.status()));
      }
      auto view =
          std::make_shared<api::ClusterView>(node::describe(newest ? *cluster_state.config : *older, cluster_state));
      std::vector<api::ShardView>& shards = view->shards;
      shards.erase(shards.begin(), shards.begin() + static_cast<ptrdiff_t>(std::min(first, shards.size())));
      shards.resize(std::min(count, shards.size()));
      if (!newest) return back(std::move(done), Result<api::ClusterView>(std::move(*view)));
      add_waits(*view, controller.state());
      // The workers that own the replicas add their measurements.
      env::Task go_on = [this, view, done = std::move(done)]() mutable {
        loop_.post([this, view, done = std::move(done)]() mutable { measure(0, view, std::move(done)); });
      };
      // Without a leader, the controller cannot say who is silent. The links of this node can, if it has them all.
      Worker& worker = parts_.workers.owner(kControlGroup);
      if (worker.find(kControlGroup)->core().leader() != kNobody) return go_on();
      if (shared_.registry.ids().size() > shared_.options.mesh_nodes_max)
        return call_roll(worker, shared_.identity.node, view, std::move(go_on));
      for (api::NodeView& node : view->nodes) node.silent = shared_.registry.has_fault(node.record.id);
      go_on();
    });
  }

  void change_cluster(api::ClusterChange change, api::ClusterReplyDone done) override {
    const auto* const eviction = std::get_if<api::SetEviction>(&change.request);
    if (eviction != nullptr && eviction->policy != api::EvictionPolicy::kNoEviction && !has_memory_engine()) {
      const Status refusal(ErrorCode::kUnsupported,
                           "eviction needs --engine memory; RocksDB keeps keys on disk, so give them a time to live");
      return back(std::move(done), api::ClusterReply{.status = refusal});
    }
    on_control_loop([this, change = std::move(change), done = std::move(done)]() mutable {
      const Result<ctrl::Command> command = to_command(change, *parts_.controller.cluster_state());
      if (!command.ok()) return back(std::move(done), api::ClusterReply{.status = command.status()});
      if (change.is_preview) return preview(*command, std::move(done));
      if (std::holds_alternative<api::SettingChange>(command->body)) return try_setting(*command, std::move(done));
      parts_.upkeep.replication->prepare(*command, [this, command, done = std::move(done)](Status status) mutable {
        if (!status.ok()) return back(std::move(done), api::ClusterReply{.status = std::move(status)});
        submit(*command, parts_.workers.owner(kControlGroup).loop().now() + shared_.options.request_timeout.get() / 2,
               std::move(done));
      });
    });
  }

  void change_member(api::MemberChange change, api::ClusterReplyDone done) override {
    on_control_loop([this, command = to_command(change), done = std::move(done)]() mutable {
      submit(command, parts_.workers.owner(kControlGroup).loop().now() + shared_.options.request_timeout.get() / 2,
             std::move(done));
    });
  }

  void replication_status(api::ReplicationDone done) override {
    on_control_loop([this, done = std::move(done)]() mutable {
      parts_.upkeep.replication->status([this, done = std::move(done)](Result<api::ReplicationStatus> status) mutable {
        back(std::move(done), std::move(status));
      });
    });
  }

  void survey(const api::SurveyRequest& request, api::SurveyDone done) override {
    on_control_loop([this, request, done = std::move(done)]() mutable {
      parts_.upkeep.monitor->survey(request, [this, done = std::move(done)](api::Survey survey) mutable {
        loop_.post([done = std::move(done), survey = std::move(survey)]() mutable { done({}, &survey); });
      });
    });
  }

  void change_users(api::UserChange change, api::AdminDone done) override {
    on_control_loop([this, change = std::move(change), done = std::move(done)]() mutable {
      parts_.controller.submit_and_see(
          {.expected = {}, .body = ctrl::ChangeUsers{.seen = change.seen, .rules = std::move(change.rules)}},
          [this, done = std::move(done)](ctrl::Outcome outcome) mutable {
            back(std::move(done), std::move(outcome.status));
          });
    });
  }

  std::shared_ptr<const api::IndexDefinitions> indexes() const override { return worker_.cluster_state()->indexes; }

  void change_indexes(api::IndexChange change, api::AdminDone done) override {
    ctrl::Command command;
    if (auto* const index = std::get_if<api::IndexDefinition>(&change)) {
      const ctrl::Keyspace* const keyspace = worker_.cluster_state()->config->keyspace(index->keyspace.id);
      index->id = static_cast<api::IndexId>(worker_.fork_rng().between(1, UINT32_MAX));
      command.body = ctrl::CreateIndex{keyspace != nullptr ? keyspace->name : "", std::move(*index)};
    } else if (const auto* const checked = std::get_if<api::CheckedIndex>(&change)) {
      command.body = ctrl::ConfirmIndex{checked->id};
    } else {
      command.body = ctrl::DropIndex{std::get<api::IndexId>(change)};
    }
    on_control_loop([this, command = std::move(command), done = std::move(done)]() mutable {
      parts_.controller.submit_and_see(command, [this, done = std::move(done)](ctrl::Outcome outcome) mutable {
        back(std::move(done), std::move(outcome.status));
      });
    });
  }

  void catch_up(api::AdminDone done) override {
    on_control_loop([this, done = std::move(done)]() mutable {
      parts_.controller.catch_up(
          [this, done = std::move(done)](Status status) mutable { back(std::move(done), std::move(status)); });
    });
  }

  void transfer_leader(GroupId group, NodeId target, api::AdminDone done) override {
    run({.group = group, .target = target}, std::move(done));
  }

  void upgrade_status(api::UpgradeDone done) override {
    on_control_loop([this, done = std::move(done)]() mutable {
      parts_.upgrader.status([this, done = std::move(done)](Result<api::UpgradeStatus> status) mutable {
        back(std::move(done), std::move(status));
      });
    });
  }

  void finalize_upgrade(api::AdminDone done) override {
    on_control_loop([this, done = std::move(done)]() mutable {
      parts_.upgrader.finalize(
          [this, done = std::move(done)](Status status) mutable { back(std::move(done), std::move(status)); });
    });
  }

  void repair_clock(GroupId group, Version raise_to, api::RepairDone done) override {
    Worker& worker = parts_.workers.owner(group);
    worker.loop().post([this, &worker, group, raise_to, done = std::move(done)]() mutable {
      repair_clock_on(worker, group, raise_to, [this, done = std::move(done)](Result<api::RepairStep> step) mutable {
        back(std::move(done), std::move(step));
      });
    });
  }

  void call(api::Tool tool, std::string request, api::CallDone done) override {
    const UpkeepServices& all = parts_.upkeep;
    UpkeepService& service = tool == api::Tool::kBackup    ? *all.backup
                             : tool == api::Tool::kRestore ? *all.restore
                                                           : *all.recovery;
    on_control_loop([this, &service, request = std::move(request), done = std::move(done)]() mutable {
      service.on_call(std::move(request), [this, done = std::move(done)](Result<std::string> answer) mutable {
        back(std::move(done), std::move(answer));
      });
    });
  }

 private:
  // REQUIRES: it runs on the controller's loop.
  void preview(const ctrl::Command& command, api::ClusterReplyDone done) {
    parts_.controller.catch_up([this, command, done = std::move(done)](Status status) mutable {
      ctrl::State copy = parts_.controller.state();
      if (status.ok()) status = ctrl::apply(copy, command).status;
      back(std::move(done), api::ClusterReply{.status = std::move(status)});
    });
  }

  bool has_memory_engine() const { return shared_.options.engine == EngineKind::kMemory; }

  // Runs on the loop of the group's worker.
  static void repair_clock_on(Worker& worker, GroupId group, Version raise_to, api::RepairDone done) {
    Replica* const replica = group == kControlGroup ? nullptr : worker.find(group);
    if (replica == nullptr) {
      return done(Status(ErrorCode::kNotFound, fmt::format("this node has no keys of group {}", group)));
    }
    // A leader of an older release could not decode the command.
    if (Status status = check_version_reached(kVersion2, worker.cluster_state()->version); !status.ok()) {
      return done(std::move(status));
    }
    const std::string bytes = kv::encode(kv::RepairClock{.raise_to = raise_to});
    const api::Command commands[] = {api::ShardChange{.bytes = bytes}};
    replica->write({.commands = commands}, [done = std::move(done)](const api::WriteReply& reply) mutable {
      if (!reply.status.ok()) return done(reply.status);
      const api::CommandResult& result = reply.results.at(0);
      if (result.code != ErrorCode::kOk) return done(Status(result.code, result.value));
      done(api::RepairStep{.has_worked = result.applied, .version = reply.position.version});
    });
  }

  api::NodeStatus describe() const {
    const Identity& identity = shared_.identity;
    api::NodeStatus status;
    status.name = identity.name;
    status.cluster_id = fmt::format("{:016x}", identity.cluster.value());
    status.node_id = identity.node;
    status.version = std::string(kVersion);
    status.engine = std::string(to_string(identity.engine));
    status.fsync = std::string(to_string(shared_.options.fsync));
    if (shared_.options.fsync != FsyncMode::kAlways) {
      status.warnings.push_back(
          fmt::format("unsafe: --fsync {} may lose acknowledged writes in a power cut", status.fsync));
    }
    if (std::string foreign = shared_.world.foreign_peers(); !foreign.empty())
      status.warnings.push_back(std::move(foreign));
    if (!shared_.options.exposure.ok()) status.warnings.push_back("unsafe: " + shared_.options.exposure.message());
    if (const auto warning = engine_warning(identity.engine)) status.warnings.push_back("unsafe: " + *warning);
    if (shared_.admission.is_disk_short()) status.warnings.emplace_back("no space left on the disk of the log");
    if (shared_.admission.over_memory()) status.warnings.emplace_back("memory is above max-memory: writes are refused");
    if (!worker_.cluster_state()->eviction.empty() && !has_memory_engine()) {
      status.warnings.emplace_back("a keyspace has a policy of eviction, but a leader with RocksDB evicts nothing");
    }
    warn_of_few_copies(*worker_.cluster_state()->config, *worker_.cluster_state()->topology, status.warnings);
    if (worker_.cluster_state()->upkeep->recoveries > 0 || has_topology()) {
      warn_of_missing_copies(*worker_.cluster_state()->config, status.warnings);
    }
    status.config_num = worker_.cluster_state()->config->num;
    status.cluster_version = worker_.cluster_state()->version;
    status.upkeep = worker_.cluster_state()->upkeep;
    status.topology = worker_.cluster_state()->topology;
    status.now = loop_.wall_now();
    if (worker_.is_closed()) status.warnings.push_back(worker_.why_closed().message());
    status.nodes = shared_.registry.all();
    status.memory_used_bytes = shared_.admission.memory_used();
    status.memory_peak_bytes = std::max(parts_.memory_peak_bytes.load(), status.memory_used_bytes);
    status.memory_max_bytes = shared_.admission.memory_bytes_max();
    if (status.memory_max_bytes != 0 && has_memory_engine())
      warn_of_large_feeds(*worker_.cluster_state(), status.node_id, status.memory_max_bytes, status.warnings);
    if (const Result<uint64_t> free = shared_.world.fs.free_bytes(shared_.options.data_dir); free.ok())
      status.disk_free_bytes = *free;
    status.can_evict = shared_.admission.can_evict();
    status.uptime_seconds = static_cast<uint64_t>((loop_.now() - parts_.started).count() / 1'000'000);
    status.process_id = static_cast<uint64_t>(::getpid());
    status.draining = parts_.draining;
    return status;
  }

  // Collects the status of the workers from `next` on, each on its own loop. Calls `done` on the loop of this service.
  void gather(size_t next, std::shared_ptr<api::NodeStatus> status, api::StatusDone done) {
    env::Loop& target = next < parts_.workers.size() ? parts_.workers.at(next).loop() : loop_;
    auto visit = [this, next, status, done = std::move(done)]() mutable {
      if (next == parts_.workers.size()) return warn_of_standbys(*status->topology, *status), done(std::move(*status));
      for (const auto& [id, replica] : parts_.workers.at(next).replicas()) {
        status->groups.push_back(replica->status());
        if (id != kControlGroup && !replica->install())
          add_counts(*replica, *parts_.workers.at(next).cluster_state(), *status);
      }
      gather(next + 1, std::move(status), std::move(done));
    };
    if (parts_.workers.size() == 1) return visit();
    target.post(std::move(visit));
  }

  void add_caught_up(std::vector<api::Check> checks, api::ChecksDone done) {
    check_caught_up(parts_.workers, loop_,
                    [checks = std::move(checks), done = std::move(done)](const std::vector<api::Check>& more) mutable {
                      checks.insert(checks.end(), more.begin(), more.end());
                      done(std::move(checks));
                    });
  }

  // Adds the counts of the workers from `next` on, as gather() does.
  void count_expiries_from(size_t next, api::ExpiryCounts counts, api::ExpiriesDone done) {
    if (next == parts_.workers.size()) return back(std::move(done), std::move(counts));
    Worker& worker = parts_.workers.at(next);
    worker.loop().post([this, &worker, next, counts = std::move(counts), done = std::move(done)]() mutable {
      constexpr uint64_t kReadsMax = 20'000;  // for all replicas of a worker: a few milliseconds
      for (const auto& [id, replica] : worker.replicas()) {
        counts.expired += replica->writes().expired_keys();
        if (id == kControlGroup || replica->install()) continue;
        add_pending_expiries(*replica, *worker.cluster_state()->config, kReadsMax / worker.replicas().size() + 1,
                             counts);
      }
      count_expiries_from(next + 1, std::move(counts), std::move(done));
    });
  }

  static void add_counts(const Replica& replica, const ClusterState& cluster_state, api::NodeStatus& status) {
    const Result<std::map<KeyspaceId, uint64_t>> counts = replica.state_machine().counts();
    if (!counts.ok()) return;
    for (const auto& [id, count] : *counts) {
      // The keys of a dropped keyspace are being erased.
      const ctrl::Keyspace* const keyspace = cluster_state.config->keyspace(id);
      if (keyspace != nullptr && !api::is_reserved(keyspace->name)) status.keyspaces[keyspace->name] += count;
    }
  }

  void on_control_loop(env::Task task) {
    env::Loop& there = parts_.workers.owner(kControlGroup).loop();
    there.post(std::move(task));
  }
  // Answers the removal of a node once the node is no longer a member of group 0. The operator may stop it only then,
  // because the controller may need its vote until then. Runs on the loop of group 0.
  void await_left(NodeId node, MonoTime until, api::ClusterReply reply, api::ClusterReplyDone done) {
    Worker& worker = parts_.workers.owner(kControlGroup);
    const raft::Core& core = worker.find(kControlGroup)->core();
    const bool left = !core.membership().contains(node) && core.membership_index() <= core.commit_index();
    if (!left && worker.loop().now() < until) {
      worker.loop().call_after(shared_.options.heartbeat_interval,
                               [this, node, until, reply = std::move(reply), done = std::move(done)]() mutable {
                                 await_left(node, until, std::move(reply), std::move(done));
                               });
      return;
    }
    if (!left) {
      reply.note = fmt::format(
          "the controller may still need the vote of node {}: keep it running until 'fluxctl group list' "
          "shows group 0 without it",
          node);
    }
    back(std::move(done), std::move(reply));
  }
  // Stores a setting unless a node objects. This and the next function run on the loop of group 0.
  void try_setting(const ctrl::Command& command, api::ClusterReplyDone done) {
    const auto& change = std::get<api::SettingChange>(command.body);
    parts_.upkeep.monitor->survey({.trial = change}, [this, command, change,
                                                      done = std::move(done)](const api::Survey& survey) mutable {
      Result<std::string> note = note_on_setting(change, survey);
      if (!note.ok()) return back(std::move(done), api::ClusterReply{.status = note.status()});
      submit(command, MonoTime(), [note = *std::move(note), done = std::move(done)](api::ClusterReply reply) mutable {
        reply.note = std::move(note);
        done(std::move(reply));
      });
    });
  }

  // Answers the change of a quota once its keyspace is measured.
  void await_use(const std::string& keyspace, MonoTime until, api::ClusterReply reply, api::ClusterReplyDone done) {
    env::Loop& loop = parts_.workers.owner(kControlGroup).loop();
    for (const api::QuotaUse& use : quotas()) {
      if (use.keyspace != keyspace) continue;
      reply.note = note_on_quota(use);
      if (use.is_complete || loop.now() >= until) break;
      loop.call_after(kUseWait / 50, [this, keyspace, until, reply, done = std::move(done)]() mutable {
        await_use(keyspace, until, std::move(reply), std::move(done));
      });
      return;
    }
    back(std::move(done), std::move(reply));
  }

  // Runs on the loop of group 0. A command that is refused while a group is settling is tried again for a while,
  // because settling takes only a moment.
  void submit(const ctrl::Command& command, MonoTime until, api::ClusterReplyDone done) {
    parts_.controller.submit_and_see(command, [this, command, until,
                                               done = std::move(done)](ctrl::Outcome outcome) mutable {
      env::Loop& loop = parts_.workers.owner(kControlGroup).loop();
      const ErrorCode code = outcome.status.code();
      if (code == ErrorCode::kUnavailable && !api::is_no_replicas(outcome.status) && loop.now() < until) {
        loop.call_after(shared_.options.heartbeat_interval, [this, command, until, done = std::move(done)]() mutable {
          submit(command, until, std::move(done));
        });
        return;
      }
      api::ClusterReply reply = to_reply(std::move(outcome));
      if (const auto* quota = std::get_if<ctrl::SetQuota>(&command.body); quota != nullptr && reply.status.ok())
        return await_use(quota->wanted.keyspace, loop.now() + kUseWait, std::move(reply), std::move(done));
      const auto* removal = std::get_if<ctrl::RemoveNode>(&command.body);
      if (code != ErrorCode::kOk || removal == nullptr) return back(std::move(done), std::move(reply));
      await_left(removal->node, loop.now() + shared_.options.request_timeout.get() / 2, std::move(reply),
                 std::move(done));
    });
  }
  // Calls `done` on the loop of this service.
  template <typename Done, typename Answer>
  void back(Done done, Answer answer) {
    loop_.post([done = std::move(done), answer = std::move(answer)]() mutable { done(std::move(answer)); });
  }
  // Adds the measurements of the workers from `next` on, as gather() does.
  void measure(size_t next, std::shared_ptr<api::ClusterView> view, api::ClusterDone done) {
    if (next == parts_.workers.size()) return back(std::move(done), Result<api::ClusterView>(std::move(*view)));
    Worker& worker = parts_.workers.at(next);
    worker.loop().post([this, &worker, next, view, done = std::move(done)]() mutable {
      for (const auto& [id, replica] : worker.replicas()) add_measures(*replica, *view);
      measure(next + 1, std::move(view), std::move(done));
    });
  }
  static void add_measures(Replica& replica, api::ClusterView& view) {
    const api::GroupStatus status = replica.status();
    if (replica.id() == kControlGroup) {
      // A node may have to vote until the change that takes its vote is committed.
      std::set<NodeId> voters(status.voters.begin(), status.voters.end());
      const raft::Core& core = replica.core();
      if (replica.running() && core.membership_index() > core.applied_index()) {
        const raft::NodeSet before = core.snapshot_meta(core.applied_index()).membership.voters;
        voters.insert(before.begin(), before.end());
      }
      view.groups.insert(view.groups.begin(), {.id = replica.id(),
                                               .state = "serving",
                                               .voters = {voters.begin(), voters.end()},
                                               .learners = status.learners,
                                               .leader = status.leader});
      return;
    }
    for (api::GroupView& each : view.groups) {
      if (each.id == replica.id()) each.leader = status.leader;
    }
    if (view.shards.empty()) return;
    std::map<ShardId, const kv::ShardInfo*> table;
    for (const kv::ShardInfo& info : replica.state_machine().shards()) table.emplace(info.shard, &info);
    for (api::ShardView& shard : view.shards) {
      const auto found = table.find(shard.id);
      if (shard.group != replica.id() || found == table.end() || replica.install()) continue;
      const kv::ShardInfo& info = *found->second;
      shard.state = std::string(kv::to_string(info.state));
      shard.keys = replica.engine().approximate_count(engine::Family::kData, info.start, info.end);
      shard.bytes = kv::stored_bytes(replica.engine(), info.start, info.end);
      shard.operations_per_second = replica.shard_rates().operations_per_second(shard.id);
    }
  }

  // Transfers the leadership of a group. If another node leads the group, sends the request there. Tries again while
  // leadership is changing.
  void run(TransferCall call, api::AdminDone done) {
    Worker& worker = parts_.workers.owner(call.group);
    auto back = [this, done = std::move(done)](Status status) mutable {
      loop_.post([done = std::move(done), status = std::move(status)]() mutable { done(std::move(status)); });
    };
    worker.loop().post([this, &worker, call = std::move(call), back = std::move(back)]() mutable {
      attempt(worker, std::move(call), worker.loop().now() + shared_.options.request_timeout.get(), std::move(back));
    });
  }

  // Runs on the loop of the group's worker.
  void attempt(Worker& worker, TransferCall call, MonoTime until, api::AdminDone done) {
    Replica* replica = worker.find(call.group);
    // Without a replica here, the cluster state says which node should lead the group.
    const NodeId leader = replica != nullptr ? replica->core().leader() : parts_.leaders.leader_of(call.group);
    if (replica == nullptr && (leader == kNobody || leader == shared_.identity.node)) {
      return done(Status(ErrorCode::kNotFound, fmt::format("there is no group {}", call.group)));
    }
    const TransferCall& asked = call;
    auto answered = [this, &worker, call, until, done = std::move(done)](Status status) mutable {
      if (status.code() != ErrorCode::kNotLeader || worker.loop().now() >= until) return done(std::move(status));
      worker.loop().call_after(shared_.options.heartbeat_interval,
                               [this, &worker, call = std::move(call), until, done = std::move(done)]() mutable {
                                 attempt(worker, std::move(call), until, std::move(done));
                               });
    };
    if (replica != nullptr && replica->leads()) return worker.transfer(asked.group, asked.target, std::move(answered));
    if (leader == kNobody) {
      return answered(
          Status(ErrorCode::kNotLeader, "no leader is known; a quorum of nodes must be up and reach each other"));
    }
    worker.call_transfer(leader, asked, std::move(answered));
  }

  const AdminParts parts_;
  NodeShared& shared_;
  Worker& worker_;
  env::Loop& loop_;
  api::KvService& kv_;
};

}  // namespace

std::unique_ptr<api::AdminService> make_admin_service(const AdminParts& parts, size_t worker, api::KvService& kv) {
  return std::make_unique<LoopAdminService>(parts, worker, kv);
}

}  // namespace flux::node
