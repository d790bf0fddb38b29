// Goal: each fault gives its finding with a command that fits, a healthy cluster gives none, and the summary never
// promises more than the cluster survives.
#include "doctor/diagnosis.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "doctor/stop_check.h"

namespace flux::doctor {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

constexpr uint64_t kMinuteMs = 60'000;
constexpr uint64_t kDayMs = kMinuteMs * 24 * 60;
constexpr uint64_t kNowMs = 1'000 * kDayMs;

class DiagnosisTest : public ::testing::Test {
 protected:
  DiagnosisTest() { found(3); }

  // A healthy cluster with groups 0 and 1, both led by n1.
  void found(uint32_t voters) {
    facts = {.now = WallMillis(kNowMs), .self = NodeId(1)};
    facts.cluster.keyspaces = {{.name = "default", .replication = voters, .shards = 16}};
    facts.cluster.groups = {{.id = GroupId(0), .state = "serving"},
                            {.id = GroupId(1), .state = "serving", .shards = 16}};
    for (uint32_t i = 0; i < voters; ++i) add(api::NodeRole::kVoter);
    report(1).led = {{.group = GroupId(0)}, {.group = GroupId(1)}};
    backup() = {.place = "file:b", .complete_at = WallMillis(kNowMs), .is_continuous = true};
  }
  void add(api::NodeRole role) {
    const NodeId id(facts.nodes.size() + 1);
    const std::string name = "n" + std::to_string(id.value());
    facts.nodes.push_back(
        {id, name, true, api::NodeReport{.version_max = kNewestVersion, .http_address = name + ":1"}});
    facts.cluster.nodes.push_back({.record = {.id = id, .name = name}, .state = "active", .role = role});
    for (api::GroupView& group : facts.cluster.groups) {
      (role == api::NodeRole::kVoter ? group.voters : group.learners).push_back(id);
    }
  }
  void stop(size_t number) { facts.nodes[number - 1] = {NodeId(number), facts.nodes[number - 1].name, false, {}}; }
  api::NodeReport& report(size_t number) {
    std::optional<api::NodeReport>& known = facts.nodes[number - 1].report;
    return known ? *known : known.emplace();
  }
  api::BackupReport& backup() { return facts.upkeep.backups[api::RepositoryId(1)]; }

  std::string summary() const { return diagnose(facts).summary; }
  Finding first() const { return diagnose(facts).findings.at(0); }
  std::vector<std::string> kinds() const {
    std::vector<std::string> all;
    for (const Finding& finding : diagnose(facts).findings) all.emplace_back(finding.kind);
    return all;
  }

