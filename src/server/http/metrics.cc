#include "server/http/metrics.h"

#include <fmt/core.h>

#include <algorithm>
#include <limits>
#include <utility>

#include "api/upkeep.h"
#include "doctor/facts.h"

namespace flux::server::http {
namespace {

double seconds_since(WallMillis then, WallMillis now) { return static_cast<double>(now - std::min(then, now)) / 1000; }

void add_upkeep_metrics(MetricsBuilder& builder, const api::NodeStatus& status) {
  if (status.upkeep == nullptr) return;
  const api::Upkeep& upkeep = *status.upkeep;
  const doctor::BackupAge age = doctor::backup_age_of(upkeep);
  if (age.report != nullptr) {
    builder.gauge("fluxkv_backup_age_seconds", "Time since the moment up to which the backup has every write.",
                  seconds_since(age.report->complete_at, status.now));
    builder.gauge("fluxkv_backup_continuous", "1 if an agent is expected to follow the cluster.",
                  age.report->is_continuous ? 1 : 0);
  }
  builder.gauge("fluxkv_backup_incomplete", "Agents whose repositories have no moment that can be restored.",
                static_cast<double>(age.incomplete.size()));
  builder.gauge("fluxkv_restoring", "1 while a whole restore keeps clients out.", upkeep.restore ? 1 : 0);
  builder.gauge("fluxkv_importing_keyspaces", "Keyspaces that take only the writes of an import from Redis.",
                static_cast<double>(upkeep.imports.size()));
  const auto label = [](GroupId group) { return Labels{{"group", fmt::format("{}", group)}}; };
  for (const auto& [group, record] : upkeep.scrubs) {
    builder.gauge("fluxkv_group_diverged", "1 if replicas of the group differ and are not repaired yet.",
                  has_diverged(record) ? 1 : 0, label(group));
  }
  for (const auto& [group, record] : upkeep.scrubs) {
    builder.counter("fluxkv_group_repairs_total", "Replicas that differed from the others and were repaired.",
                    static_cast<double>(record.repairs), label(group));
  }
  for (const auto& [group, record] : upkeep.scrubs) {
    builder.gauge("fluxkv_group_damaged_replicas", "Replicas whose files had damage at the newest scrub.",
                  static_cast<double>(record.damage.size()), label(group));
  }
  for (const auto& [group, record] : upkeep.scrubs) {
    if (record.time == WallMillis()) continue;
    builder.gauge("fluxkv_group_scrub_age_seconds", "Time since the replicas of the group were compared.",
                  seconds_since(record.time, status.now), label(group));
  }
}

void add_copy_metrics(MetricsBuilder& builder, const api::NodeStatus& status) {
  const auto per_copy = [&](const std::string& name, const std::string& help, auto value) {
    for (const api::GroupStatus& group : status.groups) {
      for (const api::CopyStatus& copy : group.replication.copies) {
        const auto labels = [&](const char* stage) {
          return Labels{
              {"group", fmt::format("{}", group.id)}, {"peer", fmt::format("{}", copy.node)}, {"stage", stage}};
        };
        builder.gauge(name, help, static_cast<double>(value(copy.synced)), labels("synced"));
        builder.gauge(name, help, static_cast<double>(value(copy.applied)), labels("applied"));
      }
    }
  };
  per_copy("fluxkv_replica_lag_entries",
           "Leader only: entries that a standby or reader has not synced, or not applied.",
           [](const api::Lag& lag) { return lag.entries; });
  per_copy("fluxkv_replica_lag_bytes", "Leader only: size of the entries that a standby or reader lacks.",
           [](const api::Lag& lag) { return lag.bytes; });
  per_copy("fluxkv_replica_lag_seconds",
           "Leader only: age of the oldest entry that a standby or reader lacks; 0: none.",
           [](const api::Lag& lag) { return lag.seconds(); });
}

}  // namespace

prometheus::ClientMetric& MetricsBuilder::add(const std::string& name, const std::string& help,
                                              prometheus::MetricType type, const Labels& labels) {
  if (families_.empty() || families_.back().name != name) {
    prometheus::MetricFamily& family = families_.emplace_back();
    family.name = name;
    family.help = help;
    family.type = type;
  }
  prometheus::ClientMetric& metric = families_.back().metric.emplace_back();
  for (const auto& [label, value] : labels) metric.label.push_back({.name = label, .value = value});
  return metric;
}

void MetricsBuilder::gauge(const std::string& name, const std::string& help, double value, const Labels& labels) {
  add(name, help, prometheus::MetricType::Gauge, labels).gauge.value = value;
}

void MetricsBuilder::counter(const std::string& name, const std::string& help, double value, const Labels& labels) {
  add(name, help, prometheus::MetricType::Counter, labels).counter.value = value;
}

void MetricsBuilder::summary_seconds(const std::string& name, const std::string& help, const Histogram& micros) {
  prometheus::ClientMetric::Summary& summary = add(name, help, prometheus::MetricType::Summary, {}).summary;
  summary.sample_count = micros.count();
  summary.sample_sum = static_cast<double>(micros.sum()) / 1e6;
  for (const double quantile : {0.5, 0.99, 0.999}) {
    summary.quantile.push_back({.quantile = quantile, .value = static_cast<double>(micros.quantile(quantile)) / 1e6});
  }
}

void MetricsBuilder::histogram_seconds(const std::string& name, const std::string& help, const TimeBuckets& times,
                                       const Labels& labels) {
  prometheus::ClientMetric::Histogram& histogram = add(name, help, prometheus::MetricType::Histogram, labels).histogram;
  histogram.sample_sum = static_cast<double>(times.sum_us) / 1e6;
  for (size_t i = 0; i < times.counts.size(); ++i) {
    histogram.sample_count += times.counts[i];
    const double bound = i < kTimeBoundsUs.size() ? static_cast<double>(kTimeBoundsUs[i]) / 1e6
                                                  : std::numeric_limits<double>::infinity();
    histogram.bucket.push_back({.cumulative_count = histogram.sample_count, .upper_bound = bound});
  }
}

void MetricsBuilder::histogram_seconds(const std::string& name, const std::string& help, const Histogram& micros) {
  histogram_seconds(name, help, TimeBuckets::of(micros));
}

static void add_transaction_metrics(MetricsBuilder& builder, const api::NodeStatus& status) {
  const auto sum = [&](auto value) {
    uint64_t total = 0;
    for (const api::GroupStatus& group : status.groups) total += value(group.transactions);
    return static_cast<double>(total);
  };
  using Of = api::GroupTransactions;
  builder.counter("fluxkv_txn_committed_total", "Requests over groups that this node has coordinated to a commit.",
                  sum([](const Of& of) { return of.counts.committed; }));
  builder.counter("fluxkv_txn_failed_total", "Requests over groups that this node has refused, without effects.",
                  sum([](const Of& of) { return of.counts.failed; }));
  builder.counter("fluxkv_txn_batches_total", "Batches in which the committed requests have shared their locks.",
                  sum([](const Of& of) { return of.counts.batches; }));
  builder.counter("fluxkv_txn_wounds_total", "Batches that gave way to an older request, and began again.",
                  sum([](const Of& of) { return of.counts.wounds; }));
  builder.gauge("fluxkv_txn_waiting", "Requests over groups that this node coordinates now.",
                sum([](const Of& of) { return of.waiting; }));
  builder.gauge("fluxkv_txn_locks", "Locks of transactions in this node's replicas.",
                sum([](const Of& of) { return of.locks; }));
  builder.gauge("fluxkv_txn_decisions", "Commits in this node's replicas that other groups may have yet to finish.",
                sum([](const Of& of) { return of.decisions; }));
  uint64_t oldest_ms = 0;
  for (const api::GroupStatus& group : status.groups) {
    if (group.role == "leader" && group.transactions.locks > 0)
      oldest_ms = std::max(oldest_ms, group.transactions.oldest.front().age_ms);
  }
  builder.gauge("fluxkv_txn_oldest_lock_seconds", "Age of the oldest lock in the groups that this node leads.",
                static_cast<double>(oldest_ms) / 1e3);
}

void add_quota_metrics(MetricsBuilder& builder, const std::vector<api::QuotaUse>& quotas) {
  using Quota = api::KeyspaceQuota;
  // The samples of a metric must stand together.
  const auto add = [&](const char* metric, const char* help, Quota api::QuotaUse::* side) {
    for (const api::QuotaUse& use : quotas) {
      for (const auto& [name, member] :
           {std::pair("bytes", &Quota::bytes), {"keys", &Quota::keys}, {"rate", &Quota::rate}}) {
        const uint64_t amount = (use.*side).*member;
        if (amount != 0 || side == &api::QuotaUse::used)
          builder.gauge(metric, help, static_cast<double>(amount), {{"keyspace", use.keyspace}, {"resource", name}});
      }
    }
  };
  add("fluxkv_quota_used", "Bytes, keys or requests a second of a keyspace with a quota, in the whole cluster.",
      &api::QuotaUse::used);
  add("fluxkv_quota_limit", "The quota for them.", &api::QuotaUse::limit);
  for (const api::QuotaUse& use : quotas) {
    builder.gauge("fluxkv_quota_refusing", "1 while the keyspace refuses growth.", use.is_full() && !use.evicts ? 1 : 0,
                  {{"keyspace", use.keyspace}});
  }
}

void add_status_metrics(MetricsBuilder& builder, const api::NodeStatus& status) {
  if (status.disk_free_bytes != UINT64_MAX)
    builder.gauge("fluxkv_disk_free_bytes", "Free space on the disk of the data directory.",
                  static_cast<double>(status.disk_free_bytes));
  add_upkeep_metrics(builder, status);
  add_copy_metrics(builder, status);
  add_transaction_metrics(builder, status);
  builder.gauge("fluxkv_build_info", "Always 1; the labels have the version and the engine.", 1,
                {{"version", status.version}, {"engine", status.engine}});
  builder.gauge("fluxkv_unsafe_fsync",
                "1 if acknowledged writes may be lost in a power cut (--fsync other than always).",
                status.fsync == "always" ? 0 : 1);
  builder.gauge("fluxkv_cluster_version", "The version of the formats that the cluster writes.",
                status.cluster_version.value());
  builder.gauge("fluxkv_cluster_version_max", "The newest cluster version that this binary supports.",
                kNewestVersion.value());
  builder.gauge("fluxkv_draining", "1 while the node shuts down.", status.draining ? 1 : 0);
  builder.gauge("fluxkv_uptime_seconds", "Seconds since the node started.", static_cast<double>(status.uptime_seconds));
  builder.gauge("fluxkv_memory_used_bytes", "Memory the process has allocated.",
                static_cast<double>(status.memory_used_bytes));
  builder.gauge("fluxkv_memory_max_bytes", "Memory above which writes are refused; 0 means no limit.",
                static_cast<double>(status.memory_max_bytes));
  builder.gauge("fluxkv_memory_can_evict", "1 if the node has keys that a policy evicts when memory is short.",
                status.can_evict ? 1 : 0);
  uint64_t evicted_keys = 0;
  for (const api::GroupStatus& group : status.groups) evicted_keys += group.evicted_keys;
  builder.counter("fluxkv_evicted_keys_total", "Keys that this node has evicted as the leader of their groups.",
                  static_cast<double>(evicted_keys));
  const auto per_group = [&](const std::string& name, const std::string& help, auto value) {
    for (const api::GroupStatus& group : status.groups) {
      builder.gauge(name, help, static_cast<double>(value(group)), {{"group", fmt::format("{}", group.id)}});
    }
  };
  using Group = api::GroupStatus;
  per_group("fluxkv_group_has_leader", "1 if a leader of the group is known.",
            [](const Group& group) { return group.leader == kNobody ? 0 : 1; });
  per_group("fluxkv_group_is_leader", "1 if this node leads the group.",
            [](const Group& group) { return group.role == "leader" ? 1 : 0; });
  per_group("fluxkv_group_is_learner", "1 if this node's replica does not vote.",
            [](const Group& group) { return group.role == "learner" ? 1 : 0; });
  per_group("fluxkv_group_halted", "1 if this node's replica has stopped and an operator must act.",
            [](const Group& group) { return group.halted.empty() ? 0 : 1; });
  per_group("fluxkv_group_lacks_standbys", "1 if this node leads the group, and refuses writes for lack of standbys.",
            [](const Group& group) { return group.replication.lacks_standbys ? 1 : 0; });
  per_group("fluxkv_group_term", "Raft term.", [](const Group& group) { return group.term.value(); });
  per_group("fluxkv_group_commit_index", "Newest committed entry.",
            [](const Group& group) { return group.commit_index.value(); });
  per_group("fluxkv_group_applied_index", "Newest applied entry.",
            [](const Group& group) { return group.applied_index.value(); });
  per_group("fluxkv_group_log_entries", "Entries the log holds.",
            [](const Group& group) { return group.last_index.value() + 1 - group.first_index.value(); });
  per_group("fluxkv_group_snapshot_index", "Newest entry that the newest snapshot covers.",
            [](const Group& group) { return group.snapshot_index.value(); });
  per_group("fluxkv_group_feed_bytes", "Size of the change feeds.",
            [](const Group& group) { return group.feed_bytes; });
  per_group("fluxkv_group_feed_begin_seconds", "Time since which the change feeds have every change; 0: always.",
            [](const Group& group) { return wall_of(group.feed_begin).value() / 1'000; });
  per_group("fluxkv_group_keys", "Keys stored, including expired ones that are not erased yet.",
            [](const Group& group) { return group.keys; });
  for (const api::GroupStatus& group : status.groups) {
    for (const api::PeerProgress& peer : group.peers) {
      builder.gauge("fluxkv_peer_lag_entries", "Leader only: entries a peer does not have yet.",
                    static_cast<double>(group.last_index.value() - std::min(group.last_index, peer.match).value()),
                    {{"group", fmt::format("{}", group.id)}, {"peer", fmt::format("{}", peer.id)}});
    }
  }
}

}  // namespace flux::server::http
