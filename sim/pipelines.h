// The mixed loads that have budgets, and a RESP client that sends them to a node of a scenario.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "scenario.h"
#include "server/resp/door.h"

namespace flux::sim {

struct MixedLoad {
  std::string_view name;
  std::string_view commands;  // a line for each; {0} is the number of a key, and {1} that of another
};
inline constexpr MixedLoad kMixedLoads[] = {
    {"set-get", "SET one {0}\nGET one\n"},
    {"get-set", "GET k{0}\nSET k{0} value\n"},
    {"set-ttl", "SET k{0} value\nTTL k{0}\n"},
    {"hgetall-expire", "HGETALL h{0}\nEXPIRE h{0} 600\n"},
    {"get-mget-set", "GET k{0}\nMGET k{0} k{1}\nSET k{1} value\n"},
    {"multi", "MULTI\nINCR c{0}\nEXPIRE c{0} 600\nEXEC\n"},
    {"push-pop", "RPUSH list {0}\nLPOP list\n"},
    {"ycsb-a", "HGETALL h{0}\nHSET h{1} f value\n"},
    {"ycsb-b", "HGETALL h{0}\nHGETALL h{1}\nHGETALL h0\nHGETALL h1\nHSET h{1} f value\n"},
    {"ycsb-e", "ZRANGEBYSCORE index {0} +inf LIMIT 0 10\nHGETALL h{0}\nHSET h{1} f value\nZADD index {1} h{1}\n"},
    {"ycsb-f", "HGETALL h{0}\nHSET h{0} f value\n"},
};

// Opens a RESP door at the node, connects to it, and stores the keys of the loads. Destroy it before the node.
class PipelineClient final : private env::StreamHandler {
 public:
  PipelineClient(Nodes& nodes, size_t node);
  // Sends the commands so many times in one pipeline, and waits for the replies. None may be an error.
  void send(std::string_view commands, size_t times);
  // Sends encoded requests, and returns their replies.
  std::string exchange(const std::string& requests);

 private:
  size_t on_data(env::Stream&, std::string_view data) override { return received_.append(data), data.size(); }
  void on_closed(env::Stream&, const Status&) override {}

  Nodes& nodes_;
  const size_t node_;
  std::unique_ptr<server::resp::Door> door_;
  std::unique_ptr<env::Stream> stream_;
  std::string received_;
  size_t count_ = 0;
};

}  // namespace flux::sim
