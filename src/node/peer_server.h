// Decides which nodes may connect to this one, and carries out their requests (peer_messages.h).
//
// Thread-safe: a connection may belong to any loop of the node. Each request goes to the worker that owns its group.
#pragma once

#include <memory>

#include "net/peer_acceptor.h"
#include "node/control/controller.h"
#include "node/upgrader.h"
#include "node/upkeep/parts.h"
#include "node/worker.h"

namespace flux::node {

class PeerServer final : public net::PeerReceiver {
 public:
  // All references must outlive the server.
  PeerServer(NodeShared& shared, Workers& workers, Controller& controller, Upgrader& upgrader, UpkeepServices& upkeep)
      : shared_(shared), workers_(workers), controller_(controller), upgrader_(upgrader), upkeep_(upkeep) {}

  // net::PeerReceiver
  Result<net::Hello> greet(const net::Hello& theirs) override;
  Status still_welcome(net::PeerConnection& connection) override { return check_member(connection.peer()); }
  Status on_peer_message(const std::shared_ptr<net::PeerConnection>& connection,
                         const net::FrameMessage& message) override;

 private:
  using Connection = std::shared_ptr<net::PeerConnection>;

  Status check_member(const net::Hello& theirs);
  // Stops serving, because the greeting says that a later recovery has removed this node.
  void on_superseded(const net::Hello& theirs);
  Status on_raft(const Connection& connection, std::string_view body);
  Status on_write(const Connection& connection, const net::FrameMessage& message);
  Status on_outcomes(const Connection& connection, const net::FrameMessage& message);
  void report_trace(env::Loop& loop, MonoTime began, const TraceContext& trace, const api::WriteReply& reply) const;
  Status on_routed_read(const Connection& connection, const net::FrameMessage& message);
  Status on_shard_pull(const Connection& connection, const net::FrameMessage& message);
  Status on_shard_release(const Connection& connection, const net::FrameMessage& message);
  Status on_leave(const Connection& connection, const net::FrameMessage& message);
  Status on_load_report(const Connection& connection, const net::FrameMessage& message);
  Status on_transfer(const Connection& connection, const net::FrameMessage& message);
  Status on_snapshot_open(const Connection& connection, const net::FrameMessage& message);
  Status on_snapshot_chunk(const Connection& connection, const net::FrameMessage& message);
  Status on_join(const Connection& connection, const net::FrameMessage& message);
  Status on_enroll(const Connection& connection, const net::FrameMessage& message);
  Status on_versions(const Connection& connection, const net::FrameMessage& message);
  Status on_upkeep(const Connection& connection, const net::FrameMessage& message, UpkeepService& service);
  Status on_disk(const Connection& connection, const net::FrameMessage& message);
  Status on_eviction(const Connection& connection, const net::FrameMessage& message);
  Status on_door_call(const Connection& connection, const net::FrameMessage& message);
  Status on_broadcast(const Connection& connection, std::string_view message);

  NodeShared& shared_;
  Workers& workers_;
  Controller& controller_;
  Upgrader& upgrader_;
  UpkeepServices& upkeep_;
};

}  // namespace flux::node
