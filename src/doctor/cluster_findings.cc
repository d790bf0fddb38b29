// The rules about groups, and about the cluster as a whole.
#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "doctor/rules.h"
#include "doctor/wording.h"

namespace flux::doctor {
namespace {

constexpr Millis kContinuousBackupAgeMax = std::chrono::minutes(10);
constexpr Millis kSingleBackupAgeMax = std::chrono::hours(26);  // a daily one may be a little late
constexpr Millis kStreamLagMax = std::chrono::minutes(1);
constexpr size_t kSafeCopies = 3;

Millis age_of(WallMillis then, const Facts& facts) { return Millis(facts.now - std::min(then, facts.now)); }

// --- Groups that cannot serve ----------------------------------------------------------------------------------------

Finding lost_quorum(const Facts& facts, const std::vector<GroupId>& groups, const std::set<NodeId>& silent) {
  if (facts.is_being_founded) {
    return {.kind = "not_founded",
            .severity = Severity::kCritical,
            .title = "The cluster waits for its founders",
            .cause =
                fmt::format("It begins when more than half of the nodes in --initial-cluster run and reach each other, "
                            "and {} gets no answer from {}. Start them.",
                            facts.name_of(facts.self), listed(facts, {silent.begin(), silent.end()})),
            .command = "systemctl start fluxkv",
            .stops_requests = true};
  }
  std::vector<std::string> survivors, standbys;
  bool has_voter = false;
  for (const api::NodeAnswer& node : facts.nodes) {
    if (!node.answers) continue;
    survivors.push_back(node.name);
    const auto known =
        std::ranges::find(facts.cluster.nodes, node.node, [](const auto& each) { return each.record.id; });
    const api::NodeRole role = known != facts.cluster.nodes.end() ? known->role : api::NodeRole::kVoter;
    if (role == api::NodeRole::kStandby) standbys.push_back(node.name);
    has_voter = has_voter || role == api::NodeRole::kVoter;
  }
  const auto names = [](const auto& all) { return shell_word(fmt::format("{}", fmt::join(all, ","))); };
  const bool is_all = std::ssize(groups) == std::ranges::count_if(facts.cluster.groups, is_alive);
  return {
      .kind = "no_quorum",
      .severity = Severity::kCritical,
      .title = is_all ? "The quorum is lost" : groups_that(groups, "has no quorum", "have no quorum"),
      .cause = fmt::format("A group needs more than half of its voters, and {} gets no answer from {}. Start them or "
                           "mend the network, and the cluster goes on by itself with all its data. If they are lost "
                           "for good, this command shows what going on without them would cost.",
                           facts.name_of(facts.self), listed(facts, {silent.begin(), silent.end()})),
      .command = fmt::format("fluxctl {} {}", connection_flags(facts, "--endpoints"),
                             has_voter || standbys.empty() ? "recover --keep " + names(survivors)
                                                           : "promote " + names(standbys) + " --force"),
      .stops_requests = true};
}

void find_leaderless(const Facts& facts, Findings& findings) {
  std::vector<GroupId> without_quorum, electing;
  std::set<NodeId> silent;
  for (const api::GroupView& group : facts.cluster.groups) {
    if (!is_alive(group)) continue;
    std::vector<NodeId> missing = group.voters;
    std::erase_if(missing, [&](NodeId node) { return facts.answers(node); });
    if (2 * missing.size() >= group.voters.size()) {
      without_quorum.push_back(group.id);
      silent.insert(missing.begin(), missing.end());
    } else if (group.state != "creating" && facts.leader_of(group) == kNobody) {
      electing.push_back(group.id);
    }
  }
  if (!without_quorum.empty()) findings.push_back(lost_quorum(facts, without_quorum, silent));
  if (electing.empty()) return;
  findings.push_back({.kind = "no_leader",
                      .severity = Severity::kCritical,
                      .title = groups_that(electing, "has no leader", "have no leader"),
                      .cause = "Enough voters answer, so an election should end within seconds. If it does not, the "
                               "voters do not reach each other, or their replicas have stopped.",
                      .command = "fluxctl health",
                      .stops_requests = true});
}

// Such a node has nothing to judge, and would call the cluster well.
void find_not_joined(const Facts& facts, Findings& findings) {
  if (std::ranges::any_of(facts.cluster.groups, is_alive)) return;
  findings.push_back({.kind = "not_joined",
                      .severity = Severity::kCritical,
                      .title = fmt::format("{} does not know the cluster yet", facts.name_of(facts.self)),
                      .cause =
                          "A new node learns of the groups from the controller's leader, and serves no key before. "
                          "If this lasts, that leader is missing or does not reach it; ask another node.",
                      .command = "fluxctl health",
                      .stops_requests = true});
}

void find_lacking_standbys(const Facts& facts, Findings& findings) {
  std::vector<GroupId> groups;
  for (const api::NodeAnswer& node : facts.nodes) {
    if (!node.report) continue;
    for (const api::GroupReplication& led : node.report->led) {
      if (led.lacks_standbys) groups.push_back(led.group);
    }
  }
  if (groups.empty()) return;
  std::ranges::sort(groups);
  findings.push_back({.kind = "no_standby",
                      .severity = Severity::kCritical,
                      .title = groups_that(groups, "lacks its standbys", "lack their standbys"),
                      .cause =
                          "The mode of replication lets no write and no linearizable read pass without them. Start "
                          "the standbys, or go on without their protection.",
                      .command = "fluxctl replication mode async --force",
                      .stops_requests = true});
}

void find_closed(const Facts& facts, Findings& findings) {
  std::vector<NodeId> closed;
  std::string why;
  for (const api::NodeAnswer& node : facts.nodes) {
    if (!node.report || node.report->closed.empty()) continue;
    closed.push_back(node.node);
    why = node.report->closed;
  }
  if (closed.empty()) return;
  findings.push_back(
      {.kind = "closed",
       .severity = Severity::kCritical,
       .title = fmt::format("{} refuse{} all clients", listed(facts, closed), closed.size() == 1 ? "s" : ""),
       .cause = fmt::format("The reason: {}.", why),
       .command = "fluxctl timeline list",
       .stops_requests = true});
}

// --- Upkeep ----------------------------------------------------------------------------------------------------------

void find_few_copies(const Facts& facts, Findings& findings) {
  const api::ClusterView& cluster = facts.cluster;
  std::vector<GroupId> alone;
  for (const api::GroupView& group : cluster.groups) {
    if (is_alive(group) && group.shards > 0 && group.voters.size() + standbys_of(facts.cluster, group).size() == 1) {
      alone.push_back(group.id);
    }
  }
  const auto votes = [](const api::NodeView& node) {
    return node.state == "active" && node.role == api::NodeRole::kVoter;
  };
  const bool has_nodes = static_cast<size_t>(std::ranges::count_if(cluster.nodes, votes)) >= kSafeCopies;
  const auto weakest = std::ranges::min_element(cluster.keyspaces, {}, &api::KeyspaceView::replication);
  if (weakest == cluster.keyspaces.end()) return;
  const std::string replicate =
      fmt::format("fluxctl keyspace replication {} {} --wait", shell_word(weakest->name), kSafeCopies);
  if (!alone.empty()) {
    findings.push_back(
        {.kind = "one_copy",
         .severity = Severity::kWarning,
         .title = groups_that(alone, "has only one copy of its keys", "have only one copy of their keys"),
         .cause = has_nodes ? "One lost disk loses them. New nodes do not raise the number of copies by "
                              "themselves."
                            : "One lost disk loses them. Add a standby, or voters until there are three.",
         .command = has_nodes ? replicate : "fluxctl node add NAME=HOST:7380 --role standby"});
  } else if (has_nodes && weakest->replication < kSafeCopies) {
    findings.push_back({.kind = "few_copies",
                        .severity = Severity::kNotice,
                        .title = fmt::format("The keyspace {} asks for fewer than three voters", weakest->name),
                        .cause = "Only a group of three voters goes on by itself after the loss of one.",
                        .command = replicate});
  }
}

void find_divergence(const Facts& facts, Findings& findings) {
  for (const auto& [group, record] : facts.upkeep.scrubs) {
    if (!api::has_diverged(record)) continue;
    findings.push_back(
        {.kind = "diverged",
         .severity = record.trusted ? Severity::kWarning : Severity::kCritical,
         .title = fmt::format("The replicas of group {} differ", group),
         .cause = record.trusted ? "A scrub has found it, and the cluster is replacing the wrong replica."
                                 : "A scrub has found it, and no majority agrees. Choose the node whose data is right.",
         .command = record.trusted ? "fluxctl scrub status"
                                   : fmt::format("fluxctl scrub repair --group {} --trust NODE", group)});
  }
}

void find_old_backup(const Facts& facts, Findings& findings) {
  const auto run = [&](std::string_view place) {
    return fmt::format("fluxkv backup run {} --key-file backup.key {}", place, connection_flags(facts, "--connect"));
  };
  const auto [newest, incomplete] = backup_age_of(facts.upkeep);
  for (const api::BackupReport* const report : incomplete) {
    findings.push_back(
        {.kind = "no_backup",
         .severity = Severity::kWarning,
         .title = fmt::format("Nothing can be restored from {}", report->place),
         .cause =
             "Its agent has no complete snapshots there. It may still be copying them, or the repository is too small, "
             "or has lost objects; the agent's log tells which. If that backup has ended for good, run 'fluxctl backup "
             "forget'.",
         .command = "fluxctl backup status"});
  }
  for (const auto& [id, report] : facts.upkeep.backups) {
    if (!report.is_continuous || report.complete_at == WallMillis()) continue;
    const Millis age = age_of(report.complete_at, facts);
    if (age <= kContinuousBackupAgeMax) continue;
    findings.push_back({.kind = "old_backup",
                        .severity = Severity::kWarning,
                        .title = fmt::format("The backup in {} is {} old", report.place, roughly(age)),
                        .cause = "Its agent has stopped, or cannot write. Start it again. If that backup has ended for "
                                 "good, run 'fluxctl backup forget'.",
                        .command = run(shell_word(report.place))});
  }
  const bool has_agent = !incomplete.empty() || (newest != nullptr && newest->is_continuous);
  if (has_agent || (newest != nullptr && age_of(newest->complete_at, facts) <= kSingleBackupAgeMax)) return;
  findings.push_back(
      {.kind = newest != nullptr ? "old_backup" : "no_backup",
       .severity = Severity::kWarning,
       .title = newest != nullptr
                    ? fmt::format("The newest backup is {} old", roughly(age_of(newest->complete_at, facts)))
                    : "The cluster has no backup",
       .cause = "Replicas repeat a mistaken FLUSHALL at once. A continuous backup can go back to any second.",
       .command = newest != nullptr
                      ? run(shell_word(newest->place))
                      : "fluxkv backup init file:backups --key-file backup.key && " + run("file:backups")});
}

void find_slow_streams(const Facts& facts, Findings& findings) {
  for (const Stream& stream : facts.streams) {
    const Millis lag = stream.delivered != WallMillis() ? age_of(stream.delivered, facts) : Millis(0);
    if (stream.has_owner && lag <= kStreamLagMax) continue;
    const std::string name = shell_word(stream.name);
    Finding finding{.kind = "lagging_stream",
                    .severity = Severity::kWarning,
                    .title = fmt::format("The stream {} is {} behind", stream.name, roughly(lag)),
                    .cause = stream.has_problem ? "A sink fails; this command shows its error. The journal keeps the "
                                                  "changes meanwhile."
                                                : "A sink is slower than the writes; this command shows which one.",
                    .command = "fluxctl stream list"};
    if (!stream.has_owner) {
      finding.title = fmt::format("Nobody delivers the stream {}", stream.name);
      finding.cause = fmt::format(
          "Start its consumer before the feed forgets the changes. If the stream has ended for "
          "good, run 'fluxctl stream remove {}'.",
          name);
      finding.command = "systemctl restart fluxkv-cdc";
    } else if (stream.is_paused) {
      finding.cause = "An operator has paused it.";
      finding.command = "fluxctl stream resume " + name;
    }
    findings.push_back(std::move(finding));
  }
}

void find_open_upgrade(const Facts& facts, Findings& findings) {
  if (facts.version >= kNewestVersion) return;
  std::vector<NodeId> old;
  for (const api::NodeAnswer& node : facts.nodes) {
    if (node.answers && (!node.report || node.report->version_max < kNewestVersion)) old.push_back(node.node);
  }
  findings.push_back(
      {.kind = "open_upgrade",
       .severity = Severity::kNotice,
       .title = "An upgrade is not finished",
       .cause = old.empty() ? "The cluster still writes the formats of the older release, so the new features wait. "
                              "After this command the older release cannot run any more."
                            : fmt::format("Restart {} with the new release, and then finalize.", listed(facts, old)),
       .command = old.empty() ? "fluxctl upgrade finalize" : "fluxctl upgrade status"});
}

void find_open_imports(const Facts& facts, Findings& findings) {
  for (const api::KeyspaceView& keyspace : facts.cluster.keyspaces) {
    if (!facts.upkeep.imports.contains(keyspace.id)) continue;
    findings.push_back({.kind = "open_import",
                        .severity = Severity::kNotice,
                        .title = fmt::format("Keyspace {} is being imported", keyspace.name),
                        .cause = "It takes no other writes until the import ends. If that has stopped, run its command "
                                 "again, or 'fluxctl import --cancel'.",
                        .command = "fluxctl import --status"});
  }
}

void find_full_keyspaces(const Facts& facts, Findings& findings) {
  std::vector<std::string> full;
  for (const api::QuotaUse& use : facts.quotas) {
    if (use.is_full() && !use.evicts) full.push_back(use.keyspace);
  }
  if (full.empty()) return;
  findings.push_back({.kind = "quota_reached",
                      .severity = Severity::kWarning,
                      .title = fmt::format("These keyspaces have reached their quotas: {}", listed(full)),
                      .cause = "They refuse growth until keys are deleted, or 'fluxctl quota set' raises the quota.",
                      .command = "fluxctl quota list"});
}

void find_function_writers(const Facts& facts, Findings& findings) {
  if (facts.function_writers.empty()) return;
  findings.push_back(
      {.kind = "function_rights",
       .severity = Severity::kWarning,
       .title = fmt::format("Users with limited rights may replace functions: {}", listed(facts.function_writers)),
       .cause = "FUNCTION LOAD is part of @write, and a function runs with the rights of its caller. So "
                "these users can act as anyone who calls one. Take the right from them, or from their roles. A "
                "selector that has it must be written anew.",
       .command = facts.function_grantor.empty()
                      ? "fluxctl user list"
                      : fmt::format("fluxctl user change {} -- -function", shell_word(facts.function_grantor))});
}

}  // namespace

void find_stopped_groups(const Facts& facts, Findings& findings) {
  find_closed(facts, findings);
  find_not_joined(facts, findings);
  find_leaderless(facts, findings);
  find_lacking_standbys(facts, findings);
}

void find_in_upkeep(const Facts& facts, Findings& findings) {
  // A node that has started without a quorum may not have applied the controller's log yet.
  if (facts.cluster.keyspaces.empty()) return;
  find_divergence(facts, findings);
  find_few_copies(facts, findings);
  find_old_backup(facts, findings);
  find_slow_streams(facts, findings);
  find_open_upgrade(facts, findings);
  find_open_imports(facts, findings);
  find_full_keyspaces(facts, findings);
  find_function_writers(facts, findings);
}

}  // namespace flux::doctor
