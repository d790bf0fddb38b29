// Goal: calls are answered as gRPC's clients expect, however their bytes arrive. No client makes the server exceed its
// limits for memory and time, or disturbs other calls.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <zlib.h>

#include <algorithm>

#include "rpc/framing.h"
#include "rpc/server.h"
#include "rpc/testing/http2_client.h"

namespace flux::rpc {
namespace {

using ::testing::HasSubstr;
using testing::Http2Client;

void put_text(Call& call, std::string_view text, bool is_last) {
  const auto write = [&](char* to) { std::copy(text.begin(), text.end(), to); };
  is_last ? call.answer(text.size(), write) : call.send(text.size(), write);
}

// Answers each message at once, and the end with the number of messages.
class Echo final : public Receiver {
 public:
  explicit Echo(Call& call) : call_(call) {}
  void on_message(std::string_view message) override {
    ++count_;
    put_text(call_, message, false);
  }
  void on_end() override { put_text(call_, std::to_string(count_), true); }

 private:
  Call& call_;
  size_t count_ = 0;
};

// Decides about each call when the test wants.
struct TestGuard final : Guard {
  explicit TestGuard(std::vector<Done>& all) : undecided(all) {}
  void admit(const CallPtr&, Done done) override { undecided.push_back(std::move(done)); }
  void ended(const Call&, Code) override {}
  bool may_stay(std::string_view) override { return false; }
  std::vector<Done>& undecided;
};

class RpcTest : public ::testing::Test {
 protected:
  RpcTest() { open({}); }

  void open(ServerOptions options) {
    Methods methods;
    methods["/t.T/Echo"].take = [](const CallPtr& call, std::string_view request) { put_text(*call, request, true); };
    methods["/t.T/Fail"].take = [](const CallPtr& call, std::string_view request) {
      call->finish({.code = Code::kUnavailable, .message = std::string(request), .details = "abc"});
    };
    methods["/t.T/Later"].take = [this](const CallPtr& call, std::string_view) {
      call->when_cancelled([this] { ++cancelled; });
      waiting.push_back(call);
    };
    methods["/t.T/Metadata"].take = [](const CallPtr& call, std::string_view) {
      call->add_header("x-was", std::string(call->metadata("x-is").value_or("nothing")));
      put_text(*call, "", true);
    };
    methods["/t.T/Large"].take = [](const CallPtr& call, std::string_view request) {
      put_text(*call, std::string(std::stoul(std::string(request)), 'x'), true);
    };
    methods["/t.T/Stream"].receive = [](Call& call) { return std::make_unique<Echo>(call); };
    std::function<std::unique_ptr<Guard>(std::string)> make_guard;
    if (is_guarded) make_guard = [this](const std::string&) { return std::make_unique<TestGuard>(undecided); };
    server = Server::open(network, {{.loop = &loop, .methods = std::move(methods), .make_guard = make_guard}},
                          std::move(options))
                 .value();
  }
  Http2Client& client() {
    if (client_ == nullptr) client_ = std::make_unique<Http2Client>(wire = network.dial());
    return *client_;
  }

