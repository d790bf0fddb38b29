// A running script, as the commands see it that need a connection elsewhere (Particulars::run_in_script).
#pragma once

#include "api/script_engine.h"
#include "commands/program.h"
#include "server/resp/command.h"

namespace flux::server::resp {

class RunningScript : public commands::ProgramCall {
 public:
  virtual api::ScriptStore& store() = 0;
  virtual const acl::User& user() const = 0;
  // The reply to the current call.
  virtual Reply& reply() = 0;
  // Another number for each call.
  virtual uint64_t draw() = 0;
  // These answer the current call.
  virtual void select(std::string_view database) = 0;
  virtual void publish_later(Arguments words, bool is_sharded) = 0;
  virtual void show_counts(Arguments words) = 0;

 protected:
  ~RunningScript() = default;
};

// REQUIRES: the call is that of a handler for scripts.
inline RunningScript& script_of(Call& call) { return static_cast<RunningScript&>(call); }

}  // namespace flux::server::resp
