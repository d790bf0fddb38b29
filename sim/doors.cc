#include "doors.h"

#include "client/feed_hub.h"
#include "server/etcd/door.h"
#include "server/grpc/door.h"
#include "server/http/door.h"
#include "server/wire/door.h"

namespace flux::sim {

env::Address address_of(size_t host, Port port) {
  return {.host = fmt::format("10.0.0.{}", host + 1), .port = static_cast<uint16_t>(port)};
}

Doors::Doors(size_t host, node::Node& node, const std::vector<SimLoop*>& loops, env::Executor& hashing, bool has_all,
             ByteBudget* waiting_bytes)
    : access_(node.users(), hashing) {
  using server::resp::Door;
  for (size_t i = 0; i < loops.size(); ++i) {
    feeds_.push_back(std::make_unique<client::FeedHub>(
        *loops[i], node.kv(i), std::bind_front(&api::AdminService::groups_of, &node.admin(i)), waiting_budget(8_MiB)));
    services_.push_back({.loop = loops[i],
                         .kv = &node.kv(i),
                         .admin = &node.admin(i),
                         .access = &access_,
                         .feeds = feeds_[i].get(),
                         .catalog = &node.catalog(i),
                         .traffic = &node.traffic()});
  }
  std::vector<server::LoopServices> paced = services_;
  for (server::LoopServices& each : paced) each.kv = &paced_.emplace_back(*each.loop, *each.kv, node.traffic());
  env::Network& network = loops[0]->world().network();
  resp_ = Door::open(network, services_,
                     {.listen = address_of(host, Port::kResp),
                      .waiting_bytes = waiting_bytes,
                      .broadcast = std::bind_front(&node::Node::broadcast, &node),
                      .process = {.check_memory = [&node] { return node.check_memory(); }, .room = node.memory_room()},
                      .sentinel = {.node = node.identity().name},
                      .nodes = {.self = node.identity().node,
                                .others = std::bind_front(&node::Node::other_nodes, &node),
                                .call = std::bind_front(&node::Node::call_door, &node),
                                .multicast = std::bind_front(&node::Node::multicast, &node),
                                .call_behind_messages = std::bind_front(&node::Node::call_door_behind_messages, &node),
                                .is_shut_out = [&node] { return node.admin(0).is_shut_out(); }}})
              .value();
  const node::Identity& self = node.identity();
  wire_ =
      server::wire::Door::open(network, paced, node.cluster_map(),
                               {.listen = address_of(host, Port::kWire),
                                .self = {.cluster = self.cluster, .node = self.node, .name = self.name},
                                .scripts = {.load = std::bind_front(&Door::load_script, resp_.get()),
                                            .flush = std::bind_front(&Door::flush_scripts, resp_.get()),
                                            .change_libraries = std::bind_front(&Door::change_libraries, resp_.get())},
                                .make_relay_host = std::bind_front(&Door::make_relay_host, resp_.get())})
          .value();
  if (!has_all) return;
  grpc_ = server::grpc::open(network, paced, {.listen = address_of(host, Port::kGrpc)}).value();
  http_ = server::http::Door::open(network, paced, {.listen = address_of(host, Port::kHttp)}).value();
}

Doors::~Doors() = default;

void Doors::open_etcd(size_t host, NodeId node, env::Executor& hashing, Rng rng) {
  env::Network& network = static_cast<SimLoop*>(services().loop)->world().network();
  etcd_ = server::etcd::Door::open(
      services_, {.keyspace = kEtcdKeyspace,
                  .tuning = {.progress_interval = Millis(500), .token_lifetime = Millis(3'000), .bcrypt_cost = 4},
                  .node = node,
                  .hashing = &hashing,
                  .entropy = [rng]() mutable { return rng.next(); }});
  FLUX_CHECK(etcd_->serve(network, address_of(host, Port::kEtcd), false).ok());
}

}  // namespace flux::sim
