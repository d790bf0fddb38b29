// The settings of an etcd door.
#pragma once

#include <functional>
#include <string>

#include "base/byte_budget.h"
#include "base/entropy.h"
#include "env/net.h"
#include "types/etcd/requests.h"

namespace flux::server::http {
class MetricsBuilder;
}

namespace flux::server::etcd {

namespace store = types::etcd;

inline constexpr Micros kTickTime = Millis(1'000 / store::kTicksInSecond);
inline constexpr int64_t kLeaseSecondsMin = 2;

// The settings that operators choose, for all stores of a node.
struct Tuning {
  std::string version = "3.7.0";  // clients choose features by it
  uint64_t request_bytes_max = 1'536_KiB;
  uint64_t txn_operations_max = 128;
  uint64_t quota_bytes = 0;  // 0: none
  Micros progress_interval = Millis(5'000);
  store::Retention retention{.ticks = 3'600 * store::kTicksInSecond};
  Micros token_lifetime = Millis(24 * 3'600'000);
  bool renews_tokens = true;  // with each use
  uint64_t bcrypt_cost = 10;
  uint64_t streams_max = 100'000;        // of one connection; Kubernetes has one for each of its watches
  Micros ping_interval = Millis(5'000);  // clients may ping this often
  bool serves_json = true;
  std::vector<std::string> hosts = {};  // that HTTP requests without TLS may name, in lower case; empty: all
  bool changes_members = false;
};

struct DoorOptions {
  std::string keyspace;  // a reserved one. Nodes announce their door under this name
  Tuning tuning = {};
  uint64_t cluster = 0;
  NodeId node;
  bool has_tls = false;  // at the address that the node announces
  bool peers_have_tls = false;
  // False: clients at other machines are refused until the store has logins.
  bool trusts_network = true;
  size_t connections_max = 10'000;
  ByteBudget* waiting_bytes = nullptr;  // as for the other doors
  env::Executor* hashing = nullptr;     // for passwords; must be set, and outlive the door's calls
  env::Executor* converting = nullptr;  // for large bodies of JSON; null: the loops convert them
  std::function<uint64_t()> entropy = system_entropy;
  // Adds the metrics of the disk, the peers and the process. May be null. Any thread.
  std::function<void(http::MetricsBuilder&)> add_node_metrics = nullptr;
};

}  // namespace flux::server::etcd
