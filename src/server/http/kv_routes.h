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

}  // namespace flux::server::http
