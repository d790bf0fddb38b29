// Keys over HTTP: /kv/{key} for one, /kv for all with a prefix. docs/protocols/http.md has the contract.
#pragma once

#include "server/http/message.h"
#include "server/loop_services.h"

namespace flux::server::http {

// The message with which get_key() answers 404 for a key, and not for its keyspace.
inline constexpr const char* kNoSuchKey = "there is no such key";

// REQUIRES: request.key is set.
void get_key(const Request& request, const LoopServices& services, Respond respond);
void put_key(const Request& request, const LoopServices& services, Respond respond);
void delete_key(const Request& request, const LoopServices& services, Respond respond);

// POST /session and DELETE /session/{session}: the sessions of Flux-Session.
void open_session(const Request& request, const LoopServices& services, Respond respond);
void close_session(const Request& request, const LoopServices& services, Respond respond);

void list_keys(const Request& request, const LoopServices& services, Respond respond);

// --- For other routes about a key ------------------------------------------------------------------------------------

// By the parameter `keyspace`.
Result<api::KeyspaceRef> keyspace_of(const Request& request, const api::AdminService& admin);
// By the headers Flux-Consistency and Cache-Control.
Result<ReadLevel> level_of(const Request& request, const LoopServices& services);
// Sets the session, the durability and the trace of a write, and passes it through the gate.
Status prepare_write(const Request& request, const LoopServices& services, api::WriteRequest& write);
// For the header Flux-Position.
bool gets_long_position(const Request& request, const LoopServices& services);
template <typename Reply>
std::string position_text(const Reply& reply, bool is_long) {
  return is_long ? to_long_text(reply.positions()) : to_text(reply.position);
}
// The glob in the parameter `match`.
Result<std::optional<std::string>> pattern_of(const Request& request);
// The ETag of a key is its version in quotes.
std::string tag_of(Version version);
// Adds Flux-TTL if the item has a deadline.
void add_ttl(const api::Item& item, WallMillis clock, Response& response);
// The Compare that If-Match or If-None-Match makes of a key, and the answer if that does not hold.
Result<api::Compare> guard_of(const Request& request, std::string_view key);
Response condition_failed();
// Carries out a command on the request's key if the key is as If-Match or If-None-Match wants it, and answers with 204.
void change_key(const Request& request, const LoopServices& services, const api::Command& command, bool must_exist,
                Respond respond);

}  // namespace flux::server::http
