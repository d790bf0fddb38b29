#include "kv/script_run.h"

#include <fmt/core.h>

#include "api/limits.h"

namespace flux::kv {

Status nothing_written(ErrorCode code, std::string_view why) {
  return {code, fmt::format("{}; nothing was written", why)};
}

void ScriptRun::abort_beyond_limits(std::span<const api::Command> commands) {
  for (const api::Command& command : commands) {
    if (const Status status = api::check_limits(command); !status.ok()) abort(status.message());
  }
}

api::WriteReply ScriptRun::run_unless_failed(std::span<const api::Command> commands, GroupState& state,
                                             Executor& executor, Version version) {
  state.entry.returned_bytes = 0;  // the interpreter limits what a script keeps
  api::WriteReply reply;
  if (failure_.ok()) failure_ = executor.run_commands(commands, {}, version, reply);
  reply.status = failure_;
  return reply;
}

Status ScriptRun::visit_live_keys(Draft::Walk walk, WallMillis now,
                                  absl::FunctionRef<bool(std::string_view key)> visit) {
  std::string key;
  Record record;
  while (!must_stop()) {
    const Result<bool> more = walk.next(key, record);
    if (!more.ok()) failure_ = more.status();
    if (!more.ok() || !*more) break;
    if (!record.expired_at(now) && !visit(api::decoded_key(key))) break;
  }
  return failure_;
}

void ScriptRun::abort(std::string_view why) {
  if (failure_.ok()) failure_ = nothing_written(ErrorCode::kPrecondition, why);
}

bool ScriptRun::must_stop() {
  if (failure_.ok() && environment_->must_stop()) failure_ = {ErrorCode::kCancelled, "the script had to stop"};
  return !failure_.ok();
}

}  // namespace flux::kv
