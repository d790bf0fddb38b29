// The settings of a client's connection, and the positions that the client has seen through it.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "server/resp/pipeline/positions.h"
#include "server/resp/session_context.h"

namespace flux::server::resp {

// The nodes of a Redis Cluster that may serve a command.
enum class Served : uint8_t { kByLeader, kAnywhere };

struct ClientSettings {
  int protocol = 2;
  api::KeyspaceRef keyspace;
  // The database whose SELECT failed; empty: `keyspace` is selected. Commands on data are refused meanwhile: the client
  // may have sent them already, and they must not reach the keyspace before.
  std::string unselected;
  Served reads_served = Served::kByLeader;  // in cluster mode
  bool forwards = false;                    // in cluster mode: all keys are served through this node, as in other modes
  ReadLevel read_level;                     // without positions: those of kSession are ClientHistory::seen
  ReplicationMode durability = ReplicationMode::kAsync;
  api::CrossGroup cross_group = api::CrossGroup::kDefault;
  uint64_t muted_requests = 0;    // their replies are dropped, beginning with the current one
  bool covers_only_node = false;  // CLIENT SCOPE NODE

  api::WriteRequest applied_to(api::WriteRequest request, const ClientInfo& client) const {
    request.lane = client.lane();
    request.durability = durability;
    request.cross_group = cross_group;
    return request;
  }
  // kDefault: as the node is set.
  void set_cross_group(api::CrossGroup level, const SessionContext& context) {
    const bool is_ordered = level == api::CrossGroup::kDefault && context.kv.cross_group() == api::CrossGroup::kOrdered;
    cross_group = is_ordered ? api::CrossGroup::kOrdered : level;
  }
};

struct ClientHistory {
  Positions seen;           // of the answers to reads and writes since the session began
  uint64_t seen_since = 0;  // reads in earlier slots belong to a session whose positions are gone
  Positions written;        // of the answers to writes alone
  struct LastRead {
    api::Consistency served = api::Consistency::kDefault;  // kDefault: there was none
    std::optional<Millis> age = {};
  } last_read;
  bool has_written_catalog = false;
  struct Messages {
    Version newest_commit;            // counts only while there are programs under way
    uint32_t programs_under_way = 0;  // whose messages are sent, but not delivered; and messages that follow those
    std::shared_ptr<bool> has_stray;  // of a gateway, from the first message on; see RelayRequest
  } messages;

  void note_written(const api::WriteReply& answer) {
    seen.note(answer.positions());
    written.note(answer.positions());
  }
};

}  // namespace flux::server::resp
