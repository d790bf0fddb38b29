#include "base/cluster_version.h"

#include <fmt/core.h>

namespace flux {

std::string to_string(const VersionRange& range) {
  return range.min == range.max ? fmt::format("cluster version {}", range.min)
                                : fmt::format("cluster versions {} to {}", range.min, range.max);
}

Status check_version_reached(ClusterVersion needed, ClusterVersion present) {
  if (needed <= present) return {};
  return {ErrorCode::kPrecondition, fmt::format("needs cluster version {}; see fluxctl upgrade status", needed)};
}

Status check_version_known(ClusterVersion stored) {
  if (stored <= kNewestVersion) return {};
  return {ErrorCode::kUnsupported,
          fmt::format("the data has cluster version {}; start the release that wrote it, or a later one", stored)};
}

Status with_known_versions(Status error) {
  if (error.code() != ErrorCode::kCorruption && error.code() != ErrorCode::kUnsupported) return error;
  return {error.code(),
          fmt::format("{} (this binary reads data of {})", error.message(), to_string(VersionRange{.min = kVersion0}))};
}

}  // namespace flux
