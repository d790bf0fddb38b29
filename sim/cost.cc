// Sends requests to a simulated cluster of three nodes, 64 at a time: "cost set 10000". tests/instructions.py counts
// what they cost. "feed" are SETs in a keyspace with a change feed.
#include <cstdio>
#include <cstdlib>
#include <string_view>

#include "base/check.h"
#include "scenario.h"

using namespace flux;

int main(int argc, char** argv) {
  const std::string_view request = argc == 3 ? argv[1] : "";
  if (request != "set" && request != "get" && request != "feed") {
    std::fprintf(stderr, "Usage: cost set|get|feed NUMBER\n");
    return 2;
  }
  sim::Nodes nodes(91, 3, [](size_t, node::NodeOptions& options) { options.wal_segment_bytes = 64_MiB; });
  const size_t leader = nodes.wait_leader();
  nodes.settle();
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
  nodes.send_all(1'000, 64, set);
  nodes.send_all(std::strtoul(argv[2], nullptr, 10), 64, request == "get" ? std::function(get) : set);
}
