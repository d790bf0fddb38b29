// The rules about single nodes.
#include <fmt/core.h>

#include <algorithm>

#include "api/key_text.h"
#include "base/progress.h"
#include "doctor/quorum.h"
#include "doctor/rules.h"
#include "doctor/wording.h"

namespace flux::doctor {
namespace {

constexpr uint64_t kDiskLowBytes = 1_GiB;
constexpr uint64_t kSlowSyncUs = 50'000;
// Half of the usual election timeout.
constexpr Millis kLongTurn{150};
constexpr Millis kDay = std::chrono::hours(24);
constexpr Millis kCertificateWarning = 30 * kDay;
constexpr Millis kCertificateAlarm = 7 * kDay;

std::string bytes_text(uint64_t bytes) { return human_bytes(static_cast<double>(bytes)); }
std::string replace_command(const std::string& name) {
  return fmt::format("fluxctl node replace {} NEW-NODE", shell_word(name));
}

void find_in_disk(const std::string& name, const api::NodeReport& report, Findings& findings) {
  if (report.is_log_full) {
    findings.push_back({.kind = "disk_full",
                        .severity = Severity::kCritical,
                        .title = fmt::format("The disk of {} is full", name),
                        .cause = "The node refuses writes that add data. Delete keys, turn off change feeds that "
                                 "nobody reads ('fluxctl keyspace feed NAME off'), free some space, enlarge the disk, "
                                 "or move its replicas to a larger node.",
                        .command = replace_command(name)});
  } else if (report.disk_free_bytes && *report.disk_free_bytes < kDiskLowBytes) {
    findings.push_back(
        {.kind = "disk_low",
         .severity = Severity::kWarning,
         .title = fmt::format("The disk of {} has only {} free", name, bytes_text(*report.disk_free_bytes)),
         .cause = "A node with a full disk refuses writes. Free some space, enlarge the disk, or move "
                  "its replicas to a larger node.",
         .command = replace_command(name)});
  }
  if (report.usual_sync_p99_us < kSlowSyncUs) return;
  findings.push_back(
      {.kind = "slow_disk",
       .severity = Severity::kWarning,
       .title = fmt::format("The disk of {} is slow", name),
       .cause = fmt::format("In the last minute its slowest syncs usually took {} ms, and writes wait for "
                            "syncs. Keep other programs off that disk, or move to a faster one.",
                            report.usual_sync_p99_us / 1'000),
       .command = replace_command(name)});
}

void find_in_memory(const Facts& facts, const api::NodeAnswer& node, const api::NodeReport& report,
                    Findings& findings) {
  const bool is_nearly_full = report.memory_max_bytes != 0 && report.memory_bytes > report.memory_max_bytes / 10 * 9;
  // A cache is meant to be nearly full.
  const bool evicts = std::ranges::any_of(facts.cluster.keyspaces, [](const api::KeyspaceView& keyspace) {
    return keyspace.eviction != api::EvictionPolicy::kNoEviction;
  });
  if (!report.is_over_memory && (!is_nearly_full || evicts)) return;
  std::string address = "HOST:PORT";
  for (const api::NodeView& known : facts.cluster.nodes) {
    const std::string_view resp = known.record.address(api::protocol::kResp);
    if (known.record.id == node.node && !resp.empty()) address = resp;
  }
  findings.push_back(
      {.kind = "memory_full",
       .severity = report.is_over_memory ? Severity::kCritical : Severity::kWarning,
       .title = fmt::format("The memory of {} is {}full", node.name, report.is_over_memory ? "" : "nearly "),
       .cause = fmt::format("The node uses {} of its {}, and refuses writes above that. Delete keys, add nodes, or "
                            "raise the limit, here and in --max-memory.",
                            bytes_text(report.memory_bytes), bytes_text(report.memory_max_bytes)),
       .command = fmt::format("redis-cli -u {}{} config set maxmemory SIZE", shell_word("redis://" + address),
                              report.has_client_tls ? " --tls --cacert CA-FILE" : "")});
}

void find_in_certificate(const Facts& facts, const std::string& name, WallMillis expires, Findings& findings) {
  const Millis left(expires - std::min(expires, facts.now));
  if (expires == WallMillis() || left > kCertificateWarning) return;
  findings.push_back(
      {.kind = "certificate",
       .severity = left > kCertificateAlarm ? Severity::kWarning : Severity::kCritical,
       .title = fmt::format("A certificate of {} {}", name,
                            left == Millis(0) ? "has expired" : "expires in " + roughly(left)),
       .cause = "Clients and nodes refuse an expired certificate. Make a new one and replace the files; the node reads "
                "them without a restart.",
       .command = fmt::format("fluxctl cert create {} --overwrite", shell_word(name))});
}

void find_in_settings(const std::string& name, const api::NodeReport& report, Findings& findings) {
  if (!report.trouble.foreign.empty()) {
    findings.push_back({.kind = "other_cluster",
                        .severity = Severity::kWarning,
                        .title = fmt::format("The settings of {} name a node of another cluster", name),
                        .cause = fmt::format("The node says: {}.", report.trouble.foreign),
                        .command = "fluxctl node list"});
  }
  if (!report.exposure.empty()) {
    findings.push_back({.kind = "exposed",
                        .severity = Severity::kWarning,
                        .title = fmt::format("Strangers can reach {}", name),
                        .cause = fmt::format("The node says: {}.", report.exposure),
                        .command = "fluxkv server --config FILE --password-file PASSWORD-FILE"});
  }
  if (report.has_old_rocksdb) {
    findings.push_back({.kind = "old_rocksdb",
                        .severity = Severity::kWarning,
                        .title = fmt::format("{} stores its data in a RocksDB with known bugs", name),
                        .cause = "Versions before 9.10 can lose data or hang after a disk error. Build FluxKV where a "
                                 "later one can be had, and restart the node with that build.",
                        .command = "./x package"});
  }
  if (report.lacks_workers) {
    findings.push_back({.kind = "few_workers",
                        .severity = Severity::kNotice,
                        .title = fmt::format("The workers of {} are busy, and it has cores to spare", name),
                        .cause = "Restart the node with more workers. One worker does all writes of a group, so these "
                                 "also need more groups ('fluxctl group add').",
                        .command = "fluxkv server --config FILE --workers auto"});
  }
  if (!report.skips_syncs) return;
  findings.push_back({.kind = "unsafe_sync",
                      .severity = Severity::kWarning,
                      .title = fmt::format("{} acknowledges writes before they are on its disk", name),
                      .cause = "A power cut may lose acknowledged writes. Restart the node with syncs.",
                      .command = "fluxkv server --config FILE --fsync always"});
}

void find_halted(const std::string& name, const api::NodeReport& report, Findings& findings) {
  if (report.halted.empty()) return;
  const auto& [group, why] = *report.halted.begin();
  findings.push_back({.kind = "replica_halted",
                      .severity = Severity::kCritical,
                      .title = fmt::format("The replica of group {} on {} has stopped", group, name),
                      .cause = fmt::format("The node says: {}. Mend the cause and restart the node. If its files are "
                                           "damaged, replace it by an empty one.",
                                           why),
                      .command = fmt::format("fluxctl node replace {}", shell_word(name))});
}

void find_old_locks(const api::NodeReport& report, Findings& findings) {
  constexpr Millis kLockAgeMax{10'000};
  const auto oldest = std::ranges::max_element(report.locks, {}, &api::ShownLock::age_ms);
  if (oldest == report.locks.end() || Millis(oldest->age_ms) < kLockAgeMax) return;
  findings.push_back(
      {.kind = "old_lock",
       .severity = Severity::kCritical,
       .title = fmt::format("A transaction has locked keys of group {} for {}", oldest->group,
                            roughly(Millis(oldest->age_ms))),
       .cause = fmt::format("Only group {} knows whether it has committed. Requests for its keys fail, and "
                            "the feeds of group {} wait, until that group has a quorum again.",
                            oldest->coordinator, oldest->group),
       .command = "fluxctl txn list",
       .stops_requests = true});
}

void find_crossing_prefixes(const Facts& facts, Findings& findings) {
  constexpr uint64_t kRequestsMin = 1'000;
  api::PrefixCounts counts;
  for (const api::NodeAnswer& node : facts.nodes) {
    if (!node.report) continue;
    for (const auto& [prefix, count] : node.report->trouble.crossing) counts[prefix] += count;
  }
  std::multimap<uint64_t, std::string, std::greater<>> busiest_first;
  for (const auto& [prefix, count] : counts) {
    if (count >= kRequestsMin && !prefix.empty()) busiest_first.emplace(count, api::key_text(prefix));
  }
  if (busiest_first.empty()) return;
  std::vector<std::string> quoted;
  for (const auto& [count, prefix] : busiest_first) quoted.push_back(fmt::format("'{}'", prefix));
  const auto& [requests, busiest] = *busiest_first.begin();
  const std::string name = busiest.substr(0, busiest.size() - 1);
  const std::string tagged = name.ends_with('*') ? name.substr(0, name.size() - 1) + "{*}" : "{" + name + "}";
  findings.push_back(
      {.kind = "crossing_prefix",
       .severity = Severity::kNotice,
       .title = fmt::format("Requests for the keys that begin with {} keep crossing groups", listed(quoted)),
       .cause = fmt::format("About {} requests for '{}' have locked keys in several groups in the last two minutes, "
                            "which takes several times as long as a request in one group. If one group can bear these "
                            "keys, give them a hashtag in the application, as in '{}{}'. That changes their names, "
                            "so let a queue run empty first.",
                            requests, busiest, tagged, busiest.back()),
       .command = "fluxctl txn list"});
}

void find_long_turn(const std::string& name, const api::NodeReport& report, Findings& findings) {
  if (!report.longest_turn || Millis(report.longest_turn->millis) < kLongTurn) return;
  findings.push_back(
      {.kind = "long_turn",
       .severity = Severity::kWarning,
       .title = fmt::format("A thread of {} was held for {} ms", name, report.longest_turn->millis),
       .cause = fmt::format("In the last ten minutes it was {} for that long. Its other clients and groups wait "
                            "meanwhile, and may elect other leaders. Look for very large requests or replies.",
                            report.longest_turn->activity),
       .command = "redis-cli slowlog get"});
}

void find_lag(const Facts& facts, const api::NodeAnswer& node, Findings& findings) {
  const api::Lag worst = lag_of(facts.nodes, node.node);
  const Millis age(worst.micros / 1'000);
  if (age < kLagMax) return;
  findings.push_back(
      {.kind = "lagging_replica",
       .severity = Severity::kWarning,
       .title = fmt::format("{} is {} behind", node.name, roughly(age)),
       .cause = fmt::format("One of its replicas lacks {} of the log. That passes if the node was away or "
                            "is new. Otherwise its disk, processors or link are slower than the writes.",
                            bytes_text(worst.bytes)),
       .command = replace_command(node.name)});
}

// A link to a node that is down says nothing new.
void find_broken_links(const Facts& facts, const api::NodeAnswer& node, const api::NodeReport& report,
                       Findings& findings) {
  std::vector<NodeId> others;
  for (const NodeId other : report.trouble.unreachable) {
    if (facts.answers(other)) others.push_back(other);
  }
  if (others.empty()) return;
  findings.push_back(
      {.kind = "broken_link",
       .severity = Severity::kWarning,
       .title = fmt::format("{} has no link to {}", node.name, listed(facts, others)),
       .cause =
           "They all run, but cannot form a quorum with each other. That passes soon after a restart. Otherwise check "
           "the firewall, the peer addresses and the certificates; the node's log has the error.",
       .command = "fluxctl node list"});
}

// Several nodes may serve a store, and one finding is enough.
void find_in_store(const api::StoreClients& store, Findings& findings) {
  const auto add = [&](Finding finding) {
    if (std::ranges::count(findings, finding.title, &Finding::title) == 0) findings.push_back(std::move(finding));
  };
  if (store.lacks_space) {
    add({.kind = "etcd_store_full",
         .severity = Severity::kCritical,
         .title = fmt::format("The store {} refuses puts for lack of space", store.keyspace),
         .cause =
             "It has reached --etcd-quota or the quota of its keyspace, or a node is full. Delete keys and compact "
             "the history with 'etcdctl compact', or raise the limit.",
         .command = "fluxctl etcd status"});
  }
  if (store.is_importing) {
    add({.kind = "etcd_store_importing",
         .severity = Severity::kWarning,
         .title = fmt::format("The store {} is closed for an import", store.keyspace),
         .cause = "It refuses its clients until 'fluxctl import' has ended with --cut-over or --cancel.",
         .command = "fluxctl etcd status"});
  }
}

void find_in_details(const std::string& name, const api::NodeDetails& details, Findings& findings) {
  for (const api::StoreClients& store : details.stores) find_in_store(store, findings);
  if (!details.audit_problem.empty()) {
    findings.push_back({.kind = "audit_file",
                        .severity = Severity::kWarning,
                        .title = fmt::format("{} cannot write its audit file", name),
                        .cause = fmt::format("The reason: {}. The node tries again, and its log has all lines.",
                                             details.audit_problem),
                        .command = "fluxctl audit"});
  }
  if (details.setting_problem.empty()) return;
  findings.push_back(
      {.kind = "stored_setting",
       .severity = Severity::kWarning,
       .title = fmt::format("{} cannot take a stored setting", name),
       .cause = fmt::format("The reason: {}. The node goes on with another value.", details.setting_problem),
       .command = "fluxctl setting list"});
}

Finding silence_of(const Facts& facts, const api::NodeAnswer& node) {
  return {.kind = "node_silent",
          .severity = Severity::kWarning,
          .title = fmt::format("{} does not answer", node.name),
          .cause = fmt::format("It is down, or {} cannot reach it. Start it on its machine. If its disk is lost, run "
                               "'fluxctl node replace {}' first.",
                               facts.name_of(facts.self), shell_word(node.name)),
          .command = "systemctl restart fluxkv"};
}

}  // namespace

void find_in_nodes(const Facts& facts, Findings& findings) {
  for (const api::NodeAnswer& node : facts.nodes) {
    if (!node.answers) findings.push_back(silence_of(facts, node));
  }
  for (const api::NodeAnswer& node : facts.nodes) {
    if (!node.report) continue;
    const api::NodeReport& report = *node.report;
    find_halted(node.name, report, findings);
    find_old_locks(report, findings);
    find_in_disk(node.name, report, findings);
    find_in_memory(facts, node, report, findings);
    find_in_certificate(facts, node.name, report.certificate_expires, findings);
    find_lag(facts, node, findings);
    find_broken_links(facts, node, report, findings);
    find_long_turn(node.name, report, findings);
    find_in_settings(node.name, report, findings);
    if (report.details) find_in_details(node.name, *report.details, findings);
  }
  find_crossing_prefixes(facts, findings);
}

}  // namespace flux::doctor
