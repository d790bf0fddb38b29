// One call of a command on data. Its handler checks the arguments and does exactly one thing with the call: it writes,
// reads or replies. So the same handler serves every door, a transaction and a script.
#pragma once

#include <absl/functional/function_ref.h>

#include "base/cluster_version.h"
#include "commands/command.h"
#include "commands/reply.h"

namespace flux::commands {

// Writes the reply from a service's answer. `extra` is the value that the handler passed to Call::write() or read().
using WriteFormatter = void (*)(Reply& reply, const api::WriteReply& answer, int64_t extra);
using ReadFormatter = void (*)(Reply& reply, const api::ReadReply& answer, int64_t extra);

// The client of a call, as a handler sees it. It also serves the two requests that only a client can wait for.
class Connection {
 public:
  virtual bool has_version_2() = 0;
  // An error if the cluster is known to lack a version.
  virtual Status check_version(ClusterVersion version) = 0;
  // False if a gateway serves the client, and a node would refuse to send it the value of the key.
  virtual bool may_fetch_value(std::string_view /*key*/) { return true; }
  virtual bool is_subscriber() { return false; }
  // These answer the call. REQUIRES: it is no part of a program.
  virtual void wait_for_element(const types::Row& row, Arguments arguments) = 0;
  virtual void read_as_of(std::string_view key, std::string_view at) = 0;

 protected:
  ~Connection() = default;
};

// Arguments of all members need to be valid only during the call.
class Call {
 public:
  virtual const Command& command() const = 0;
  virtual void write(std::span<const api::Command> commands, WriteFormatter format, int64_t extra = 0,
                     bool all_or_nothing = false) = 0;
  // REQUIRES: the request names its keys, unless the command needs a connection.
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
  // Null in a script.
  virtual Connection* connection() = 0;
  // Whether the call is a step of a transaction or a script.
  virtual bool is_in_program() const { return false; }

 protected:
  ~Call() = default;
  virtual bool may_select(std::string_view database) = 0;
  // kNotFound: there is no such keyspace.
  virtual Result<api::KeyspaceRef> find_keyspace(std::string_view name) = 0;
};

}  // namespace flux::commands
