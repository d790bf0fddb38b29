#include "cdc/sink_set.h"

#include <utility>

namespace flux::cdc {

Result<std::unique_ptr<SinkSet>> SinkSet::make(env::Fs& fs, const std::vector<std::string>& targets,
                                               const std::string& stream, Leftovers& leftovers) {
  std::unique_ptr<SinkSet> set(new SinkSet(leftovers));
  for (const std::string& target : targets) {
    FLUX_TRY(std::unique_ptr<Sink> sink, make_sink(fs, {.target = target, .stream = stream, .epoch = {}}));
    set->members_.push_back({.sink = std::move(sink)});
  }
  return set;
}

Status SinkSet::open(Member& member) {
  if (!member.is_open) FLUX_RETURN_IF_ERROR(member.sink->open().status());
  member.is_open = true;
  return {};
}

Status SinkSet::open() {
  for (Member& member : members_) FLUX_RETURN_IF_ERROR(open(member));
  return {};
}

Status SinkSet::write(Member& member, std::span<const std::string_view> lines) {
  FLUX_RETURN_IF_ERROR(open(member));
  FLUX_RETURN_IF_ERROR(leftovers_.write(*member.sink, lines));
  return member.sink->flush();
}

Status SinkSet::write(std::span<const std::string_view> lines) {
  Status problem;
  for (Member& member : members_) {
    if (member.has_lines) continue;
    const Status status = write(member, lines);
    member.has_lines = member.is_open = status.ok();
    if (problem.ok()) problem = status;
  }
  FLUX_RETURN_IF_ERROR(problem);
  for (Member& member : members_) member.has_lines = false;
  return {};
}

void SinkSet::interrupt() {
  for (const Member& member : members_) member.sink->interrupt();
}

}  // namespace flux::cdc
