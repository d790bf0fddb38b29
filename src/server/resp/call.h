// One call of a command on data. Its handler checks the arguments and does exactly one thing with the call: it writes,
// reads or replies. So the same handler serves a plain request, a transaction and a script.
#pragma once

#include <absl/functional/function_ref.h>

#include "server/resp/command.h"

namespace flux::server::resp {

// Arguments of all members need to be valid only during the call.
class Call {
 public:
  virtual const Command& command() const = 0;
  virtual void write(std::span<const api::Command> commands, WriteFormatter format, int64_t extra = 0,
                     bool all_or_nothing = false) = 0;
  // REQUIRES: the request names its keys, unless session() is set.
  virtual void read(api::ReadRequest request, ReadFormatter format, int64_t extra = 0) = 0;
  // Replies without the store.
  virtual void answer(absl::FunctionRef<void(Reply&)> write) = 0;
  void reply_error(std::string_view text) {
    answer([&](Reply& reply) { reply.error(text); });
  }
  // Replies with an error that Redis would not raise. A transaction or a script fails with it as a whole.
  virtual void refuse(std::string_view why) { reply_error("ERR " + std::string(why)); }

  virtual api::KeyspaceRef keyspace() const = 0;
  virtual std::string_view keyspace_name() const = 0;
  // Returns another keyspace, for api::UseKeyspace. If the user may not use it, or there is none, replies instead.
  std::optional<api::KeyspaceRef> other_keyspace(std::string_view database);
  virtual WallMillis wall_now() const = 0;
  // The connection of a plain request; null in a transaction or a script.
  virtual Session* session() = 0;
  // The same, but also in a transaction. Only to ask about the client.
  virtual Session* connection() { return session(); }

 protected:
  ~Call() = default;
  virtual bool may_select(std::string_view database) = 0;
  // kNotFound: there is no such keyspace.
  virtual Result<api::KeyspaceRef> find_keyspace(std::string_view name) = 0;
};

}  // namespace flux::server::resp
