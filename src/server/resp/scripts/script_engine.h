// Runs the scripts of EVAL and the functions of FCALL at the leader of their group: Lua, with the door's handlers
// behind redis.call.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "api/script_engine.h"
#include "base/fields.h"
#include "lua/compiled_texts.h"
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

// Follows the ScriptReply if ScriptCall::reports_reads is set.
struct UndeclaredReads {
  static constexpr size_t kKeysMax = 4'096;
  std::map<std::string, std::vector<std::string>> keys;  // by the name of their keyspace
  bool has_more = false;
  static void fields(auto& self, auto& io) { io(self.keys, self.has_more); }
};

// Runs the command that its arguments spell. The engine does that without Lua, which hashes only a sample of a long
// string, and so takes quadratic time for many long keys that are alike.
inline constexpr std::string_view kCallingScript = "return redis.pcall(unpack(ARGV)) -- for MULTI";

// Returns the subscriptions that the node knows. Any thread.
using FindPubSub = std::function<PubSub&()>;

// `access` must outlive the engine. Null: everybody may do everything.
std::unique_ptr<api::ScriptEngine> make_script_engine(access::Access* access, FindPubSub pubsub = nullptr,
                                                      std::shared_ptr<lua::CompiledTexts> shared = nullptr);

}  // namespace flux::server::resp
