// Commands of Redis as steps of a program: one request whose commands see each other and take effect together.
#pragma once

#include <span>
#include <string>

#include "server/resp/call.h"

namespace flux::server::resp {

// The way from the results of one step to its reply.
struct StepFormat {
  WriteFormatter of_write = nullptr;
  ReadFormatter of_read = nullptr;
  int64_t extra = 0;
  size_t conditions = 0;  // the first results, of which the handler does not know

  // Moves from `results`.
  void write(std::span<api::CommandResult> results, Reply& reply) const;
};

// A call in a transaction or a script. Its reads become commands, too.
class ProgramCall : public Call {
 public:
  // REQUIRES: the command has a handler for calls, and the arguments fit its arity.
  void plan(const Command& planned, Arguments arguments) {
    command_ = &planned;
    planned.handler.of_call(*this, arguments);
  }

  const Command& command() const final { return *command_; }
  void write(std::span<const api::Command> commands, WriteFormatter format, int64_t extra, bool all_or_nothing) final;
  void read(api::ReadRequest request, ReadFormatter format, int64_t extra) final;
  Session* session() final { return nullptr; }

 protected:
  ~ProgramCall() = default;
  // The commands are valid only during the call.
  virtual void add_step(std::span<const api::Command> commands, const StepFormat& format) = 0;

 private:
  const Command* command_ = nullptr;
};

}  // namespace flux::server::resp
