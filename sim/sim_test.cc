// Goal: two runs of a seed are the same, and a few seeds find no problem. The checks notice an acknowledged write that
// is missing from the history, and a request that took effect twice. fluxsim runs thousands of seeds.
#include <gtest/gtest.h>

#include <string>

#include "base/probe.h"
#include "draws.h"
#include "exactly_once.h"
#include "trial.h"

namespace flux::sim {
namespace {

TEST(Sim, the_same_seed_tells_the_same_story) {
  for (const uint64_t seed : {uint64_t{3}, uint64_t{7}}) {
    const TrialOutcome first = run_trial({.seed = seed});
    const TrialOutcome again = run_trial({.seed = seed});
    EXPECT_EQ(first.story, again.story);
    EXPECT_EQ(first.operations.ok, again.operations.ok);
    EXPECT_NE(first.story, run_trial({.seed = seed + 1}).story);
  }
}

// A check that excuses every refusal would pass with a product that refuses everything. These branches show that it
// had something to judge.
constexpr std::pair<Feature, std::string_view> kJudgements[] = {
    {Feature::kCommands, "check: the model judges a reply"},
    {Feature::kCommands, "check: a far deadline is read back"},
    {Feature::kQueues, "check: a queue delivers an element"},
    {Feature::kQueues, "check: a pop behind a push leaves the element to a waiter"},
    {Feature::kQueues, "check: a swapped database is read back"},
    {Feature::kIndexes, "check: a search is compared with the keys"},
    {Feature::kEviction, "check: a key is seen to be evicted"},
    {Feature::kUsers, "check: gRPC serves a restricted user"},
    {Feature::kUsers, "check: a user is served in his only database"},
    {Feature::kUsers, "check: another database is forbidden"},
    {Feature::kTracking, "check: a client's cache is compared with the store"},
    {Feature::kReceipts, "check: the count of WAIT"},
    {Feature::kBackup, "check: a restore is compared with the acknowledged writes"},
    {Feature::kBackup, "check: a flush is undone"},
    {Feature::kScrub, "check: a scrub finds a rotten replica"},
    {Feature::kRestarts, "check: a node is ready after its restart"},
    {Feature::kDisaster, "act: a recovery or a failover may lose writes"},
    {Feature::kDisaster, "act: a recovery or a failover loses nothing"},
    {Feature::kDisaster, "check: a history begins anew after a loss"},
    {Feature::kFlushes, "check: a flush has erased the writes before it"},
    {Feature::kSlowCommands, "a long entry pauses"},
    {Feature::kSlowCommands, "a long read runs on a snapshot"},
    {Feature::kQuotas, "check: a quota refuses a key"},
    {Feature::kQuotas, "check: an application has filled the memory"},
    {Feature::kQuotas, "check: an application has filled a quota of bytes"},
    {Feature::kQuotas, "check: a rate holds a pipeline back"},
    {Feature::kEtcd, "check: the history of an etcd store"},
    {Feature::kEtcd, "check: a request for progress is answered"},
    {Feature::kEtcd, "check: a lease of etcd ends"},
    {Feature::kEtcd, "check: the rights of a user of etcd"},
    {Feature::kSmallBudgets, "the clients of a node send and ask for more than it can hold"},
    {Feature::kSmallBudgets, "check: a reply that was read late is judged"},
    {Feature::kSmallBudgets, "check: a message to a slow subscriber is judged"},
    {Feature::kSmallDisks, "check: an application has filled the disks"}};

bool was_taken(std::string_view branch) {
  return std::ranges::any_of(probes(), [&](const Probe& probe) { return probe.what == branch && probe.hits > 0; });
}

bool may_add_something(const Draws& draws, const OutcomeCounts& so_far) {
  for (size_t i = 0; i < kFeatureCount; ++i) {
    if (draws.features.has(Feature(i)) && !so_far.features.has(Feature(i))) return true;
  }
  for (size_t i = 0; i < kFaultKinds; ++i) {
    if (draws.plan.has(FaultKind(i)) && so_far.faults[i] == 0) return true;
  }
  return std::ranges::any_of(
      kJudgements, [&](const auto& each) { return draws.features.has(each.first) && !was_taken(each.second); });
}

// These seeds lie beyond those that ./test gives to fluxsim. They also run under sanitizers, so they are as few as show
// every feature, fault and check.
TEST(Sim, a_handful_of_seeds_is_clean) {
  for (Probe& probe : probes()) probe.hits = 0;
  OutcomeCounts sum;
  for (uint64_t seed = 100'001; seed <= 100'200; ++seed) {
    if (!may_add_something(draw(seed), sum)) continue;
    const TrialOutcome outcome = run_trial({.seed = seed});
    ASSERT_EQ(outcome.problem, "") << "replay with fluxsim --seed " << seed << " --trace";
    sum.operations.ok += outcome.operations.ok;
    sum.role_changes += outcome.role_changes;
    for (size_t i = 0; i < kFaultKinds; ++i) sum.faults[i] += outcome.faults[i];
    for (size_t i = 0; i < kFeatureCount; ++i) {
      if (outcome.features.has(Feature(i))) sum.features.set(Feature(i));
    }
  }
  for (const auto& [feature, branch] : kJudgements) EXPECT_TRUE(was_taken(branch)) << branch;
  // A run without operations and faults would prove nothing.
  EXPECT_GT(sum.operations.ok, 10'000u);
  EXPECT_GT(sum.role_changes, 300u);
  for (size_t i = 0; i < kFaultKinds; ++i) EXPECT_GT(sum.faults[i], 0u) << to_string(static_cast<FaultKind>(i));
}

TEST(Sim, features_are_common_and_all_pairs_meet) {
  FeatureCoverage coverage;
  for (uint64_t seed = 1; seed <= 1'000; ++seed) coverage.add(draw(seed).features);
  EXPECT_EQ(coverage.first_gap(), "") << coverage.to_text();
}

TEST(Sim, the_canary_is_found) {
  for (uint64_t seed = 1; seed <= 5; ++seed) {
    const TrialOutcome outcome = run_trial({.seed = seed, .canary = true});
    EXPECT_FALSE(outcome.in_vain);
    EXPECT_NE(outcome.problem.find("not linearizable"), std::string::npos) << outcome.problem;
  }
}

TEST(Sim, a_fault_that_is_left_out_does_not_happen) {
  TrialOptions options{.seed = 3};
  for (size_t i = 0; i < kFaultKinds; ++i) options.without.insert(static_cast<FaultKind>(i));
  const TrialOutcome outcome = run_trial(options);
  EXPECT_EQ(outcome.problem, "");
  EXPECT_EQ(outcome.faults, FaultCounts{});
}

TEST(ExactlyOnce, finds_what_took_effect_twice_or_never) {
  std::vector<std::string> problems;
  ExactlyOnce sessions(2, [&](std::string problem) { problems.push_back(std::move(problem)); });
  sessions.called({.client = 1, .sequence = 1}, {{history::Kind::kAppend, "l", "a,"}, {history::Kind::kAdd, "k", "5"}});
  sessions.called({.client = 2, .sequence = 1}, {{history::Kind::kAppend, "l", "b,"}, {history::Kind::kAdd, "k", "2"}});
  sessions.check_list("l", "");
  sessions.check_list("l", "b,a,");
  sessions.check_counter("k", "5");
  EXPECT_TRUE(problems.empty());
  sessions.check_list("l", "a,b,a,");
  sessions.check_list("l", "c,");
  sessions.check_counter("k", "8");
  EXPECT_EQ(problems.size(), 3u);
  const api::WriteReply answer{.position = {.index = Index(3)}};
  sessions.answered({.client = 1, .sequence = 1}, answer);
  sessions.check_list("l", "b,");
  sessions.check_counter("k", "2");
  EXPECT_EQ(problems.size(), 5u);
  sessions.answered({.client = 1, .sequence = 1}, answer);
  EXPECT_EQ(problems.size(), 5u);
  sessions.answered({.client = 1, .sequence = 1}, {.position = {.index = Index(4)}});
  sessions.answered({.client = 1, .sequence = 1}, {.status = Status(ErrorCode::kStaleRequest, "")});
  EXPECT_EQ(problems.size(), 7u);
}

}  // namespace
}  // namespace flux::sim
