// Decides whether a client may send a request, and logs it in.
#pragma once

#include <functional>

#include "server/access/principal.h"
#include "server/resp/command.h"

namespace flux::server::resp {

// Answers with an error if the current request may not run. Returns whether it may. `command`: null if it is unknown.
// `bytes`: of the request.
bool admit(Session& session, const Command* command, Arguments arguments, size_t bytes);

// Counts the current request for the rate of its keyspace, unless the result is kAfterReplies.
enum class Pace : uint8_t {
  kNow,
  kPaused,    // until its time has come
  kAskAgain,  // when an earlier request is answered, or a pause has ended
};
Pace pace_request(Session& session, Arguments arguments);

// Lets the reply to the current request end a line of the audit stream.
void audit_request(Session& session, Arguments arguments);

// The client, for the records of what was refused or changed.
access::Client client_of(Session& session);

// Logs in and answers the current request: with an error, or as `welcome` writes it. Later requests wait. `way`: the
// command, for the log.
void log_in(Session& session, access::Credentials credentials, std::string_view way,
            std::function<void(Reply&)> welcome);

}  // namespace flux::server::resp
