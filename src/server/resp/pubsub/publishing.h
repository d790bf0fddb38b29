// The messages of one connection, at a node or a gateway. They leave in the order of their slots, and a reply follows
// when no later message can pass its own (docs/design/0039-one-server.md). Later requests do not wait for that.
#pragma once

#include <absl/functional/any_invocable.h>

#include <vector>

#include "server/resp/command.h"
#include "server/resp/pending_reply.h"
#include "server/resp/pubsub/pubsub.h"

namespace flux::server::resp {

// The first word of the relayed requests that open and end a program (docs/protocols/wire.md).
inline constexpr std::string_view kRelayedProgram = "flux.program";

// The reply of PUBLISH, for each message.
using ReceiverCounts = std::vector<Result<int64_t>>;
void write_count(Reply& reply, const Result<int64_t>& count);

// The message of a PUBLISH or SPUBLISH. An error: its channel is too long.
Result<Message> message_of(const Command& command, Arguments arguments);
// Sends the message of a PUBLISH, and answers it. REQUIRES: its slot has its turn.
void publish_message(PendingReply pending, Message message);

// A script or a transaction that may publish (see CommitOrder).
class OpenProgram {
 public:
  // Call it just before the program is sent. At a gateway it returns false; then the program must wait for `announced`,
  // which runs in a later turn.
  bool open(Session& session, env::Task announced);
  // Ends the program with its messages, which may be none. `done` may run inside the call. REQUIRES: the slot has its
  // turn.
  void publish(Session& session, uint64_t slot, Version commit, std::vector<Message> messages,
               absl::AnyInvocable<void(ReceiverCounts)> done) const;

 private:
  uint64_t number_ = 0;  // 0: it was not opened
};

// Sends the message of a script whose text did not show that it publishes. Nobody waits for it.
void publish_unannounced(Session& session, Message message);

}  // namespace flux::server::resp
