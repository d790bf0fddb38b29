// Commands of Redis as steps of a program: one request whose commands see each other and take effect together.
#pragma once

#include <span>
#include <string>

#include "commands/call.h"

namespace flux::commands {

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
  // REQUIRES: the command takes the arguments. If it needs a connection, this is a script, and it runs in scripts.
  void plan(const Command& planned, Arguments arguments) {
    command_ = &planned;
    (planned.run_in_script != nullptr ? planned.run_in_script : planned.run)(*this, arguments);
  }

  const Command& command() const final { return *command_; }
  void write(std::span<const api::Command> commands, WriteFormatter format, int64_t extra, bool all_or_nothing) final;
  void read(api::ReadRequest request, ReadFormatter format, int64_t extra) final;
  Connection* connection() override { return nullptr; }
  bool is_in_program() const final { return true; }

 protected:
  ~ProgramCall() = default;
  // The commands are valid only during the call.
  virtual void add_step(std::span<const api::Command> commands, const StepFormat& format) = 0;

 private:
  const Command* command_ = nullptr;
};

}  // namespace flux::commands
