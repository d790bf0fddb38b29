// Tests the queues of a replica: a request is in one stage at a time, and holds one slot until it leaves the queue.
#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

#include "api/limits.h"
#include "base/codec.h"
#include "node/replica/chains.h"
#include "node/replica/outcomes.h"
#include "node/replica/read_queue.h"
#include "node/replica/work_marks.h"
#include "node/replica/write_queue.h"

namespace flux::node {
namespace {

class WriteQueueTest : public testing::Test {
 protected:
  WriteWaiter waiter(MonoTime deadline = MonoTime(Millis(100))) {
    return {.done = [this](const api::WriteReply&) { ++answered_; }, .deadline = deadline, .slot = slots_.take()};
  }
  WaitingWrite numbered(uint64_t number, MonoTime deadline = MonoTime(Millis(100))) {
    WaitingWrite write{.request = "r", .waiter = waiter(deadline)};
    write.waiter.number = number;
    return write;
  }
  void gather(const std::string& request) {
    WriteWaiter one = waiter();
    ASSERT_TRUE(queue_
                    .gather(one,
                            [&](std::string& out) {
                              out += request;
                              return Status();
                            })
                    .ok());
    check();
  }
  void check() {
    queue_.check_invariants();
    EXPECT_EQ(slots_.taken(), queue_.count());
  }

