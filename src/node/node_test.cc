// The encoding of messages between nodes, the lanes of connections, and the decision to found a cluster.
#include <gtest/gtest.h>

#include <optional>
#include <string>

#include "api/limits.h"
#include "base/testing/hex.h"
#include "env/testing/fake_net.h"
#include "node/join.h"
#include "node/lanes.h"
#include "node/peer_messages.h"
#include "node/routing.h"
#include "node/write_run.h"

namespace flux::node {
namespace {

using flux::testing::hex;

// These bytes travel between nodes of different versions.
TEST(PeerMessages, golden_bytes) {
  EXPECT_EQ(hex(write_fields(TransferCall{.group = GroupId(3), .target = NodeId(300)})), "03ac02");
  const EntryId last{.index = Index(70'000), .term = Term(5)};
  EXPECT_EQ(hex(write_fields(SnapshotOpen{.group = GroupId(3), .term = Term(6), .last = last, .bytes = 1'000})),
            "0306f0a20405e807");
  EXPECT_EQ(hex(write_fields(SnapshotChunk{.group = GroupId(3), .last = last, .offset = 300, .bytes = "abc"})),
            "03f0a20405ac0203616263");
  EXPECT_EQ(hex(write_fields(JoinCall{.name = "n4"})), "026e34");
  EXPECT_EQ(hex(write_fields(OutcomesCall{.group = GroupId(3), .first = 7, .last = 0x0102030405060708})),
            "0307000000000000000807060504030201");
  EXPECT_EQ(
      hex(write_fields(OutcomesReply{
          .leader = NodeId(2), .term = Term(6), .applied = last, .forgotten_through = Index(300), .outcomes = "abc"})),
      "0206f0a20405ac0203616263");
  const JoinReply reply{.cluster = net::ClusterId(0x1122334455667788),
                        .node = NodeId(4),
                        .nodes = {{.id = NodeId(1), .name = "n1", .addresses = {{"peer", "h:1"}}}},
                        .met = {{NodeId(2), {.store = 7, .boot = 3, .start = 9}}}};
  EXPECT_EQ(hex(write_fields(reply)),
            "8877665544332211"
            "04"
            "01"          // nodes
            "01026e3101"  // id, name, addresses
            "0470656572"  // "peer"
            "03683a31"    // "h:1"
            "01"          // met
            "02070000000000000003000000000000000900000000000000");
}

TEST(PeerMessages, a_release_comes_back_as_it_was_or_not_at_all) {
  const ReleaseCall call{.group = GroupId(3), .shard = ShardId(300), .num = ConfigNum(70'000)};
  const std::string bytes = write_fields(call);
  EXPECT_EQ(hex(bytes), "03ac02f0a204");
  const ReleaseCall again = read_fields<ReleaseCall>(bytes, "a call to release a shard").value();
  EXPECT_EQ(again.group, call.group);
  EXPECT_EQ(again.shard, call.shard);
  EXPECT_EQ(again.num, call.num);
  for (size_t size = 0; size < bytes.size(); ++size)
    EXPECT_FALSE(read_fields<ReleaseCall>(bytes.substr(0, size), "a call to release a shard").ok());
  EXPECT_FALSE(read_fields<ReleaseCall>(bytes + '\0', "a call to release a shard").ok());
}

TEST(PeerMessages, a_join_is_answered_with_whom_the_others_have_met) {
  const JoinReply reply{.cluster = net::ClusterId(5),
                        .node = NodeId(4),
                        .nodes = {{.id = NodeId(1), .name = "n1", .addresses = {{"peer", "h:1"}}}},
                        .met = {{NodeId(1), {.store = 3, .boot = 2, .start = 77}}}};
  const std::string bytes = write_fields(reply);
  const JoinReply again = read_fields<JoinReply>(bytes, "a join reply").value();
  EXPECT_EQ(again.met, reply.met);
  EXPECT_EQ(again.nodes, reply.nodes);
  for (size_t size = 0; size < bytes.size(); ++size)
    EXPECT_FALSE(read_fields<JoinReply>(bytes.substr(0, size), "a join reply").ok());
}

// Plays the router, and answers each write that the lanes send.
class LanesTest : public ::testing::Test, public LaneHost, public Routing {
 protected:
  uint64_t epoch_of(const WaitingWrite&) override { return 1; }
  GroupId destination_of(const WaitingWrite& write) override { return GroupId(write.request.front() == 'a' ? 1 : 2); }
  void send_now(WaitingWrite write) override {
    events_ += write.request.front();
    answer_later(loop_, std::move(write.waiter.done), {});
  }
  void send_after_pause(WaitingWrite write) override { send_now(std::move(write)); }
  void send(GroupId, WaitingWrite) override {}
  void send(GroupId, WaitingRead) override {}
  void reroute(WaitingWrite) override {}
  void reroute(WaitingRead) override {}
  void read_as_program(WaitingRead) override {}
  bool may_coordinate(const WaitingWrite&) override { return false; }
  env::Loop& loop() override { return loop_; }
  void retry_waiting() override {}
  void pull_shard(GroupId, const kv::ExportRequest&, ReconcilerHost::Pulled) override {}
  void release_shard(GroupId, ShardId, ConfigNum, api::AdminDone) override {}

  env::testing::FakeLoop loop_;
  const Live<Micros> patience_ = Millis(1'000);
  Lanes lanes_{loop_, *this, *this, patience_};
  std::string events_;
};

TEST_F(LanesTest, a_write_that_has_gone_on_leaves_its_room_to_others) {
  for (size_t held = 0; held < 5 * api::kGroupQueuedBytesMax; held += api::kValueBytesMax) {
    std::optional<ErrorCode> outcome;
    WaitingWrite write{.request = std::string(api::kValueBytesMax, 'x'),
                       .waiter = {.done = [&](const api::WriteReply& reply) { outcome = reply.status.code(); }}};
    ASSERT_TRUE(lanes_.begin(1, 0, write.waiter.order));
    lanes_.end_with(write.waiter.order, write.waiter.done);
    lanes_.hold(std::move(write), true);
    loop_.settle();
    ASSERT_EQ(outcome, ErrorCode::kOk) << "after " << held << " bytes";
  }
}

TEST_F(LanesTest, ordered_writes_that_were_held_go_on_for_one_group_at_a_time) {
  InLane first;
  ASSERT_TRUE(lanes_.begin(1, 0, first));
  for (const char* const request : {"a", "a", "b", "a"}) {
    WaitingWrite write{.request = request, .waiter = {.done = [this](const api::WriteReply&) { events_ += '.'; }}};
    write.waiter.deadline = MonoTime::infinite();
    ASSERT_FALSE(lanes_.begin(1, 0, write.waiter.order));
    lanes_.end_with(write.waiter.order, write.waiter.done);
    lanes_.note_ordered(1, kNoGroup);
    lanes_.hold(std::move(write), false);
  }
  lanes_.end(1, true);
  loop_.settle();
  EXPECT_EQ(events_, "aa..b.a.");
}

TEST_F(LanesTest, a_write_that_is_not_strict_waits_for_the_strict_ones_before_it) {
  InLane strict, last;
  ASSERT_TRUE(lanes_.begin(1, 1, strict, true));
  WaitingWrite write{.request = "a",
                     .waiter = {.done = [&](const api::WriteReply&) {}, .deadline = MonoTime::infinite()}};
  ASSERT_FALSE(lanes_.begin(1, 1, write.waiter.order));
  lanes_.hold(std::move(write), false);
  lanes_.end(1, true);
  loop_.settle();
  EXPECT_EQ(events_, "a");
  EXPECT_TRUE(lanes_.begin(1, 1, last)) << "it joins the write that is still under way";
}

TEST(WriteRun, an_answer_without_all_results_leaves_the_outcomes_unknown) {
  const api::Command put = api::Put{.key = "a"};
  const api::WriteRequest request{.commands = {&put, 1}, .lane = 1, .may_join_run = true};
  WriteRun run(GroupId(1), request);
  std::vector<ErrorCode> outcomes;
  for (int i = 0; i < 2; ++i) {
    api::WriteDone done = [&](const api::WriteReply& reply) { outcomes.push_back(reply.status.code()); };
    ASSERT_TRUE(run.add(request, done));
  }
  run.answer({.results = {{.applied = true}}});
  EXPECT_EQ(outcomes, std::vector(2, ErrorCode::kOutcomeUnknown));
}

TEST_F(LanesTest, strict_writes_that_were_held_go_on_for_one_group_at_a_time) {
  InLane first;
  ASSERT_TRUE(lanes_.begin(1, 0, first));
  for (const auto& [request, is_strict] : {std::pair("a", true), {"b", true}, {"a", false}, {"b", false}}) {
    WaitingWrite write{.request = request, .waiter = {.done = [this](const api::WriteReply&) { events_ += '.'; }}};
    write.waiter.deadline = MonoTime::infinite();
    ASSERT_FALSE(lanes_.begin(1, 0, write.waiter.order, is_strict));
    lanes_.end_with(write.waiter.order, write.waiter.done);
    lanes_.hold(std::move(write), false);
  }
  lanes_.end(1, true);
  loop_.settle();
  EXPECT_EQ(events_, "a.b.ab..");
}

JoinTicket ticket_for(uint64_t node, std::initializer_list<uint64_t> met) {
  JoinTicket ticket{.cluster = net::ClusterId(7), .node = NodeId(node), .nodes = {}, .met = {}};
  for (const uint64_t each : met) ticket.met[NodeId(each)] = {.store = 1, .boot = 1, .start = 1};
  return ticket;
}

TEST(Founding, depends_on_what_the_other_founders_remember) {
  const Status down(ErrorCode::kUnavailable, "down");
  const Status unknown(ErrorCode::kNotFound, "no such node");
  const auto judged = [](const std::vector<Result<JoinTicket>>& answers) { return judge_founding(answers, 3, "n2"); };
  EXPECT_FALSE(judged({}).value());
  EXPECT_FALSE(judged({down, down}).value());
  EXPECT_FALSE(judged({ticket_for(2, {1, 3}), down}).value()) << "a founder that starts late";
  EXPECT_EQ(judged({ticket_for(2, {1}), ticket_for(2, {2, 3})}).status().code(), ErrorCode::kDataLoss);
  EXPECT_EQ(judged({ticket_for(2, {1}), unknown}).status().code(), ErrorCode::kNotFound);
  EXPECT_EQ(judged({ticket_for(2, {2}), ticket_for(4, {2})}).value().value().node, NodeId(4)) << "the first one lags";
  EXPECT_EQ(judged({unknown, ticket_for(4, {2})}).value().value().node, NodeId(4));
  EXPECT_EQ(judged({ticket_for(4, {2, 4}), down}).status().code(), ErrorCode::kDataLoss);
}

}  // namespace
}  // namespace flux::node
