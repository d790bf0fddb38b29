// A worker's connections to the other nodes.
//
// There are three to each node, so that heartbeats, votes and answers never wait behind megabytes: one for messages,
// one for log entries and requests, and one for snapshots and shards. The last one is made when it is first needed.
// In a large cluster all of them are, and they close when they are not used (docs/design/0013-large-machines.md).
//
// Owned by the worker's loop; not thread-safe.
#pragma once

#include <absl/functional/function_ref.h>

#include <array>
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
#include "node/unsent_share.h"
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
  // release does not know the type. Without `channel`, the type decides.
  void call(NodeId peer, PeerMessage type, std::string_view body, net::CallDone done,
            std::optional<net::Channel> channel = {}) {
    call_with_pieces(peer, type, {.middle = body}, std::move(done), channel);
  }
  void call_with_pieces(NodeId peer, PeerMessage type, const net::Body& body, net::CallDone done,
                        std::optional<net::Channel> channel = {});
  // Sends a message to those of the nodes that can be reached and do not have too many to take already.
  void multicast(std::span<const NodeId> nodes, std::string_view message);
  // Whether there are links to all nodes, needed or not.
  bool is_mesh() const { return is_mesh_; }
  // Of the nodes that this worker has reached.
  std::map<NodeId, Micros> round_trips() const;
  // Passes the messages of this turn to the network.
  void flush();
  // Updates the connections after changes of the registry: new nodes, new addresses, removed nodes. After a
  // change of the fence, all connections begin anew. Call it at short intervals.
  void refresh();

 private:
  // A message, or with `done` a call, that waits for its link to open.
  struct Early {
    PeerMessage type;
    std::string body;
    net::CallDone done;
  };
  struct Link {
    std::unique_ptr<net::PeerLink> link;  // null until it is needed
    MonoTime used;
    std::optional<MonoTime> opening_since;  // set during the first attempt of a link that opens on demand
    std::vector<Early> early;
    size_t early_bytes = 0;
    uint64_t counted_bytes = 0;              // of its output, in the registry's traffic
    std::unique_ptr<UnsentShare> published;  // null until the link has carried a published message
  };
  struct Links {
    env::Address address;
    Link messages = {};
    Link entries = {};
    Link bulk = {};
    bool is_partner = false;  // see NodeRegistry::add_partner()

    Link& of(net::Channel channel) {
      return channel == net::Channel::kMessages ? messages : channel == net::Channel::kEntries ? entries : bulk;
    }
    std::array<Link*, 3> all() { return {&messages, &entries, &bulk}; }
  };
  // Null if the node is not known.
  Links* links_to(NodeId peer);
  // Returns a link for use now, and opens it if need be.
  Link& use(NodeId peer, Links& links, net::Channel channel);
  std::unique_ptr<net::PeerLink> make_link(NodeId peer, const env::Address& address, net::Channel channel);
  // REQUIRES: only the body of a call has a head or a tail.
  void transmit(NodeId peer, Link& link, PeerMessage type, const net::Body& body, net::CallDone done = nullptr);
  // Sends the early messages. If the link is not up, that drops them, and fails the calls.
  void end_opening(NodeId peer, Link& link);
  void follow_registry();
  void close_unused();
  // Ends all links to the nodes for which `is_ended` is true. Returns whether there were any.
  bool end_links(absl::FunctionRef<bool(NodeId, const Links&)> is_ended);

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
  std::map<NodeId, Micros> last_round_trips_;  // of long links that were closed
  bool is_mesh_ = true;
  bool has_unflushed_ = false;
  uint64_t registry_generation_ = 0;
  api::TimelineId fence_ = known_peers_.fence();  // in the greetings of links_
  std::string scratch_;
};

}  // namespace flux::node