  RequestSlots slots_;
  WriteQueue queue_;
  int answered_ = 0;
};

TEST_F(WriteQueueTest, requests_of_a_turn_share_an_entry) {
  gather("one");
  gather("three");
  EXPECT_EQ(queue_.bytes(), 8u);
  EntryDraft entry = queue_.take_gathered();
  EXPECT_EQ(entry.bytes.substr(kv::kEntryHeaderBytes), "onethree");
  std::vector<std::string> requests;
  for_each_request(entry.bytes, entry.waiters,
                   [&](std::string_view request, const WriteWaiter&) { requests.emplace_back(request); });
  EXPECT_EQ(requests, (std::vector<std::string>{"one", "three"}));
  EXPECT_EQ(queue_.bytes(), 0u);
  EXPECT_FALSE(queue_.has_gathered());
}

TEST_F(WriteQueueTest, an_entry_that_is_full_is_followed_by_another) {
  gather(std::string(api::kEntryBytesTarget, 'a'));
  gather("b");
  queue_.take_gathered();
  queue_.take_gathered();
  EXPECT_FALSE(queue_.has_gathered());
}

TEST_F(WriteQueueTest, a_retry_lasts_until_the_writes_that_it_has_passed_are_taken) {
  gather("passed");
  std::vector<WaitingWrite> waiting;
  waiting.push_back(numbered(1));
  queue_.retry_first(std::move(waiting));
  queue_.take_gathered();
  EXPECT_TRUE(queue_.is_retry_under_way());
  queue_.take_gathered();
  gather("later");
  EXPECT_FALSE(queue_.is_retry_under_way());
}

TEST_F(WriteQueueTest, a_write_that_passes_the_others_has_an_entry_of_its_own) {
  queue_.gather_alone_first(numbered(1));
  gather("later");
  queue_.gather_alone_first(numbered(2));
  check();
  EXPECT_EQ(queue_.next_write_number(), 2u);
  for (const std::string_view requests : {"r", "r", "later"}) {
    ASSERT_TRUE(queue_.has_gathered());
    EXPECT_EQ(queue_.take_gathered().bytes.substr(kv::kEntryHeaderBytes), requests);
  }
}

TEST_F(WriteQueueTest, a_request_that_does_not_fit_behind_the_others_begins_an_entry) {
  gather("a");
  gather(std::string(api::kEntryBytesMax - kv::kEntryHeaderBytes, 'b'));
  EXPECT_EQ(queue_.take_gathered().bytes.size(), kv::kEntryHeaderBytes + 1);
  EXPECT_EQ(queue_.next_entry_bytes(), api::kEntryBytesMax);
}

TEST_F(WriteQueueTest, gathered_requests_that_waited_too_long_leave_their_entry) {
  gather("one");
  WriteWaiter late = waiter(MonoTime(Millis(10)));
  ASSERT_TRUE(queue_.gather(late, [](std::string& out) { return out += "late", Status(); }).ok());
  gather("three");
  EXPECT_TRUE(queue_.take_late_gathered(MonoTime(Millis(9))).empty());
  EXPECT_EQ(queue_.take_late_gathered(MonoTime(Millis(10))).size(), 1u);
  check();
  EXPECT_EQ(queue_.take_gathered().bytes.substr(kv::kEntryHeaderBytes), "onethree");
}

TEST_F(WriteQueueTest, a_request_that_cannot_be_encoded_leaves_nothing) {
  WriteWaiter one = waiter();
  const Status refused(ErrorCode::kTooLarge, "too large");
  EXPECT_EQ(queue_.gather(one, [&](std::string&) { return refused; }).code(), ErrorCode::kTooLarge);
  EXPECT_TRUE(one.done) << "the caller answers it";
  EXPECT_FALSE(queue_.has_gathered()) << "an entry without requests would be proposed";
}

TEST_F(WriteQueueTest, what_was_proposed_is_kept_apart_from_what_was_not) {
  gather("gathered");
  queue_.add_pending({.request = "pending", .waiter = waiter()});
  EXPECT_FALSE(queue_.has_proposed());
  queue_.add_forwarded(Term(1), {.request = "forwarded", .waiter = waiter()});
  std::vector<WriteWaiter> proposed;
  proposed.push_back(waiter());
  queue_.add_proposed(2, {.data = {}, .waiters = std::move(proposed)});
  std::vector<WriteWaiter> appended;
  appended.push_back(waiter());
  EXPECT_TRUE(queue_.appended()
                  .add({.index = Index(4), .term = Term(1)}, {.data = {}, .waiters = std::move(appended)})
                  .empty());
  check();
  EXPECT_EQ(slots_.taken(), 5u);
  std::vector<std::string> unproposed;
  for (const WaitingWrite& write : queue_.take_all_unproposed()) unproposed.push_back(write.request);
  EXPECT_EQ(unproposed, (std::vector<std::string>{"gathered", "pending"}));
  EXPECT_EQ(slots_.taken(), 3u);
  EXPECT_EQ(queue_.take_all_proposed().size(), 3u);
  EXPECT_FALSE(queue_.has_proposed());
  EXPECT_EQ(slots_.taken(), 0u);
}

TEST_F(WriteQueueTest, late_writes_leave_and_free_their_slots) {
  const MonoTime early(Millis(10)), late(Millis(20)), now(Millis(15));
  queue_.add_pending(numbered(1, early));
  queue_.add_pending(numbered(2, late));
  queue_.add_forwarded(Term(1), numbered(1, early));
  queue_.add_forwarded(Term(1), numbered(2, late));
  std::vector<WriteWaiter> appended;
  appended.push_back(waiter(early));
  appended.push_back(waiter(late));
  EXPECT_TRUE(queue_.appended()
                  .add({.index = Index(4), .term = Term(1)}, {.data = {}, .waiters = std::move(appended)})
                  .empty());
  EXPECT_EQ(queue_.take_late_pending(now).size(), 1u);
  EXPECT_EQ(queue_.take_late_forwarded(now).size(), 1u);
  EXPECT_EQ(queue_.appended().take_late(now).size(), 1u);
  check();
  EXPECT_EQ(slots_.taken(), 3u);
  EXPECT_FALSE(queue_.take_forwarded(Term(1), 1)) << "its answer comes too late";
  EXPECT_TRUE(queue_.take_forwarded(Term(1), 2));
}

TEST_F(WriteQueueTest, writes_that_come_back_keep_their_order) {
  for (const uint64_t number : {4u, 2u, 1u, 3u}) queue_.add_pending(numbered(number));
  std::vector<uint64_t> numbers;
  for (const WaitingWrite& write : queue_.take_pending()) numbers.push_back(write.waiter.number);
  EXPECT_EQ(numbers, (std::vector<uint64_t>{1, 2, 3, 4}));
}

TEST_F(WriteQueueTest, an_answer_from_an_earlier_term_is_not_for_the_write_that_was_sent_again) {
  queue_.add_forwarded(Term(1), numbered(1));
  std::vector<WriteWaiter> unknown;
  std::vector<WaitingWrite> lost = queue_.take_lost_forwarded(unknown);
  ASSERT_EQ(lost.size(), 1u);
  EXPECT_TRUE(unknown.empty());
  queue_.add_forwarded(Term(2), std::move(lost[0]));
  EXPECT_FALSE(queue_.take_forwarded(Term(1), 1));
  queue_.doubt_forwarded(Term(1), 1, MonoTime());
  EXPECT_FALSE(queue_.doubts_forwarded());
  queue_.doubt_forwarded(Term(2), 1, MonoTime());
  EXPECT_TRUE(queue_.doubts_forwarded());
  check();
  EXPECT_TRUE(queue_.take_forwarded(Term(2), 1));
  EXPECT_FALSE(queue_.doubts_forwarded());
}

TEST_F(WriteQueueTest, a_snapshot_may_include_what_was_forwarded_before) {
  queue_.add_forwarded(Term(1), numbered(1));
  queue_.hide_forwarded();
  queue_.add_forwarded(Term(1), numbered(2));
  std::vector<WriteWaiter> unknown;
  EXPECT_EQ(queue_.take_lost_forwarded(unknown).size(), 1u);
  ASSERT_EQ(unknown.size(), 1u);
  EXPECT_EQ(unknown[0].number, 1u);
}

TEST_F(WriteQueueTest, a_lost_write_is_not_sent_again_after_a_later_one_of_its_lane_was_served) {
  // Writes 1, 3 and 4 share a lane.
  for (const uint64_t number : {1u, 2u, 3u, 4u}) {
    WaitingWrite write = numbered(number);
    write.waiter.order.lane = number == 2 ? 8 : 7;
    queue_.add_forwarded(Term(1), std::move(write));
  }
  queue_.note_forwarded_served(queue_.take_forwarded(Term(1), 3).value().waiter);
  queue_.extend_deadlines(MonoTime(Millis(200)));  // it also forgets the served writes that no longer matter
  std::vector<WriteWaiter> unknown;
  std::vector<uint64_t> sent_again;
  for (const WaitingWrite& write : queue_.take_lost_forwarded(unknown)) sent_again.push_back(write.waiter.number);
  EXPECT_EQ(sent_again, (std::vector<uint64_t>{2, 4}));
  ASSERT_EQ(unknown.size(), 1u);
  EXPECT_EQ(unknown[0].number, 1u);
}

TEST(OutcomesTest, reads_are_kept_for_a_while_and_displace_no_write) {
  const api::Command commands[] = {api::Look{.key = "k"}, api::Increment{"n", 1}};
  const api::WriteReply reply{.results = {{.had_value = true, .value = std::string(1_MiB, 'v')}, {.integer = 7}}};
  Outcomes outcomes;
  for (uint64_t i = 1; i <= 20; ++i) outcomes.add_run({NodeId(1), i}, Index(i), commands, reply, MonoTime());
  const auto has_read = [&](uint64_t number) {
    const std::string found = outcomes.of(NodeId(1), number, number);
    Decoder decoder(found);
    EXPECT_EQ(decoder.u64(), number);
    api::WriteReply told;
    EXPECT_TRUE(api::decode_results(decoder.bytes(), told).ok());
    EXPECT_EQ(told.results.at(1).integer, 7);
    EXPECT_TRUE(told.results[0] == reply.results[0] || told.results[0].code == ErrorCode::kOverloaded);
    return told.results[0].code == ErrorCode::kOk;
  };
  EXPECT_EQ(std::tuple(has_read(1), has_read(13), has_read(14)), std::tuple(false, false, true));
  outcomes.limit_reads(MonoTime(), 2_MiB);
  EXPECT_EQ(std::tuple(has_read(19), has_read(20)), std::tuple(false, true));
  outcomes.limit_reads(MonoTime(Outcomes::kReadsKept), SIZE_MAX);
  EXPECT_FALSE(has_read(20));
}

TEST(OutcomesTest, the_newest_are_remembered_for_the_node_that_asks) {
  const auto origin = [](uint64_t node, uint64_t number) {
    return api::Origin{.node = NodeId(node), .number = number};
  };
  // The position of the reply does not matter: it may be in another group.
  const auto reply = [](const std::string& value) {
    return api::WriteReply{.status = {}, .results = {{.value = value}}, .position = {.index = Index(1'000)}};
  };
  const auto count = [](std::string_view found) {
    size_t outcomes = 0;
    for (Decoder decoder(found); decoder.remaining() > 0; ++outcomes) {
      decoder.u64();
      EXPECT_FALSE(decoder.bytes().empty());
    }
    return outcomes;
  };
  Outcomes outcomes;
  outcomes.forget_through(Index(10));
  for (uint64_t i = 1; i <= 20; ++i) outcomes.add(origin(i % 2 + 1, i), Index(10 + i), reply("v"));
  EXPECT_EQ(count(outcomes.of(NodeId(1), 1, 20)), 10u);
  EXPECT_EQ(count(outcomes.of(NodeId(1), 3, 6)), 2u);
  EXPECT_EQ(count(outcomes.of(NodeId(3), 1, 20)), 0u);
  EXPECT_EQ(outcomes.forgotten_through(), Index(10));

  // Each half has room for seven of these.
  const std::string large(Outcomes::kReplyBytesMax, 'v');
  for (uint64_t i = 21; i <= 28; ++i) outcomes.add(origin(1, i), Index(10 + i), reply(large));
  EXPECT_EQ(count(outcomes.of(NodeId(1), 1, 28)), 18u);
  EXPECT_EQ(outcomes.forgotten_through(), Index(10));
  for (uint64_t i = 29; i <= 35; ++i) outcomes.add(origin(1, i), Index(10 + i), reply(large));
  EXPECT_EQ(count(outcomes.of(NodeId(1), 21, 35)), 8u);
  EXPECT_EQ(outcomes.forgotten_through(), Index(37));

  // A larger reply is not remembered, only that there was one.
  outcomes.add(origin(1, 36), Index(46), reply(large + "v"));
  const std::string found = outcomes.of(NodeId(1), 36, 36);
  EXPECT_LT(found.size(), 200u);
  Decoder decoder(found);
  decoder.u64();
  api::WriteReply unknown;
  ASSERT_TRUE(api::decode_results(decoder.bytes(), unknown).ok());
  EXPECT_EQ(unknown.status.code(), ErrorCode::kOutcomeUnknown);

  outcomes.forget_through(Index(50));
  EXPECT_EQ(count(outcomes.of(NodeId(1), 1, 36)), 0u);
}

class ReadQueueTest : public testing::Test {
 protected:
  WaitingRead read(api::Consistency consistency, MonoTime deadline = MonoTime(Millis(100))) {
    const std::string_view keys[] = {"k"};
    WaitingRead read(
        {.what = api::GetRequest{.keys = keys}, .consistency = consistency}, [](const api::ReadReply&) {}, deadline);
    read.slot = slots_.take();
    return read;
  }
  void confirm(Index index, WaitingRead read) {
    std::vector<WaitingRead> reads;
    reads.push_back(std::move(read));
    queue_.add_confirmed(index, std::move(reads));
  }
  size_t ready(Index applied) {
    std::vector<WaitingRead> reads;
    queue_.take_ready(applied, reads);
    return reads.size();
  }

  RequestSlots slots_;
  ReadQueue queue_;
};

TEST_F(ReadQueueTest, the_strictest_read_of_a_turn_decides_how_all_are_confirmed) {
  queue_.add_new(read(api::Consistency::kLease));
  EXPECT_TRUE(queue_.lease_is_enough());
  queue_.add_new(read(api::Consistency::kLinearizable));
  EXPECT_FALSE(queue_.lease_is_enough());
  queue_.ask(7, {});
  EXPECT_FALSE(queue_.has_new());
  EXPECT_EQ(queue_.take_asked(7).reads.size(), 2u);
  EXPECT_TRUE(queue_.take_asked(7).reads.empty());
}

TEST_F(ReadQueueTest, a_read_is_ready_once_its_index_is_applied) {
  confirm(Index(5), read(api::Consistency::kLinearizable));
  confirm(Index(3), read(api::Consistency::kLinearizable));
  EXPECT_EQ(ready(Index(2)), 0u);
  EXPECT_EQ(ready(Index(3)), 1u);
  EXPECT_EQ(ready(Index(4)), 0u);
  EXPECT_EQ(ready(Index(5)), 1u);
  EXPECT_EQ(slots_.taken(), 0u);
}

TEST_F(ReadQueueTest, reads_of_one_value_each_are_ready_together) {
  const auto add = [&](api::ReadRequest request) {
    WaitingRead read(request, [](const api::ReadReply&) {}, MonoTime(Millis(100)));
    read.slot = slots_.take();
    confirm(Index(5), std::move(read));
  };
  const std::string_view keys[] = {"k", "l"};
  const api::ReadRequest get{.what = api::GetRequest{.keys = std::span(keys).first(1)}};
  api::ReadRequest elsewhere = get;
  elsewhere.keyspace.id = KeyspaceId(7);
  for (size_t i = 0; i < ReadQueue::kTogetherMax + 3; ++i) add(get);
  add({.what = api::GetRequest{.keys = keys}});
  add(get);
  add(elsewhere);
  add({.what = api::CountRequest{}});
  EXPECT_EQ(ready(Index(5)), ReadQueue::kTogetherMax);
  EXPECT_EQ(queue_.count(), 7u);
  EXPECT_EQ(queue_.take_late_confirmed(MonoTime(Millis(99)), Index(4)).size(), 0u);
  for (const size_t together : {3u, 1u, 1u, 1u, 1u, 0u}) EXPECT_EQ(ready(Index(5)), together);
  EXPECT_EQ(slots_.taken(), 0u);
}

TEST_F(ReadQueueTest, late_reads_leave_whatever_they_wait_for) {
  const MonoTime early(Millis(10)), late(Millis(20)), now(Millis(15));
  for (const MonoTime deadline : {early, late}) {
    queue_.add_new(read(api::Consistency::kLinearizable, deadline));
    confirm(Index(5), read(api::Consistency::kLinearizable, deadline));
    queue_.add_pending(read(api::Consistency::kLinearizable, deadline));
  }
  queue_.ask(1, {});
  EXPECT_EQ(queue_.take_late_unconfirmed(now).size(), 2u);
  EXPECT_EQ(queue_.take_late_confirmed(now, Index(5)).size(), 0u) << "it only waits for its turn";
  EXPECT_EQ(queue_.take_late_confirmed(now, Index(4)).size(), 1u);
  EXPECT_EQ(slots_.taken(), 3u);
  EXPECT_EQ(queue_.take_asked(1).reads.size(), 1u);
  EXPECT_EQ(ready(Index(5)), 1u);
  EXPECT_EQ(queue_.count(), 1u);
}

TEST_F(ReadQueueTest, a_read_that_waits_for_a_fetch_leaves_with_it_at_its_deadline_or_with_all) {
  queue_.add_fetching(1, read(api::Consistency::kLinearizable));
  queue_.add_fetching(2, read(api::Consistency::kLinearizable));
  queue_.add_fetching(3, read(api::Consistency::kLinearizable, MonoTime(Millis(1))));
  queue_.add_fetching(3, read(api::Consistency::kLinearizable));
  EXPECT_EQ(queue_.count(), 4u);
  EXPECT_EQ(queue_.take_fetched(2).size(), 2u);
  EXPECT_EQ(queue_.take_late_unconfirmed(MonoTime(Millis(2))).size(), 1u);
  EXPECT_EQ(queue_.take_all().size(), 1u);
  EXPECT_FALSE(queue_.has_fetching());
}

TEST_F(ReadQueueTest, all_reads_are_counted_and_taken_away_but_those_that_wait_for_an_expiry) {
  queue_.add_new(read(api::Consistency::kLinearizable));
  queue_.ask(1, {});
  queue_.add_new(read(api::Consistency::kLinearizable));
  confirm(Index(5), read(api::Consistency::kLinearizable));
  queue_.add_pending(read(api::Consistency::kLinearizable, MonoTime(Millis(1))));
  queue_.add_pending(read(api::Consistency::kLinearizable));
  queue_.add_expiring(2, read(api::Consistency::kLinearizable));
  EXPECT_EQ(queue_.count(), 6u);
  EXPECT_EQ(slots_.taken(), 6u);
  EXPECT_EQ(queue_.take_late_unconfirmed(MonoTime(Millis(2))).size(), 1u);
  EXPECT_EQ(queue_.take_all().size(), 4u);
  EXPECT_EQ(slots_.taken(), 1u);
  queue_.take_expiring(2);
  EXPECT_EQ(slots_.taken(), 0u);
}

class ChainsTest : public testing::Test {
 protected:
  bool takes(uint64_t lane, uint32_t chain, uint32_t place, size_t work_bytes = 1) {
    const api::ChainLink link{.chain = chain, .place = place};
    const bool is_admitted = chains_.admits(lane, link, work_bytes);
    if (is_admitted) chains_.note_taken(lane, link, work_bytes);
    return is_admitted;
  }

  Chains chains_;
};

TEST_F(ChainsTest, a_link_needs_the_one_before_it_in_its_lane) {
  EXPECT_FALSE(takes(1, 1, 1));
  EXPECT_TRUE(takes(1, 1, 0) && takes(2, 1, 0) && takes(1, 1, 1) && takes(2, 1, 1));
  EXPECT_FALSE(takes(1, 1, 3));
  EXPECT_FALSE(takes(1, 1, 2)) << "the chain has ended with the refusal";
  EXPECT_FALSE(takes(2, 2, 2)) << "the link belongs to another chain";
  EXPECT_TRUE(takes(1, 2, 0));
  chains_.forget_all();
  EXPECT_FALSE(takes(1, 2, 1));
}

TEST_F(ChainsTest, a_chain_has_the_work_of_one_entry) {
  EXPECT_TRUE(takes(1, 1, 0, api::kEntryWorkTarget - 1) && takes(1, 1, 1));
  EXPECT_FALSE(takes(1, 1, 2));
  EXPECT_TRUE(takes(1, 2, 0) && takes(1, 2, 1));
}

TEST(WorkMarks, hours_of_work_are_remembered_and_the_last_minute_exactly) {
  constexpr uint64_t kEntries = 100'000;
  WorkMarks marks;
  for (uint64_t index = 1; index <= kEntries; ++index) {
    if (marks.add(Millis(500))) marks.mark(Index(index));
  }
  EXPECT_EQ(marks.between(Index(0), Index(kEntries)), Millis(500 * kEntries));
  EXPECT_EQ(marks.between(Index(kEntries - 120), Index(kEntries - 20)), Millis(50'000));
  EXPECT_GE(marks.between(Index(kEntries / 2), Index(kEntries)), Millis(250 * kEntries));
  EXPECT_EQ(marks.between(Index(9), Index(3)), Micros(0));
}

}  // namespace
}  // namespace flux::node
