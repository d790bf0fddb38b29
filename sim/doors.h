// The doors of a simulated node, joined to it as the program joins them.
#pragma once

#include <deque>

#include "base/byte_budget.h"
#include "base/portion.h"
#include "node/node.h"
#include "server/paced_kv.h"
#include "server/resp/door.h"
#include "world.h"

namespace flux::client {
class FeedHub;
}
namespace flux::rpc {
class Server;
}
namespace flux::server::etcd {
class Door;
}
namespace flux::server::http {
class Door;
}
namespace flux::server::wire {
class Door;
}

namespace flux::sim {

enum class Port : uint16_t { kEtcd = 2379, kResp = 6379, kWire = 7378, kGrpc = 7379, kPeer = 7380, kHttp = 8379 };
inline constexpr const char* kEtcdKeyspace = "etcd:default";
// Hosts are numbered from 0.
env::Address address_of(size_t host, Port port);

// Destroy it before its node.
class Doors {
 public:
  Doors(size_t host, node::Node& node, const std::vector<SimLoop*>& loops, env::Executor& hashing, bool has_all,
        ByteBudget* waiting_bytes = nullptr);
  ~Doors();

  void open_etcd(size_t host, NodeId node, env::Executor& hashing, Rng rng);

  server::access::Access& access() { return access_; }
  // Those of the first loop.
  const server::LoopServices& services() const { return services_.front(); }
  server::resp::Door& resp() { return *resp_; }

 private:
  server::access::Access access_;
  std::vector<std::unique_ptr<client::FeedHub>> feeds_;
  std::vector<server::LoopServices> services_;
  std::deque<server::PacedKv> paced_;
  std::unique_ptr<server::etcd::Door> etcd_;
  std::unique_ptr<rpc::Server> grpc_;
  std::unique_ptr<server::wire::Door> wire_;
  std::unique_ptr<server::http::Door> http_;
  std::unique_ptr<server::resp::Door> resp_;
};

}  // namespace flux::sim
