#include "commands/program.h"

#include <iterator>
#include <vector>

#include "api/read_codec.h"

namespace flux::commands {

void StepFormat::write(std::span<api::CommandResult> results, Reply& reply) const {
  results = results.subspan(conditions);
  if (of_read != nullptr) {
    api::OwnedReadReply answer;
    answer.assign(results);
    return answer.view().status.ok() ? of_read(reply, answer.view(), extra) : reply.error(answer.view().status);
  }
  api::WriteReply answer;
  for (api::CommandResult& result : results) {
    if (result.code == ErrorCode::kOverloaded) return reply.error(Status(result.code, result.value));
    answer.results.push_back(std::move(result));
  }
  of_write(reply, answer, extra);
}

void ProgramCall::write(std::span<const api::Command> commands, WriteFormatter format, int64_t extra,
                        bool all_or_nothing) {
  if (!all_or_nothing) return add_step(commands, {.of_write = format, .extra = extra});
  std::vector<api::Command> guarded;
  for (const api::Command& each : commands) {
    const auto& put = std::get<api::Put>(each);
    const auto rest = static_cast<uint32_t>(2 * commands.size() - guarded.size() - 1);
    guarded.push_back(api::Compare{.key = put.key, .condition = put.condition, .skips = rest});
  }
  guarded.insert(guarded.end(), commands.begin(), commands.end());
  add_step(guarded, {.of_write = format, .extra = extra, .conditions = commands.size()});
}

void ProgramCall::read(api::ReadRequest request, ReadFormatter format, int64_t extra) {
  std::vector<api::Command> looks;
  const bool names_keys = api::append_looks(request, looks);
  FLUX_CHECK(names_keys);
  add_step(looks, {.of_read = format, .extra = extra});
}

}  // namespace flux::commands
