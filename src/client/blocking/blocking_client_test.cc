// Goal: a program gets one answer to each call, although answers of the node are lost.
#include "client/blocking/blocking_client.h"

#include <gtest/gtest.h>

#include <map>
#include <thread>

#include "api/request_codec.h"
#include "ctrl/config_delta.h"
#include "env/posix/tcp_network.h"
#include "net/peer_acceptor.h"
#include "net/wire.h"

namespace flux::client {
namespace {

constexpr GroupId kGroup{1};

// A node on a thread of its own. It carries out each write once, closes the connection instead of answering, and gives
// the answer when the write comes again.
class ForgetfulNode final : public net::PeerReceiver {
 public:
  ForgetfulNode() {
    acceptor_ = net::PeerAcceptor::listen(network_, {&loop_}, {.host = "127.0.0.1", .port = 0},
                                          {.frame_bytes_max = net::kWireRequestFrameBytesMax}, *this)
                    .value();
    config_.num = ConfigNum(1);
    const api::NodeRecord record{
        .id = NodeId(1), .name = "n1", .addresses = {{std::string(api::protocol::kWire), address().to_string()}}};
    config_.nodes[NodeId(1)] = {.record = record, .announced = true};
    config_.groups[kGroup] = {.id = kGroup,
                              .state = ctrl::GroupState::kServing,
                              .born = ConfigNum(1),
                              .founders = {NodeId(1)},
                              .voters = {NodeId(1)},
                              .learners = {},
                              .leader = NodeId(1)};
    config_.keyspaces[KeyspaceId(1)] = {.id = KeyspaceId(1),
                                        .name = std::string(api::kDefaultKeyspaceName),
                                        .shards = {{.id = ShardId(1), .start = "", .group = kGroup}}};
    thread_ = std::thread([this] { loop_.run(); });
  }
  ~ForgetfulNode() override {
    loop_.stop();
    thread_.join();
  }

  env::Address address() const { return acceptor_->local(); }
  // After the client is gone.
  int lost() const { return lost_; }

 private:
  Result<net::Hello> greet(const net::Hello&) override {
    return net::Hello{.cluster = net::ClusterId(7), .node = NodeId(1), .name = "n1", .peer_address = {}, .starts = {}};
  }
  Status still_welcome(net::PeerConnection&) override { return {}; }
  Status on_peer_message(const std::shared_ptr<net::PeerConnection>& connection,
                         const net::FrameMessage& message) override {
    std::string answer;
    net::begin_wire_answer(answer, config_.num, NodeId(1));
    if (static_cast<net::WireMessage>(message.type) == net::WireMessage::kMap) {
      answer += ctrl::encode_config(config_);
    } else if (static_cast<net::WireMessage>(message.type) == net::WireMessage::kTopology) {
      answer += write_fields(api::Topology());
    } else {
      api::DecodedRequest request;
      FLUX_RETURN_IF_ERROR(api::decode_one_request(message.body, request));
      const auto [known, is_new] = done_.try_emplace({request.session.client, request.session.sequence});
      if (is_new) {
        known->second.results.push_back({.applied = true});
        const auto* add = std::get_if<api::Increment>(&request.commands.front());
        if (add != nullptr && add->key == "text") {
          known->second.results[0] = {.code = ErrorCode::kNotInteger, .value = "not a number"};
        } else if (add != nullptr) {
          known->second.results[0].integer = value_ += add->delta;
        }
        ++lost_;
        if (add != nullptr && add->key == "silent") silent_ = request.session;
        return Status(ErrorCode::kIo, "the answer is lost");
      }
      const api::SessionRef asked = request.session;
      if (silent_.client != 0 && asked.client == silent_.client && asked.sequence == silent_.sequence) return {};
      api::encode_results(answer, known->second);
    }
    connection->reply(message.request_id, answer);
    return {};
  }

  ctrl::Config config_;
  env::EpollLoop loop_;
  env::TcpNetwork network_;
  std::unique_ptr<net::PeerAcceptor> acceptor_;
  std::map<std::pair<uint64_t, uint64_t>, api::WriteReply> done_;  // by session and sequence number
  int64_t value_ = 0;
  int lost_ = 0;
  api::SessionRef silent_;  // a write that is carried out and never answered
  std::thread thread_;
};

TEST(BlockingClient, a_write_counts_once_although_its_answer_is_lost) {
  ForgetfulNode node;
  {
    const std::unique_ptr<BlockingClient> client = BlockingClient::connect({.endpoints = {node.address()}}).value();
    for (int64_t i = 1; i <= 5; ++i) EXPECT_EQ(client->increment("n").value(), i);
  }
  EXPECT_EQ(node.lost(), 6) << "of the session, and of each write";
}

TEST(BlockingClient, the_error_of_a_command_is_the_callers) {
  const ForgetfulNode node;
  const std::unique_ptr<BlockingClient> client = BlockingClient::connect({.endpoints = {node.address()}}).value();
  EXPECT_EQ(client->increment("text").status().code(), ErrorCode::kNotInteger);
}

// The next write must not be taken for a repetition of the one that was never answered.
TEST(BlockingClient, a_write_after_an_unknown_one_takes_effect) {
  const ForgetfulNode node;
  const std::unique_ptr<BlockingClient> client =
      BlockingClient::connect({.endpoints = {node.address()}, .request_timeout = Millis(500)}).value();
  EXPECT_EQ(client->increment("silent").status().code(), ErrorCode::kOutcomeUnknown);
  EXPECT_EQ(client->increment("n").value(), 2);
}

TEST(BlockingClient, without_a_node_connecting_ends_in_time) {
  env::Address free_port;
  {
    const ForgetfulNode node;
    free_port = node.address();
  }
  const Result<std::unique_ptr<BlockingClient>> client =
      BlockingClient::connect({.endpoints = {free_port}, .request_timeout = Millis(200)});
  EXPECT_EQ(client.status().code(), ErrorCode::kUnavailable);
}

}  // namespace
}  // namespace flux::client
