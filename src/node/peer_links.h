// A worker's connections to the other nodes.
//
// There are three to each node, so that heartbeats, votes and answers never wait behind megabytes: one for messages,
// one for log entries and requests, and one for snapshots and shards. The last one is made when it is first needed.
//
// Owned by the worker's loop; not thread-safe.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string_view>

#include "net/peer_link.h"
#include "node/node_registry.h"
#include "node/options.h"
#include "node/peer_messages.h"
#include "node/storage/identity.h"
#include "node/storage/version_pin.h"
#include "raft/message.h"

namespace flux::node {

class PeerLinks {
 public:
  struct Events {
    // A connection for messages or entries is up.
    std::function<void(NodeId peer)> up;
    // Such a connection has ended. `gone`: the peer's process has ended, or its port is closed.
    std::function<void(NodeId peer, bool gone)> down;
  };

  // All references must outlive the object.
  PeerLinks(env::Loop& loop, env::Network& network, const Identity& identity, const NodeOptions& options,
            KnownPeers& known_peers, VersionPin& pin, NodeRegistry& registry, Rng& rng, Events events);
  // The callbacks of calls that are under way are dropped, not called.
  ~PeerLinks();
  PeerLinks(const PeerLinks&) = delete;
  PeerLinks& operator=(const PeerLinks&) = delete;

  // Sends a consensus message. It is dropped if there is no connection.
  void send(GroupId group, const raft::Message& message);
  // Sends a request to another node. `done` gets kUnavailable if the node has not received it, and kUnsupported if its
  // release does not know the type.
  void call(NodeId peer, PeerMessage type, std::string_view body, net::CallDone done);
  // Sends a message to all other nodes that are connected and do not have too much to take already.
  void broadcast(std::string_view message);
  // Of the nodes that this worker has reached.
  std::map<NodeId, Micros> round_trips() const;
  // Passes the messages of this turn to the network.
  void flush();
  // Updates the connections after changes of the registry: new nodes, new addresses, removed nodes. After a
  // change of the fence, all connections begin anew.
  void refresh();

 private:
  struct Links {
    std::unique_ptr<net::PeerLink> messages;
    std::unique_ptr<net::PeerLink> entries;
    std::unique_ptr<net::PeerLink> bulk;  // null until it is needed

    template <typename Visit>
    void for_each(Visit visit) {
      for (net::PeerLink* link : {messages.get(), entries.get(), bulk.get()}) {
        if (link != nullptr) visit(*link);
      }
    }
  };
  // Null if the node is not known.
  Links* links_to(NodeId peer);
  std::unique_ptr<net::PeerLink> make_link(NodeId peer, const env::Address& address, net::Channel channel);

  env::Loop& loop_;
  env::Network& network_;
  const Identity& identity_;
  const NodeOptions& options_;
  KnownPeers& known_peers_;
  VersionPin& pin_;
  NodeRegistry& registry_;
  Rng& rng_;
  const Events events_;
  std::map<NodeId, Links> links_;
  uint64_t registry_generation_ = 0;
  api::TimelineId fence_ = known_peers_.fence();  // in the greetings of links_
  std::string scratch_;
};

}  // namespace flux::node