  Facts facts;
};

TEST_F(DiagnosisTest, a_healthy_cluster_says_what_it_survives) {
  EXPECT_THAT(kinds(), IsEmpty());
  EXPECT_EQ(summary(), "The cluster is well, and survives the loss of any one node.");
  found(4);
  EXPECT_THAT(summary(), HasSubstr("any one node"));
  found(5);
  EXPECT_THAT(summary(), HasSubstr("any 2 nodes"));
}

TEST_F(DiagnosisTest, the_summary_and_the_check_before_a_stop_count_only_voters_that_can_commit) {
  const std::function<void()> ailments[] = {
      [this] { report(3).is_log_full = true; },
      [this] { report(3).is_over_memory = true; },
      [this] { report(3).halted[GroupId(1)] = "damage"; },
      [this] { report(1).lags[NodeId(3)].micros = 9'000'000; },
      [this] { report(3).trouble.unreachable = {NodeId(2)}; },
  };
  for (const auto& ailment : ailments) {
    found(3);
    EXPECT_THAT(judge_stop(facts.cluster, facts.nodes, NodeId(1)).waits_for, IsEmpty());
    ailment();
    EXPECT_THAT(summary(), ::testing::ContainsRegex("stops if (one of )?n1"));
    EXPECT_THAT(judge_stop(facts.cluster, facts.nodes, NodeId(1)).waits_for, ElementsAre(HasSubstr("n3 (it")));
    EXPECT_THAT(judge_stop(facts.cluster, facts.nodes, NodeId(3)).waits_for, IsEmpty());
  }
}

TEST_F(DiagnosisTest, if_all_disks_are_full_a_stop_needs_consent_and_no_wait) {
  for (const size_t node : {1U, 2U, 3U}) report(node).is_log_full = true;
  const StopVerdict verdict = judge_stop(facts.cluster, facts.nodes, NodeId(1));
  EXPECT_THAT(verdict.waits_for, IsEmpty());
  EXPECT_THAT(verdict.pauses, ElementsAre(HasSubstr("no new data")));
}

TEST_F(DiagnosisTest, a_node_without_a_vote_gets_no_yes_while_a_group_lacks_its_quorum) {
  const NodeId bystander(9);
  EXPECT_THAT(judge_stop(facts.cluster, facts.nodes, bystander).pauses, IsEmpty());
  facts.nodes[1].answers = facts.nodes[2].answers = false;
  EXPECT_THAT(judge_stop(facts.cluster, facts.nodes, bystander).pauses, ElementsAre(HasSubstr("no new data")));
}

TEST_F(DiagnosisTest, an_agent_without_a_cut_is_no_backup) {
  backup().complete_at = {};
  backup().reported = facts.now;
  EXPECT_THAT(kinds(), ElementsAre("no_backup"));
}

TEST_F(DiagnosisTest, a_site_counts_only_if_every_one_may_fail) {
  const auto place = [&](std::vector<api::Site> sites) {
    for (size_t i = 0; i < sites.size(); ++i) facts.cluster.nodes[i].site = sites[i];
    return summary();
  };
  EXPECT_THAT(place({{"a", "1"}, {"b", "1"}, {"c", "1"}}), HasSubstr("any one region"));
  EXPECT_THAT(place({{"a", "1"}, {"a", "2"}, {"b", "1"}}), HasSubstr("any one zone"));
  EXPECT_THAT(place({{"a", "1"}, {"a", "1"}, {"a", "2"}}), HasSubstr("any one node"));
  EXPECT_THAT(place({{"a", "1"}, {"b", "1"}, {}}), HasSubstr("any one node"));
}

TEST_F(DiagnosisTest, each_lost_voter_makes_it_worse) {
  stop(3);
  EXPECT_EQ(diagnose(facts).state, State::kDegraded);
  EXPECT_EQ(summary(), "The cluster serves all keys without n3, but stops if one of n1 and n2 fails.");
  EXPECT_THAT(kinds(), ElementsAre("node_silent"));
  stop(2);
  EXPECT_EQ(diagnose(facts).state, State::kUnavailable);
  EXPECT_EQ(summary(), "The cluster cannot serve all requests: the quorum is lost.");
  EXPECT_THAT(first().cause, HasSubstr("n1 gets no answer from n2 and n3"));
  EXPECT_EQ(first().command, "fluxctl --endpoints n1:1 recover --keep n1");
}

TEST_F(DiagnosisTest, half_of_the_voters_are_no_quorum) {
  found(2);
  stop(2);
  EXPECT_THAT(kinds(), ElementsAre("no_quorum", "node_silent"));
}

TEST_F(DiagnosisTest, a_new_node_that_knows_no_group_does_not_call_the_cluster_well) {
  facts.cluster = {.groups = {{.id = GroupId(0), .state = "serving"}}};
  facts.nodes.resize(1);
  EXPECT_EQ(summary(), "The cluster cannot serve all requests: n1 does not know the cluster yet.");
}

TEST_F(DiagnosisTest, a_dead_leader_is_no_leader) {
  facts.cluster.groups[1].leader = NodeId(1);
  stop(1);
  report(2).led = {{.group = GroupId(0)}};
  EXPECT_EQ(first().title, "Group 1 has no leader");
  facts.nodes[0].answers = true;  // an older release sends no report
  EXPECT_THAT(kinds(), IsEmpty());
}

TEST_F(DiagnosisTest, standbys_are_copies_but_no_votes) {
  found(1);
  EXPECT_EQ(summary(), "The cluster is well, but stops if n1 fails.");
  EXPECT_EQ(first().command, "fluxctl node add NAME=HOST:7380 --role standby");
  add(api::NodeRole::kReader);
  EXPECT_THAT(kinds(), ElementsAre("one_copy"));
  add(api::NodeRole::kStandby);
  EXPECT_THAT(kinds(), IsEmpty());
  EXPECT_THAT(summary(), HasSubstr("stops if n1 fails, until an operator"));
  facts.cluster.mode = ReplicationMode::kSemi;
  EXPECT_THAT(summary(), HasSubstr("stops if one of n1 and n3 fails"));
  report(1).led[1].lacks_standbys = true;
  EXPECT_EQ(first().command, "fluxctl replication mode async --force");
  stop(1);
  EXPECT_EQ(first().command, "fluxctl --endpoints n2:1,n3:1 promote n3 --force");
}

TEST_F(DiagnosisTest, nothing_is_promised_during_a_switchover) {
  add(api::NodeRole::kStandby);
  facts.cluster.plans = {{.id = 1, .kind = "promote", .state = "running"}};
  EXPECT_THAT(summary(), HasSubstr("until their switchover has ended"));
  facts.cluster.plans.front().state = "done";
  EXPECT_THAT(summary(), HasSubstr("survives the loss of any one node"));
}

TEST_F(DiagnosisTest, the_mode_full_needs_every_standby) {
  add(api::NodeRole::kStandby);
  add(api::NodeRole::kStandby);
  facts.cluster.mode = ReplicationMode::kSemi;
  EXPECT_THAT(summary(), HasSubstr("survives the loss of any one node"));
  facts.cluster.mode = ReplicationMode::kFull;
  EXPECT_THAT(summary(), HasSubstr("stops if one of n4 and n5 fails"));
}

TEST_F(DiagnosisTest, what_refuses_requests_is_critical) {
  report(1).exposure = "it has no password";
  report(2).is_log_full = report(2).is_over_memory = true;
  report(2).certificate_expires = WallMillis(kNowMs + 7 * kDayMs);
  report(3).closed = "a restore is under way";
  facts.cluster.keyspaces[0].replication = 2;
  EXPECT_THAT(kinds(), ElementsAre("closed", "disk_full", "memory_full", "certificate", "exposed", "few_copies"));
  EXPECT_EQ(diagnose(facts).findings[3].severity, Severity::kCritical);
  EXPECT_EQ(summary(), "The cluster cannot serve all requests: n3 refuses all clients.");
}

TEST_F(DiagnosisTest, a_grown_cluster_is_told_to_replicate) {
  facts.cluster.groups[1].voters = {NodeId(1)};
  facts.cluster.keyspaces = {{.name = "a b'\n", .replication = 1}};
  EXPECT_EQ(first().command, R"(fluxctl keyspace replication 'a b'\''\x0a' 3 --wait)");
}

TEST_F(DiagnosisTest, a_backup_is_as_old_as_its_kind_allows) {
  backup().complete_at = WallMillis(kNowMs - 11 * kMinuteMs);
  EXPECT_EQ(first().title, "The backup in file:b is 11 minutes old");
  backup().is_continuous = false;
  EXPECT_THAT(kinds(), IsEmpty());
  backup().complete_at = WallMillis(kNowMs - 3 * kDayMs);
  EXPECT_EQ(first().title, "The newest backup is 3 days old");
  facts.upkeep.backups.clear();
  EXPECT_THAT(kinds(), ElementsAre("no_backup"));
  report(1).has_client_tls = true;
  EXPECT_THAT(first().command, HasSubstr("--connect n1:1,n2:1,n3:1 --tls-ca CA-FILE"));
}

TEST_F(DiagnosisTest, nodes_are_judged_at_their_limits) {
  report(2) = {.version_max = kNewestVersion,
               .memory_bytes = 900,
               .memory_max_bytes = 1'000,
               .disk_free_bytes = 1_GiB,
               .usual_sync_p99_us = 49'999,
               .certificate_expires = WallMillis(kNowMs + 31 * kDayMs)};
  report(1).lags[NodeId(2)].micros = 4'999'000;
  report(2).longest_turn = {.millis = 149, .activity = "applying entries of group 1"};
  EXPECT_THAT(kinds(), IsEmpty());
  report(2).memory_bytes = 901;
  report(2).disk_free_bytes = 1_GiB - 1;
  report(2).usual_sync_p99_us = 50'000;
  report(2).certificate_expires = WallMillis(kNowMs + 30 * kDayMs);
  report(2).skips_syncs = true;
  report(2).has_old_rocksdb = report(2).lacks_workers = true;
  report(2).longest_turn->millis = 150;
  report(1).lags[NodeId(2)].micros = 5'000'000;
  EXPECT_THAT(kinds(), ElementsAre("disk_low", "slow_disk", "memory_full", "certificate", "lagging_replica",
                                   "long_turn", "old_rocksdb", "unsafe_sync", "few_workers"));
  EXPECT_EQ(diagnose(facts).state, State::kWell);
  report(2).certificate_expires = WallMillis(kNowMs - 1);
  EXPECT_EQ(first().title, "A certificate of n2 has expired") << "what is critical comes first";
  EXPECT_EQ(diagnose(facts).state, State::kDegraded);
}

TEST_F(DiagnosisTest, streams_and_upgrades_name_their_next_step) {
  facts.streams = {{.name = "s", .has_owner = true, .delivered = WallMillis(kNowMs - kMinuteMs)}};
  EXPECT_THAT(kinds(), IsEmpty());
  facts.streams[0].delivered = WallMillis(kNowMs - 5 * kMinuteMs);
  EXPECT_EQ(first().title, "The stream s is 5 minutes behind");
  facts.streams[0].is_paused = true;
  EXPECT_EQ(first().command, "fluxctl stream resume s");
  facts.streams = {{.name = "s"}};
  EXPECT_EQ(first().title, "Nobody delivers the stream s");
  facts.streams.clear();
  facts.version = kVersion1;
  EXPECT_EQ(first().command, "fluxctl upgrade finalize");
  facts.nodes[2].report.reset();
  EXPECT_THAT(first().cause, HasSubstr("Restart n3"));
}

TEST_F(DiagnosisTest, damage_is_critical_until_it_is_being_repaired) {
  api::ScrubRecord& scrub = facts.upkeep.scrubs[GroupId(1)];
  scrub.hashes = {{NodeId(1), 1}, {NodeId(2), 2}};
  EXPECT_EQ(first().command, "fluxctl scrub repair --group 1 --trust NODE");
  scrub.trusted = 1;
  scrub.wrong = {NodeId(2)};
  EXPECT_EQ(first().severity, Severity::kWarning);
  report(3).halted[GroupId(1)] = "a checksum is wrong";
  EXPECT_EQ(first().title, "The replica of group 1 on n3 has stopped");
  EXPECT_THAT(summary(), HasSubstr("stops if one of n1 and n2 fails")) << "that replica does not vote";
}

}  // namespace
}  // namespace flux::doctor
