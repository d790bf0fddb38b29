#include "backup/connection.h"

#include <fmt/core.h>

#include <algorithm>
#include <atomic>
#include <boost/json.hpp>
#include <functional>
#include <mutex>
#include <thread>

#include "api/tool_calls.h"
#include "base/entropy.h"
#include "client/blocking/http_exchange.h"
#include "client/blocking/known_nodes.h"

namespace flux::backup {
namespace {

// Nodes close a connection after ten idle seconds.
constexpr Micros kIdleMax = Millis(5'000);

Status status_of(int http_status, const std::string& body, const std::string& node) {
  boost::system::error_code error;
  const boost::json::value answer = boost::json::parse(body, error);
  const auto text = [&](const char* pointer) {
    const boost::json::value* const found = answer.find_pointer(pointer, error);
    return found != nullptr && found->is_string() ? std::string(found->get_string()) : std::string();
  };
  const std::string name = text("/error/code"), message = text("/error/message");
  if (message.starts_with("there is nothing at")) {
    return {ErrorCode::kUnsupported,
            fmt::format("{} is a gateway, or a node of an older release; name the HTTP port of a current node", node)};
  }
  if (message.starts_with("log in first")) {
    return {ErrorCode::kUnauthenticated, "the cluster has users; log in with --password-file, and perhaps --user"};
  }
  for (uint8_t code = 1; code <= static_cast<uint8_t>(kLastErrorCode); ++code) {
    if (to_string(static_cast<ErrorCode>(code)) == name) return {static_cast<ErrorCode>(code), message};
  }
  return {http_status >= 500 ? ErrorCode::kUnavailable : ErrorCode::kUnsupported,
          fmt::format("{} answers with HTTP status {}, and not as a node of FluxKV", node, http_status)};
}

class HttpConnection final : public Connection {
 public:
  // Returns the nodes that may be called now; never none. Any thread.
  using Nodes = std::function<std::vector<env::Address>()>;
  HttpConnection(std::shared_ptr<env::Network> network, Nodes nodes, client::Login login, Micros timeout)
      : network_(std::move(network)), nodes_(std::move(nodes)), login_(std::move(login)), timeout_(timeout) {}

  Result<std::string> call(api::Tool tool, std::string_view request) override {
    Result<Line> line = take_line();
    if (!line.ok()) return line.status();
    Result<std::string> answer = exchange(*line, tool, request);
    const std::lock_guard lock(mutex_);
    if (may_pass(answer.status().code()) && line->node == node_) has_node_failed_ = true;
    if (!answer.ok()) return answer;
    line->used = now();
    if (line->socket != nullptr) idle_.push_back(std::move(line).value());
    return answer;
  }

  MonoTime now() override {
    return MonoTime(std::chrono::duration_cast<Micros>(std::chrono::steady_clock::now().time_since_epoch()));
  }
  WallMillis wall_now() override { return system_wall_now(); }
  void sleep(Micros time) override { std::this_thread::sleep_for(time); }
  uint64_t entropy() override { return system_entropy(); }
  bool is_thread_safe() const override { return true; }

 private:
  struct Line {
    std::unique_ptr<client::Socket> socket;
    env::Address node;
    MonoTime used;
  };

  Result<Line> take_line() {
    std::vector<env::Address> nodes = nodes_();
    const env::Address first_given = nodes.front();
    {
      const std::lock_guard lock(mutex_);
      auto first = std::ranges::find(nodes, node_);
      if (std::exchange(has_node_failed_, false) && first != nodes.end()) ++first;
      std::rotate(nodes.begin(), first, nodes.end());
      node_ = nodes.front();
      std::erase_if(idle_, [&](const Line& each) { return each.node != node_ || now() > each.used + kIdleMax; });
      if (!idle_.empty()) {
        Line line = std::move(idle_.back());
        idle_.pop_back();
        return line;
      }
    }
    Status failure;
    for (const env::Address& node : nodes) {
      auto socket = client::Socket::connect(*network_, node, timeout_);
      if (socket.ok()) {
        const std::lock_guard lock(mutex_);
        node_ = node;
        return Line{.socket = std::move(socket).value(), .node = node};
      }
      if (node == first_given) failure = socket.status();
    }
    // TLS refuses with this code. If it has worked before, a certificate is being renewed.
    if (failure.code() == ErrorCode::kPrecondition && !has_answer_) return failure;
    return Status(ErrorCode::kUnavailable, failure.message());
  }

  Result<std::string> exchange(Line& line, api::Tool tool, std::string_view request) {
    const std::string node = line.node.to_string();
    std::string checksum;
    Encoder(checksum).u32(crc32c(request));
    Result<client::HttpAnswer> got =
        client::exchange(*line.socket, line.node, login_, {"POST", api::path_of(tool), "", {request, checksum}});
    if (got.status().code() == ErrorCode::kCorruption)
      return Status(ErrorCode::kUnsupported, got.status().message() + "; name a node's HTTP port");
    if (!got.ok()) {
      const char* const hint = has_answer_ ? "" : " (is this an HTTP port? With TLS it needs --tls-ca)";
      return Status(got.status().code(), got.status().message() + hint);
    }
    has_answer_ = true;
    if (!got->stays_open) line.socket.reset();
    std::string& body = got->reply.body;
    if (got->reply.status != 200) return status_of(got->reply.status, body, node);
    const Result<std::string_view> answer = api::without_checksum(body);
    if (!answer.ok()) return Status(ErrorCode::kOutcomeUnknown, fmt::format("the answer of {} is damaged", node));
    body.resize(answer->size());
    return std::move(body);
  }

  const std::shared_ptr<env::Network> network_;
  const Nodes nodes_;
  const client::Login login_;
  const Micros timeout_;
  std::atomic<bool> has_answer_ = false;
  std::mutex mutex_;
  // Guarded by mutex_.
  env::Address node_;  // gets the calls until one fails
  bool has_node_failed_ = false;
  std::vector<Line> idle_;
};

}  // namespace

WallMillis system_wall_now() {
  const auto since_1970 = std::chrono::system_clock::now().time_since_epoch();
  return WallMillis(static_cast<uint64_t>(std::chrono::duration_cast<Millis>(since_1970).count()));
}

std::unique_ptr<Connection> connect_over_http(std::shared_ptr<env::Network> network, std::vector<env::Address> nodes,
                                              client::Login login, Micros timeout) {
  const auto known = std::make_shared<client::KnownNodes>(network, std::move(nodes), login);
  known->start();
  const auto all = [known] { return known->all(); };
  return std::make_unique<HttpConnection>(std::move(network), all, std::move(login), timeout);
}

std::unique_ptr<Connection> connect_to_one_node(std::shared_ptr<env::Network> network, env::Address node,
                                                client::Login login, Micros timeout) {
  const auto only = [node = std::move(node)] { return std::vector{node}; };
  return std::make_unique<HttpConnection>(std::move(network), only, std::move(login), timeout);
}

}  // namespace flux::backup
