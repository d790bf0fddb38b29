#include "pipelines.h"

#include <fmt/core.h>

namespace flux::sim {
namespace {

constexpr size_t kPipelineKeys = 200;

}  // namespace

PipelineClient::PipelineClient(Nodes& nodes, size_t node) : nodes_(nodes), node_(node) {
  const env::Address address{.host = nodes.address(node).host, .port = 6379};
  env::Network& network = nodes.world().network();
  node::Node& served = nodes.node(node);
  door_ =
      server::resp::Door::open(network, {{.loop = &nodes.loop(node), .kv = &served.kv(0), .admin = &served.admin(0)}},
                               {.listen = address})
          .value();
  network.connect(nodes.loop(node), address, {}, Millis(1'000), [this](Result<std::unique_ptr<env::Stream>> stream) {
    stream_ = std::move(stream).value();
    stream_->set_handler(this);
  });
  nodes.until([this] { return stream_ != nullptr; });
  send("SET k{0} value\nHSET h{0} f value g value\nZADD index {0} h{0}\nRPUSH list {0}\n", kPipelineKeys);
}

void PipelineClient::send(std::string_view commands, size_t times) {
  std::string bytes;
  for (const size_t end = count_ + times; count_ < end; ++count_)
    bytes += fmt::format(fmt::runtime(commands), count_ % kPipelineKeys, 7 * count_ % kPipelineKeys);
  const std::string replies = exchange(bytes);
  FLUX_CHECK(!replies.starts_with('-') && replies.find("\n-") == std::string::npos, "{}", replies);
}

std::string PipelineClient::exchange(const std::string& requests) {
  received_.clear();
  nodes_.in_turn(node_, [&] { stream_->send(requests + "PING\n"); });
  const bool has_ended = nodes_.until([this] { return received_.ends_with("+PONG\r\n"); });
  FLUX_CHECK(has_ended, "{}", received_);
  return received_;
}

}  // namespace flux::sim
