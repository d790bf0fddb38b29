// The test service that the interoperability clients of the gRPC project call (grpc.testing.TestService). Prints its
// port, and runs until it is killed.
#include <fmt/core.h>
#include <grpc/testing/empty.pb.h>
#include <grpc/testing/messages.pb.h>

#include <cstdio>
#include <memory>

#include "env/posix/epoll_loop.h"
#include "env/posix/tcp_network.h"
#include "rpc/server.h"

namespace flux::rpc {
namespace {

namespace proto = ::grpc::testing;

void write(const google::protobuf::MessageLite& message, char* to) {
  message.SerializeWithCachedSizesToArray(reinterpret_cast<uint8_t*>(to));
}
void send(Call& call, const google::protobuf::MessageLite& message) {
  call.send(message.ByteSizeLong(), [&](char* to) { write(message, to); });
}
void answer(Call& call, const google::protobuf::MessageLite& message) {
  call.answer(message.ByteSizeLong(), [&](char* to) { write(message, to); });
}

template <typename Message>
Message parsed(std::string_view bytes) {
  Message message;
  message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
  return message;
}

void echo_metadata(Call& call) {
  constexpr const char* kInitial = "x-grpc-test-echo-initial";
  constexpr const char* kTrailing = "x-grpc-test-echo-trailing-bin";
  if (const auto value = call.metadata(kInitial)) call.add_header(kInitial, std::string(*value));
  if (const auto value = call.metadata(kTrailing)) call.add_trailer(kTrailing, std::string(*value));
}

// Whether the message came as the client says. Ends the call otherwise.
template <typename Request>
bool has_right_compression(Call& call, const Request& request) {
  if (!request.has_expect_compressed() || request.expect_compressed().value() == call.message_was_compressed()) {
    return true;
  }
  call.finish({.code = Code::kInvalidArgument, .message = "the message is not compressed as expected"});
  return false;
}

void unary_call(const CallPtr& call, std::string_view bytes) {
  const auto request = parsed<proto::SimpleRequest>(bytes);
  echo_metadata(*call);
  if (!has_right_compression(*call, request)) return;
  if (request.has_response_status()) {
    return call->finish(
        {.code = static_cast<Code>(request.response_status().code()), .message = request.response_status().message()});
  }
  proto::SimpleResponse response;
  response.mutable_payload()->set_body(std::string(static_cast<size_t>(request.response_size()), '\0'));
  answer(*call, response);
}

void send_payloads(Call& call, const proto::StreamingOutputCallRequest& request) {
  for (const proto::ResponseParameters& each : request.response_parameters()) {
    proto::StreamingOutputCallResponse response;
    response.mutable_payload()->set_body(std::string(static_cast<size_t>(each.size()), '\0'));
    send(call, response);
  }
}

void streaming_output_call(const CallPtr& call, std::string_view bytes) {
  send_payloads(*call, parsed<proto::StreamingOutputCallRequest>(bytes));
  call->finish();
}

class StreamingInput final : public Receiver {
 public:
  explicit StreamingInput(Call& call) : call_(call) {}
  void on_message(std::string_view message) override {
    const auto request = parsed<proto::StreamingInputCallRequest>(message);
    if (has_right_compression(call_, request)) size_ += request.payload().body().size();
  }
  void on_end() override {
    proto::StreamingInputCallResponse response;
    response.set_aggregated_payload_size(static_cast<int32_t>(size_));
    answer(call_, response);
  }

 private:
  Call& call_;
  size_t size_ = 0;
};

class FullDuplex final : public Receiver {
 public:
  explicit FullDuplex(Call& call) : call_(call) { echo_metadata(call); }
  void on_message(std::string_view message) override {
    const auto request = parsed<proto::StreamingOutputCallRequest>(message);
    if (request.has_response_status()) {
      return call_.finish({.code = static_cast<Code>(request.response_status().code()),
                           .message = request.response_status().message()});
    }
    send_payloads(call_, request);
  }
  void on_end() override { call_.finish(); }

 private:
  Call& call_;
};

template <typename T>
Method streaming() {
  return {.take = nullptr, .receive = [](Call& call) { return std::make_unique<T>(call); }};
}

int serve() {
  env::EpollLoop loop;
  env::TcpNetwork network;
  Methods methods;
  const auto add = [&](const char* name, Method method) {
    methods.emplace(fmt::format("/grpc.testing.TestService/{}", name), std::move(method));
  };
  add("EmptyCall",
      {.take = [](const CallPtr& call, std::string_view) { answer(*call, proto::Empty()); }, .receive = nullptr});
  add("UnaryCall", {.take = unary_call, .receive = nullptr});
  add("StreamingOutputCall", {.take = streaming_output_call, .receive = nullptr});
  add("StreamingInputCall", streaming<StreamingInput>());
  add("FullDuplexCall", streaming<FullDuplex>());
  const auto server =
      Server::open(network, {{.loop = &loop, .methods = std::move(methods)}}, {.listen = {.host = "127.0.0.1"}});
  if (!server.ok()) {
    fmt::print(stderr, "interop_server: {}\n", server.status().message());
    return 1;
  }
  fmt::print("{}\n", (*server)->local().port);
  std::fflush(stdout);
  loop.run();
  return 0;
}

}  // namespace
}  // namespace flux::rpc

int main() { return flux::rpc::serve(); }
