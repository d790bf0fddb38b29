#include "actors/archive.h"

namespace flux::sim {

Result<backup::Restored> Archive::restore(backup::Connection& connection, backup::RestoreOptions options,
                                          backup::RestorePlan* plan) const {
  const backup::Target target(connection);
  options.workspace = workspace;
  FLUX_TRY(const backup::RestorePlan made, backup::plan_restore(*repository, target, options, connection.wall_now()));
  if (plan != nullptr) *plan = made;
  return backup::restore(*repository, target, made);
}

bool is_excused(const Status& status) {
  using enum ErrorCode;
  constexpr ErrorCode kRefusals[] = {kNotFound, kPrecondition, kNoSpace, kOutOfMemory};
  return backup::may_pass(status.code()) || std::ranges::count(kRefusals, status.code()) > 0;
}

}  // namespace flux::sim
