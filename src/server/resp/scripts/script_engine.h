// Runs the scripts of EVAL and the functions of FCALL at the leader of their group: Lua, with the door's handlers
// behind redis.call.
#pragma once

#include <memory>
#include <string_view>
#include <vector>

#include "api/script_engine.h"
#include "base/fields.h"
#include "server/access/access.h"
#include "server/resp/pubsub/pubsub.h"
#include "server/script_call.h"

namespace flux::server::resp {

// The value of the result of a script.
struct ScriptReply {
  std::string_view resp;
  std::vector<Message> messages;  // the door publishes them, now that the script is committed
  static void fields(auto& self, auto& io) { io(self.resp, self.messages); }
};

// `access` must outlive the engine. Null: everybody may do everything.
std::unique_ptr<api::ScriptEngine> make_script_engine(access::Access* access);

}  // namespace flux::server::resp
