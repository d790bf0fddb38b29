// Sends requests to a simulated cluster of three nodes, 64 at a time: "cost set 10000". tests/instructions.py counts
// what they cost. "feed" are SETs in a keyspace with a change feed, and "run" SETs in pipelines of 16. The loads of
// pipelines.h go through a RESP door.
#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <string_view>

#include "base/check.h"
#include "pipelines.h"

using namespace flux;

int main(int argc, char** argv) {
  const std::string_view request = argc == 3 ? argv[1] : "";
  const auto* const mixed = std::ranges::find(sim::kMixedLoads, request, &sim::MixedLoad::name);
  const bool is_mixed = mixed != std::end(sim::kMixedLoads);
  if (!is_mixed && request != "set" && request != "get" && request != "feed" && request != "run") {
    std::fprintf(stderr, "Usage: cost set|get|feed|run|LOAD NUMBER\n");
    return 2;
  }
  sim::Nodes nodes(91, 3, [](size_t, node::NodeOptions& options) { options.wal_segment_bytes = 64_MiB; });
  const size_t leader = nodes.wait_leader();
  nodes.settle();
  static constexpr size_t kPipeline = 16;
  const size_t count = std::strtoul(argv[2], nullptr, 10);
  if (is_mixed) {
    sim::PipelineClient client(nodes, leader);
    for (size_t sent = 0; sent < count; sent += 100) client.send(mixed->commands, 100);
    return 0;
  }
  if (request == "feed") {
    const api::SetFeed begin{.keyspace = std::string(api::kDefaultKeyspaceName), .limits = api::FeedLimits()};
    FLUX_CHECK(nodes.change(leader, begin).status.ok());
    nodes.settle();
  }
  const std::string value(100, 'v');
  const auto key_of = [](size_t i) { return "key:" + std::to_string(i % 1'000); };
  const auto set = [&](size_t i) -> sim::Nodes::Answered {
    const std::string key = key_of(i);
    const api::Command put = api::Put{.key = key, .value = value};
    return [reply = nodes.begin_request(leader, {.commands = {&put, 1}, .lane = 1 + i % 4})] {
      if (!reply->has_value()) return false;
      FLUX_CHECK((*reply)->status.ok());
      return true;
    };
  };
  const auto get = [&](size_t i) -> sim::Nodes::Answered {
    return [reply = nodes.begin_get(leader, key_of(i))] {
      if (!reply->has_value()) return false;
      FLUX_CHECK((*reply)->value);
      return true;
    };
  };
  const auto run = [&](size_t number) -> sim::Nodes::Answered {
    const auto answers = std::make_shared<size_t>(0);
    nodes.in_turn(leader, [&] {
      api::KvService& kv = nodes.node(leader).kv(0);
      for (size_t i = 0; i < kPipeline; ++i) {
        const std::string key = key_of(number * kPipeline + i);
        const api::Command put = api::Put{.key = key, .value = value};
        kv.write({.commands = {&put, 1}, .lane = 1 + number % 4, .may_join_run = true},
                 [answers](const api::WriteReply& reply) {
                   FLUX_CHECK(reply.status.ok());
                   ++*answers;
                 });
      }
      kv.send_runs();
    });
    return [answers] { return *answers == kPipeline; };
  };
  nodes.send_all(1'000, 64, set);
  if (request == "run") return nodes.send_all(count / kPipeline, 64 / kPipeline, run), 0;
  nodes.send_all(count, 64, request == "get" ? std::function(get) : set);
}