  env::testing::FakeLoop loop;
  env::testing::FakeNetwork network;
  std::vector<CallPtr> waiting;
  size_t cancelled = 0;
  bool is_guarded = false;
  std::vector<Guard::Done> undecided;
  std::unique_ptr<Server> server;
  std::shared_ptr<env::testing::FakeWire> wire;
  std::unique_ptr<Http2Client> client_;
};

// --- Framing ---------------------------------------------------------------------------------------------------------

TEST(Framing, timeouts_have_a_number_and_a_unit) {
  EXPECT_EQ(parse_timeout("200m"), Micros(200'000));
  EXPECT_EQ(parse_timeout("1H"), Micros(3'600'000'000));
  EXPECT_EQ(parse_timeout("99999999H"), Micros(99'999'999 * 3'600'000'000LL));
  EXPECT_EQ(parse_timeout("1500n"), Micros(1));
  for (const char* bad : {"", "m", "1", "100000000m", "-1m", "1 m", "1x", "1.5S"})
    EXPECT_FALSE(parse_timeout(bad)) << bad;
}

TEST(Framing, messages_of_errors_are_escaped_and_cut) {
  EXPECT_EQ(escape_message("50% of \n\xC3\xA4"), "50%25 of %0A%C3%A4");
  EXPECT_EQ(escape_message(std::string(5000, 'a')).size(), 1_KiB);
}

TEST(Framing, a_message_comes_whole_or_not_yet) {
  std::string bytes;
  append_prefix(bytes, 3);
  bytes += "abc";
  for (size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(first_message(bytes.substr(0, size), 3).value()) << size;
  }
  EXPECT_EQ(first_message(bytes + "more", 3).value()->bytes, "abc");
  EXPECT_EQ(first_message(bytes, 2).status().code(), ErrorCode::kTooLarge);
  bytes[0] = 2;
  EXPECT_EQ(first_message(bytes, 3).status().code(), ErrorCode::kInvalidArgument);
}

// 10 KB can become 10 MB.
TEST(Framing, a_compressed_bomb_ends_at_the_limit) {
  const std::string zeros(10_MiB, '\0');
  std::string bomb(compressBound(zeros.size()), '\0');
  uLongf size = bomb.size();
  ASSERT_EQ(compress(reinterpret_cast<Bytef*>(bomb.data()), &size, reinterpret_cast<const Bytef*>(zeros.data()),
                     zeros.size()),
            Z_OK);
  bomb.resize(size);
  EXPECT_TRUE(decompress(bomb, zeros.size()).value() == zeros);
  EXPECT_EQ(decompress(bomb, zeros.size() - 1).status().code(), ErrorCode::kTooLarge);
  EXPECT_EQ(decompress(bomb, 100).status().code(), ErrorCode::kTooLarge);
  EXPECT_EQ(decompress(bomb.substr(0, size / 2), zeros.size()).status().code(), ErrorCode::kInvalidArgument);
  EXPECT_EQ(decompress(bomb + "x", zeros.size()).status().code(), ErrorCode::kInvalidArgument);
  EXPECT_EQ(decompress("", 100).status().code(), ErrorCode::kInvalidArgument);
}

// --- Calls -----------------------------------------------------------------------------------------------------------

TEST_F(RpcTest, one_message_and_the_status_in_trailers) {
  const Http2Client::Answer& answer = client().call("/t.T/Echo", "hello");
  EXPECT_EQ(answer.headers.at(":status"), "200");
  EXPECT_EQ(answer.headers.at("content-type"), "application/grpc");
  EXPECT_THAT(answer.messages, ::testing::ElementsAre("hello"));
  EXPECT_EQ(answer.trailers.at("grpc-status"), "0");
  EXPECT_EQ(answer.data_frames, 1u);  // an empty one more breaks grpc-go
  EXPECT_TRUE(answer.ended && answer.closed);
}

TEST_F(RpcTest, an_error_is_one_header) {
  const Http2Client::Answer& answer = client().call("/t.T/Fail", "50%");
  EXPECT_EQ(answer.headers.at(":status"), "200");
  EXPECT_EQ(answer.headers.at("grpc-status"), "14");
  EXPECT_EQ(answer.headers.at("grpc-message"), "50%25");
  EXPECT_EQ(answer.headers.at("grpc-status-details-bin"), "YWJj");
  EXPECT_TRUE(answer.trailers.empty() && answer.ended);
  EXPECT_EQ(answer.data_frames, 0u);
}

TEST_F(RpcTest, every_cut_of_a_call_gives_the_same_answer) {
  std::string bytes;
  {
    Http2Client whole(network.dial());
    whole.begin("/t.T/Echo", Http2Client::framed("hello"));
    bytes = whole.output();
  }
  for (size_t cut = 1; cut < bytes.size(); ++cut) {
    const auto to = network.dial();
    Http2Client reader(to);
    reader.begin("/t.T/Echo", Http2Client::framed("hello"));
    ASSERT_EQ(reader.output(), bytes);
    to->give(bytes.substr(0, cut));
    to->give(bytes.substr(cut));
    reader.take(to->take());
    ASSERT_THAT(reader.answers[1].messages, ::testing::ElementsAre("hello")) << cut;
  }
}

TEST_F(RpcTest, a_stream_goes_both_ways) {
  const int32_t stream = client().begin("/t.T/Stream", Http2Client::framed("a") + Http2Client::framed("b"), false);
  client().run();
  EXPECT_THAT(client().answers[stream].messages, ::testing::ElementsAre("a", "b"));
  client().add(stream, Http2Client::framed("").substr(0, 3), false);
  client().run();
  client().add(stream, Http2Client::framed("").substr(3), true);
  client().run();
  EXPECT_THAT(client().answers[stream].messages, ::testing::ElementsAre("a", "b", "", "3"));
  EXPECT_EQ(client().answers[stream].status(), "0");
}

TEST_F(RpcTest, metadata_reaches_the_handler) {
  EXPECT_EQ(client().call("/t.T/Metadata", "", {{"x-is", "blue"}}).headers.at("x-was"), "blue");
  EXPECT_EQ(client().call("/t.T/Metadata", "").headers.at("x-was"), "nothing");
}

TEST_F(RpcTest, what_is_not_grpc_is_refused) {
  EXPECT_EQ(client().call("/t.T/Nothing", "").status(), "12");
  EXPECT_EQ(client().call("/t.T/Echo", "", {{"content-type", "application/json"}}).headers.at(":status"), "415");
  EXPECT_EQ(client().call("/t.T/Echo", "", {{"content-type", "application/grpcx"}}).headers.at(":status"), "415");
  EXPECT_EQ(client().call("/t.T/Echo", "", {{":method", "GET"}}).headers.at(":status"), "405");
  EXPECT_EQ(client().call("/t.T/Echo", "", {{"grpc-timeout", "soon"}}).status(), "13");
  const Http2Client::Answer& snappy = client().call("/t.T/Echo", "", {{"grpc-encoding", "snappy"}});
  EXPECT_EQ(snappy.status(), "12");
  EXPECT_THAT(snappy.headers.at("grpc-accept-encoding"), HasSubstr("gzip"));
  const int32_t two = client().begin("/t.T/Echo", Http2Client::framed("a") + Http2Client::framed("b"));
  const int32_t none = client().begin("/t.T/Echo", "");
  client().run();
  EXPECT_EQ(client().answers[two].status(), "13");
  EXPECT_EQ(client().answers[none].status(), "13");
  EXPECT_EQ(client().call("/t.T/Echo", "still here").messages.at(0), "still here");
}

TEST_F(RpcTest, large_messages_pass_both_ways_and_larger_ones_do_not) {
  open({.message_bytes_max = 5_MiB});
  const std::string large(5_MiB, 'l');
  EXPECT_TRUE(client().call("/t.T/Echo", large).messages.at(0) == large);
  EXPECT_EQ(client().call("/t.T/Echo", large + "x").status(), "8");
  EXPECT_EQ(client().call("/t.T/Echo", "ok").status(), "0");
}

// --- Guards ----------------------------------------------------------------------------------------------------------

TEST_F(RpcTest, a_call_waits_for_its_guard) {
  is_guarded = true;
  open({});
  const int32_t unary = client().begin("/t.T/Echo", Http2Client::framed("hello"));
  const int32_t stream = client().begin("/t.T/Stream", Http2Client::framed("a"), false);
  const int32_t refused = client().begin("/t.T/Echo", Http2Client::framed(std::string(60'000, 'x')));
  client().run();
  ASSERT_EQ(undecided.size(), 3u);
  EXPECT_TRUE(client().answers[unary].messages.empty());
  undecided[1]({});
  undecided[2]({.code = Code::kInvalidArgument, .message = "no"});
  undecided[0]({});
  loop.settle();
  client().run();
  EXPECT_THAT(client().answers[unary].messages, ::testing::ElementsAre("hello"));
  EXPECT_THAT(client().answers[stream].messages, ::testing::ElementsAre("a"));
  EXPECT_EQ(client().answers[refused].status(), "3");
  client().add(stream, Http2Client::framed(std::string(100'000, 'b')), true);
  client().run();
  EXPECT_EQ(client().answers[stream].messages.at(1).size(), 100'000u);
}

TEST_F(RpcTest, who_may_make_no_call_may_not_stay) {
  is_guarded = true;
  open({});
  client().run();
  loop.advance(Millis(10'001));
  EXPECT_TRUE(wire->closed());
}

// --- Time ------------------------------------------------------------------------------------------------------------

TEST_F(RpcTest, a_call_ends_with_its_deadline) {
  const int32_t stream = client().begin("/t.T/Later", Http2Client::framed(""), true, {{"grpc-timeout", "200m"}});
  client().run();
  EXPECT_EQ(client().answers[stream].status(), "");
  loop.advance(Millis(201));
  client().run();
  EXPECT_EQ(client().answers[stream].status(), "4");
  EXPECT_EQ(cancelled, 1u);
  EXPECT_FALSE(waiting.at(0)->is_open());
  put_text(*waiting.at(0), "too late", true);  // does nothing
}

TEST_F(RpcTest, a_handler_learns_that_its_client_has_gone) {
  const int32_t stream = client().begin("/t.T/Later", Http2Client::framed(""));
  client().begin("/t.T/Later", Http2Client::framed(""));
  client().run();
  client().reset(stream);
  client().run();
  EXPECT_EQ(cancelled, 1u);
  wire->hang_up();
  loop.settle();
  EXPECT_EQ(cancelled, 2u);
  for (const CallPtr& call : waiting) put_text(*call, "nobody reads this", true);
}

TEST_F(RpcTest, requests_must_arrive_in_time) {
  const int32_t stream = client().begin("/t.T/Echo", Http2Client::framed("hello").substr(0, 7), false);
  client().run();
  loop.advance(Millis(25'000));
  client().run();
  EXPECT_EQ(client().answers[stream].status(), "4");
  const auto silent = network.dial();
  loop.advance(Millis(11'000));
  EXPECT_TRUE(silent->closed());
}

TEST_F(RpcTest, a_request_that_stalls_after_a_good_start_ends_too) {
  const int32_t stream =
      client().begin("/t.T/Echo", Http2Client::framed(std::string(200'000, 'x')).substr(0, 100'000), false);
  client().run();
  loop.advance(Millis(11'000));
  client().run();
  EXPECT_EQ(client().answers[stream].status(), "");
  loop.advance(Millis(11'000));
  client().run();
  EXPECT_EQ(client().answers[stream].status(), "4");
}

TEST_F(RpcTest, a_stream_may_take_its_time) {
  const int32_t stream = client().begin("/t.T/Stream", Http2Client::framed("a"), false);
  client().run();
  loop.advance(Millis(100'000));
  client().add(stream, Http2Client::framed("b"), true);
  client().run();
  EXPECT_THAT(client().answers[stream].messages, ::testing::ElementsAre("a", "b", "2"));
}

TEST_F(RpcTest, pings_are_answered_unless_there_are_too_many) {
  client().call("/t.T/Echo", "");
  for (int i = 0; i < 5; ++i) {
    client().ping();
    client().run();
    loop.advance(Millis(10'000));
  }
  EXPECT_EQ(client().goaway, "");
  for (int i = 0; i < 4; ++i) client().ping();
  client().run();
  EXPECT_EQ(client().goaway, "too_many_pings");
  EXPECT_EQ(client().goaway_error, static_cast<uint32_t>(NGHTTP2_ENHANCE_YOUR_CALM));
}

TEST_F(RpcTest, draining_ends_a_connection_after_its_calls) {
  client().begin("/t.T/Later", Http2Client::framed(""));
  client().run();
  bool drained = false;
  server->drain([&drained] { drained = true; });
  loop.settle();
  client().run();
  EXPECT_FALSE(wire->closed() || drained);
  put_text(*waiting.at(0), "done", true);
  loop.settle();
  client().run();
  loop.settle();
  EXPECT_THAT(client().answers[1].messages, ::testing::ElementsAre("done"));
  EXPECT_TRUE(wire->closed() && drained);
}

// --- Limits ----------------------------------------------------------------------------------------------------------

// CVE-2023-44487: the client resets each call at once, so that it never has too many, but the handlers still work.
TEST_F(RpcTest, calls_that_were_reset_count_until_their_handlers_end) {
  for (int i = 0; i < 4000; ++i) {
    client().reset(client().begin("/t.T/Later", Http2Client::framed("")));
    if (i % 100 == 0) client().run();
  }
  client().run();
  EXPECT_LE(waiting.size(), 2000u);
  waiting.clear();
  EXPECT_EQ(client().call("/t.T/Echo", "again").messages.at(0), "again");
}

TEST_F(RpcTest, a_client_that_does_not_read_gets_errors_and_harms_nobody) {
  client().call("/t.T/Echo", "");
  wire->stall(true);
  std::vector<int32_t> streams;
  for (int i = 0; i < 30; ++i) streams.push_back(client().begin("/t.T/Large", Http2Client::framed("5000000")));
  wire->give(client().output());
  Http2Client other(network.dial());
  EXPECT_EQ(other.call("/t.T/Echo", "fine").messages.at(0), "fine");
  wire->stall(false);
  loop.settle();
  client().run();
  const auto refused = std::count_if(streams.begin(), streams.end(),
                                     [&](int32_t stream) { return client().answers[stream].status() == "8"; });
  EXPECT_GT(refused, 10u);
  EXPECT_LT(refused, 20u);
}

TEST_F(RpcTest, metadata_is_limited) {
  EXPECT_EQ(client().call("/t.T/Echo", "", {{"x-long", std::string(20'000, 'x')}}).status(), "8");
  EXPECT_EQ(client().call("/t.T/Echo", "", {{"x-long", std::string(10'000, 'x')}}).status(), "0");
}

TEST_F(RpcTest, other_protocols_end_at_once) {
  const auto http = network.dial();
  http->give("GET / HTTP/1.1\r\nHost: x\r\n\r\n");
  loop.advance(Millis(10'000));
  EXPECT_TRUE(http->closed());
}

}  // namespace
}  // namespace flux::rpc
