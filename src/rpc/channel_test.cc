// Goal: every call of a channel ends once, tells truly whether it may have run, and needs bounded memory.
#include <gtest/gtest.h>

#include "rpc/testing/loopback.h"

namespace flux::rpc {
namespace {

class ChannelTest : public ::testing::Test {
 protected:
  using Kind = CallEnd::Kind;

  ChannelTest() {
    Methods methods;
    methods["/t/Echo"].take = [](const CallPtr& call, std::string_view text) { testing::answer_text(*call, text); };
    methods["/t/Hold"].take = [this](const CallPtr& call, std::string_view) { held.push_back(call); };
    net.serve(std::move(methods));
  }

  std::unique_ptr<ClientCall> start(ClientRequest request) {
    end.reset();
    auto call = channel.call(std::move(request), [this](const CallEnd& how, std::string_view message) {
      end = how;
      answer = message;
    });
    net.run();
    return call;
  }
  bool ended(Kind kind, Code code) const { return end && end->kind == kind && end->status.code == code; }

  testing::Loopback net;
  std::vector<CallPtr> held;
  Channel channel{net.loop, net.transport(), {"host", 1}};
  std::optional<CallEnd> end;
  std::string answer;
};

TEST_F(ChannelTest, messages_up_to_the_limit_arrive) {
  start({.path = "/t/Echo", .message = std::string(kReceivedBytesMax + 1, 'x')});
  EXPECT_TRUE(ended(Kind::kBroken, Code::kResourceExhausted));
  start({.path = "/t/Echo", .message = std::string(kReceivedBytesMax, 'x')});
  EXPECT_TRUE(ended(Kind::kAnswered, Code::kOk));
  EXPECT_EQ(answer.size(), kReceivedBytesMax);
  EXPECT_EQ(net.connects[1], 1);
}

TEST_F(ChannelTest, metadata_deadline_and_status_pass) {
  const MonoTime deadline = net.loop.now() + Millis(700);
  const auto call = start({.path = "/t/Hold", .metadata = {{"a", "b"}}, .deadline = deadline});
  EXPECT_TRUE(held.at(0)->metadata("a") == "b" && held[0]->deadline() == deadline);
  held[0]->finish({.code = Code::kUnavailable, .message = "100% größer", .details = "d"});
  net.run();
  ASSERT_TRUE(ended(Kind::kAnswered, Code::kUnavailable));
  EXPECT_EQ(end->status.message + end->status.details, "100% größerd");
}

TEST_F(ChannelTest, only_calls_that_no_handler_saw_have_never_begun) {
  net.closed_ports = {1};
  start({.path = "/t/Hold"});
  EXPECT_TRUE(ended(Kind::kNeverBegan, Code::kUnavailable));
  net.closed_ports = {};
  auto call = start({.path = "/t/Hold"});
  net.hang_up();
  net.run();
  EXPECT_TRUE(ended(Kind::kBroken, Code::kUnavailable));
  net.is_cut = true;
  call = start({.path = "/t/Hold"});
  net.run(Millis(2'000));
  EXPECT_TRUE(ended(Kind::kNeverBegan, Code::kUnavailable));
}

TEST_F(ChannelTest, a_call_beyond_goaway_has_never_begun) {
  using namespace std::string_view_literals;
  env::testing::FakeNetwork network;
  Channel other(net.loop, {.network = &network}, {"host", 2});
  const auto call = other.call({.path = "/t/Hold"}, [this](const CallEnd& how, std::string_view) { end = how; });
  net.run();
  network.dialled.at(0)->give("\0\0\0\4\0\0\0\0\0"sv);                    // SETTINGS
  network.dialled.at(0)->give("\0\0\x08\7\0\0\0\0\0\0\0\0\0\0\0\0\0"sv);  // GOAWAY, last stream 0
  EXPECT_TRUE(ended(Kind::kNeverBegan, Code::kUnavailable));
}

TEST_F(ChannelTest, a_deadline_or_destruction_cancels_the_call) {
  start({.path = "/t/Hold"});
  net.run();
  EXPECT_FALSE(end || held.at(0)->is_open());
  net.is_cut = true;
  const auto call = start({.path = "/t/Hold", .deadline = net.loop.now() + Millis(300)});
  net.run(Millis(300));
  EXPECT_TRUE(ended(Kind::kBroken, Code::kDeadlineExceeded));
}

TEST_F(ChannelTest, a_quiet_server_stays_and_a_vanished_one_is_noticed) {
  const auto call = start({.path = "/t/Hold"});
  net.run(Millis(120'000));
  EXPECT_FALSE(end);
  net.is_cut = true;
  net.run(Millis(15'000));
  EXPECT_TRUE(ended(Kind::kBroken, Code::kUnavailable));
}

TEST_F(ChannelTest, a_paused_stream_stops_its_server_and_no_other_call) {
  int messages = 0;
  const auto call = channel.stream({.path = "/t/Hold"}, [&](std::string_view) { ++messages; }, [](const CallEnd&) {});
  call->pause();
  net.run();
  for (int i = 0; i < 32; ++i) testing::send_text(*held.at(0), std::string(64_KiB, 'x'));
  start({.path = "/t/Echo"});
  EXPECT_TRUE(ended(Kind::kAnswered, Code::kOk));
  EXPECT_TRUE(messages == 0 && held[0]->unsent_bytes() > 1_MiB);
  call->resume();
  net.run();
  EXPECT_EQ(messages, 32);
}

TEST_F(ChannelTest, calls_beyond_the_limit_of_the_server_wait_in_a_bounded_queue) {
  std::vector<std::unique_ptr<ClientCall>> calls;
  while (!end) calls.push_back(start({.path = "/t/Hold"}));
  EXPECT_TRUE(ended(Kind::kNeverBegan, Code::kResourceExhausted));
  const size_t running = held.size();
  held[0]->finish();
  net.run();
  EXPECT_TRUE(ended(Kind::kBroken, Code::kInternal));  // a success without a message
  EXPECT_EQ(held.size(), running + 1);
}

}  // namespace
}  // namespace flux::rpc
