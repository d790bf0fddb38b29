// Runs the scripts of EVAL at the leader of their group: Lua, with the door's handlers behind redis.call.
#pragma once

#include <memory>
#include <string_view>
#include <vector>

#include "api/script_engine.h"
#include "base/fields.h"
#include "server/access/access.h"
#include "server/resp/pubsub.h"

namespace flux::server::resp {

// One call of a script.
struct ScriptCall {
  std::string_view keyspace;  // its name
  std::vector<std::string_view> keys;
  std::vector<std::string_view> arguments;
  bool is_resp3 = false;
  bool is_read_only = false;
  bool may_publish = false;  // false only from the gateways of cluster version 1
  static void fields(auto& self, auto& io) {
    io(self.keyspace, self.keys, self.arguments, flags(self.is_resp3, self.is_read_only, self.may_publish));
  }
};

// The bytes of an api::Script. From cluster version 2 on, a vector of Audience may follow: what PUBLISH counts.
struct ScriptRequest {
  std::string_view sha;
  std::string_view text;
  ScriptCall call = {};
  static void fields(auto& self, auto& io) { io(self.sha, self.text, self.call); }
};

// The value of its result.
struct ScriptReply {
  std::string_view resp;
  std::vector<Message> messages;  // the door publishes them, now that the script is committed
  static void fields(auto& self, auto& io) { io(self.resp, self.messages); }
};

// `access` must outlive the engine. Null: everybody may do everything.
std::unique_ptr<api::ScriptEngine> make_script_engine(access::Access* access);

}  // namespace flux::server::resp
