// Goal: the checker names each anomaly, accepts whatever a serial store can answer, and copes with long histories.
#include "history/list_append.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <map>

#include "base/rng.h"

namespace flux::history {
namespace {

using ::testing::HasSubstr;
using Transactions = std::vector<ListTransaction>;

ListStep appends(std::string key, uint64_t element) { return {.key = std::move(key), .appended = element}; }
ListStep reads(std::string key, std::vector<uint64_t> seen) { return {.key = std::move(key), .seen = std::move(seen)}; }

ListTransaction during(int64_t called, int64_t returned, std::vector<ListStep> steps, Outcome outcome = Outcome::kOk) {
  return {.how = "MULTI", .steps = std::move(steps), .outcome = outcome, .called_us = called, .returned_us = returned};
}
// All of these overlap in time.
ListTransaction anytime(std::vector<ListStep> steps, Outcome outcome = Outcome::kOk) {
  return during(0, 100, std::move(steps), outcome);
}

ListVerdict verdict_on(Transactions history) {
  for (size_t i = 0; i < history.size(); ++i) history[i].number = i + 1;
  return check_list_appends(history);
}
Anomaly anomaly_in(Transactions history) { return verdict_on(std::move(history)).anomaly; }

TEST(ListAppend, a_serial_history_passes) {
  EXPECT_EQ(anomaly_in({}), Anomaly::kNone);
  EXPECT_EQ(anomaly_in({during(0, 1, {reads("a", {}), appends("a", 1), appends("a", 2), reads("a", {1, 2})}),
                        during(2, 3, {reads("a", {1, 2}), appends("a", 3), appends("b", 4)}),
                        during(4, 5, {appends("a", 5)})}),
            Anomaly::kNone);
}

TEST(ListAppend, an_element_that_nobody_appended) {
  EXPECT_EQ(anomaly_in({anytime({reads("a", {1})})}), Anomaly::kInvented);
  EXPECT_EQ(anomaly_in({anytime({appends("b", 1)}), anytime({reads("a", {1})})}), Anomaly::kInvented);
}

TEST(ListAppend, a_doubled_append) {
  EXPECT_EQ(anomaly_in({anytime({appends("a", 1)}, Outcome::kUnknown), anytime({reads("a", {1, 1})})}),
            Anomaly::kDoubled);
}

TEST(ListAppend, a_refused_append_that_is_visible) {
  EXPECT_EQ(anomaly_in({anytime({appends("a", 1)}, Outcome::kFailed), anytime({reads("a", {1})})}), Anomaly::kRefused);
}

TEST(ListAppend, a_lost_append) {
  EXPECT_EQ(anomaly_in({during(0, 1, {appends("a", 1)}), during(2, 3, {reads("a", {})})}), Anomaly::kLost);
  EXPECT_EQ(anomaly_in({during(0, 2, {appends("a", 1)}), during(2, 3, {reads("a", {})})}), Anomaly::kNone);
}

TEST(ListAppend, reads_that_are_no_prefix_of_each_other) {
  EXPECT_EQ(anomaly_in({anytime({appends("a", 1)}), anytime({appends("a", 2)}), anytime({reads("a", {1, 2})}),
                        anytime({reads("a", {2})})}),
            Anomaly::kDiverged);
}

TEST(ListAppend, an_ordered_pipeline_that_is_seen_reversed) {
  Transactions history = {anytime({appends("a", 1)}), anytime({appends("b", 2)}, Outcome::kUnknown),
                          anytime({reads("a", {}), reads("b", {2})})};
  EXPECT_EQ(anomaly_in(history), Anomaly::kNone);
  history[1].follows = 1;
  EXPECT_THAT(verdict_on(history).explanation, HasSubstr("connection: it was sent before #2"));
}

TEST(ListAppend, a_transaction_that_disagrees_with_itself) {
  EXPECT_EQ(anomaly_in({anytime({appends("a", 1), reads("a", {})})}), Anomaly::kInternal);
  EXPECT_EQ(anomaly_in({anytime({reads("a", {1}), appends("a", 1)})}), Anomaly::kInternal);
  EXPECT_EQ(anomaly_in({anytime({appends("a", 1)}), anytime({reads("a", {}), reads("a", {1})})}), Anomaly::kInternal);
  EXPECT_EQ(anomaly_in({anytime({appends("a", 1), appends("a", 2)}), anytime({reads("a", {2, 1})})}),
            Anomaly::kInternal);
}

TEST(ListAppend, a_cycle_of_writes) {
  const ListVerdict verdict =
      verdict_on({anytime({appends("a", 1), appends("b", 2)}), anytime({appends("a", 3), appends("b", 4)}),
                  anytime({reads("a", {1, 3}), reads("b", {4, 2})})});
  EXPECT_EQ(verdict.anomaly, Anomaly::kCycle);
  EXPECT_THAT(verdict.explanation, HasSubstr("write-write: it appended to a before #2 appended 3"));
}

TEST(ListAppend, two_transactions_that_read_each_other) {
  EXPECT_EQ(anomaly_in({anytime({appends("a", 1), reads("b", {2})}), anytime({appends("b", 2), reads("a", {1})})}),
            Anomaly::kCycle);
}

TEST(ListAppend, a_read_of_half_a_transaction) {
  for (const Outcome outcome : {Outcome::kOk, Outcome::kUnknown}) {
    const ListTransaction half = anytime({reads("a", {1}), reads("b", {})});
    EXPECT_EQ(anomaly_in({anytime({appends("a", 1), appends("b", 2)}, outcome), half}), Anomaly::kCycle);
    EXPECT_EQ(anomaly_in({anytime({appends("a", 1), appends("a", 2)}, outcome), half}), Anomaly::kCycle);
  }
}

TEST(ListAppend, write_skew_and_a_lost_update) {
  EXPECT_EQ(anomaly_in({anytime({reads("a", {}), appends("b", 1)}), anytime({reads("b", {}), appends("a", 2)})}),
            Anomaly::kCycle);
  EXPECT_EQ(anomaly_in({anytime({reads("a", {}), appends("a", 1)}), anytime({reads("a", {}), appends("a", 2)})}),
            Anomaly::kCycle);
}

TEST(ListAppend, a_stale_read_is_explained_without_bystanders) {
  EXPECT_EQ(verdict_on({during(0, 1, {appends("a", 1)}), during(2, 3, {appends("b", 2)}),
                        during(4, 5, {reads("a", {})}), during(6, 7, {reads("a", {1})})})
                .explanation,
            "each of these 2 transactions must precede the next, in a cycle\n"
            "  #3 client 0 0.000004..0.000005 MULTI: read a []\n"
            "    read-write: it read a before #1 appended 1\n"
            "  #1 client 0 0.000000..0.000001 MULTI: append a 1\n"
            "    real time: it returned before #3 was called");
}

TEST(ListAppend, an_unknown_outcome_has_a_beginning_but_no_end) {
  const ListTransaction unknown = during(10, 11, {appends("a", 1), reads("a", {7})}, Outcome::kUnknown);
  EXPECT_EQ(anomaly_in({unknown, during(20, 21, {reads("a", {})})}), Anomaly::kNone);
  EXPECT_EQ(anomaly_in({unknown, during(20, 21, {reads("a", {})}), during(30, 31, {reads("a", {1})})}), Anomaly::kNone);
  EXPECT_EQ(anomaly_in({unknown, during(0, 1, {reads("a", {1})})}), Anomaly::kCycle);
}

TEST(ListAppend, the_requests_of_a_pipeline_have_no_order) {
  EXPECT_EQ(anomaly_in(
                {during(0, 1, {appends("a", 1)}), during(0, 2, {appends("a", 2)}), during(3, 4, {reads("a", {2, 1})})}),
            Anomaly::kNone);
}

// Transaction i takes effect at time 10 i, if at all. Keys are replaced after `lifetime` transactions.
Transactions serial_history(Rng& rng, size_t size, size_t lifetime = 40) {
  Transactions history;
  std::map<std::string, std::vector<uint64_t>> store;
  uint64_t elements = 0;
  for (size_t i = 0; i < size; ++i) {
    const auto now = static_cast<int64_t>(10 * i);
    const Outcome outcome = rng.chance(0.8) ? Outcome::kOk : rng.chance(0.5) ? Outcome::kUnknown : Outcome::kFailed;
    const bool runs = outcome == Outcome::kOk || (outcome == Outcome::kUnknown && rng.chance(0.5));
    const int64_t called = now - static_cast<int64_t>(rng.below(40));
    const int64_t returned = outcome == Outcome::kUnknown ? called : now + static_cast<int64_t>(rng.below(40));
    std::vector<ListStep> steps(rng.between(1, 4));
    for (ListStep& step : steps) {
      const std::string key = std::to_string(i / lifetime + rng.below(3));
      step = rng.chance(0.5) ? reads(key, store[key]) : appends(key, ++elements);
      if (runs && !step.is_read()) store[key].push_back(step.appended);
    }
    history.push_back(during(called, returned, std::move(steps), outcome));
  }
  return history;
}

// The definition itself: tries every order, and lets each transaction of unknown outcome run or not.
bool has_serial_order(const Transactions& left, const std::map<std::string, std::vector<uint64_t>>& store = {}) {
  const auto is_ok = [](const ListTransaction& each) { return each.outcome == Outcome::kOk; };
  if (std::ranges::none_of(left, is_ok)) return true;
  for (size_t i = 0; i < left.size(); ++i) {
    const ListTransaction& next = left[i];
    const auto precedes = [&](const ListTransaction& each) { return is_ok(each) && each.returned_us < next.called_us; };
    bool fits = next.outcome != Outcome::kFailed && std::ranges::none_of(left, precedes);
    auto after = store;
    for (const ListStep& step : next.steps) {
      if (!step.is_read()) after[step.key].push_back(step.appended);
      if (step.is_read() && is_ok(next) && after[step.key] != step.seen) fits = false;
    }
    if (!fits) continue;
    Transactions rest = left;
    rest.erase(rest.begin() + static_cast<ptrdiff_t>(i));
    if (has_serial_order(rest, after)) return true;
  }
  return false;
}

void mutate(Transactions& history, Rng& rng) {
  ListTransaction& victim = history[rng.below(history.size())];
  std::vector<uint64_t>& seen = victim.steps[rng.below(victim.steps.size())].seen;
  const uint64_t choice = rng.below(6);
  if (choice == 0) victim.outcome = victim.outcome == Outcome::kOk ? Outcome::kFailed : Outcome::kOk;
  if (choice == 1) victim.called_us = victim.returned_us = static_cast<int64_t>(rng.below(100)) - 20;
  if (choice == 2) seen.push_back(rng.between(1, 8));
  if (seen.empty()) return;
  if (choice == 3) seen.pop_back();
  if (choice == 4) seen.erase(seen.begin());
  if (choice == 5) std::swap(seen.back(), seen[rng.below(seen.size())]);
}

TEST(ListAppend, histories_of_a_serial_store_pass) {
  for (uint64_t seed = 1; seed <= 300; ++seed) {
    Rng rng(seed);
    Transactions history = serial_history(rng, 200);
    for (ListTransaction& each : history) std::swap(each, history[rng.below(history.size())]);
    ASSERT_EQ(verdict_on(history).explanation, "") << "seed " << seed;
  }
}

TEST(ListAppend, a_mutated_history_fails_exactly_if_it_has_no_serial_order) {
  std::map<Anomaly, int> found;
  for (uint64_t seed = 1; seed <= 20'000; ++seed) {
    Rng rng(seed);
    Transactions history = serial_history(rng, rng.between(2, 6));
    for (uint64_t i = rng.between(1, 3); i > 0; --i) mutate(history, rng);
    const ListVerdict verdict = verdict_on(history);
    ASSERT_EQ(verdict.anomaly == Anomaly::kNone, has_serial_order(history))
        << "seed " << seed << ": " << verdict.explanation;
    ++found[verdict.anomaly];
  }
  EXPECT_EQ(found.size(), static_cast<size_t>(Anomaly::kCycle) + 1);
}

TEST(ListAppend, a_long_history_gets_a_short_counterexample) {
  Rng rng(1);
  Transactions history = serial_history(rng, 200'000, 15);
  EXPECT_EQ(check_list_appends(history).anomaly, Anomaly::kNone);
  // Every transaction between these two is on a cycle.
  history.push_back(during(100, 101, {appends("x", UINT64_MAX)}));
  history.push_back(during(1'900'000, 1'900'001, {reads("x", {})}));
  history.push_back(during(1'900'002, 1'900'003, {reads("x", {UINT64_MAX})}));
  EXPECT_THAT(check_list_appends(history).explanation, HasSubstr("each of these 2 transactions"));
}

}  // namespace
}  // namespace flux::history
