#include "node/storage/version_pin.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/log.h"

namespace flux::node {

Status VersionPin::store(ClusterVersion version) {
  const std::lock_guard lock(mutex_);
  version = std::max(version, range().min);
  if (version > range().max) {
    return {ErrorCode::kUnsupported,
            fmt::format("'{}' supports {}, not {}", identity_.name, to_string(range()), version)};
  }
  Identity raised = identity_;
  raised.pinned = version;
  FLUX_RETURN_IF_ERROR(save_identity(fs_, options_, raised));
  if (pinned_.exchange(version) == version) return {};
  log::info("the data directory is pinned to cluster version {}: older releases cannot open it", version);
  return {};
}

Status VersionPin::check(const net::Hello& theirs) const {
  const VersionRange ours = range();
  if (ours.overlaps(theirs.versions)) return {};
  const bool is_newer = ours.max > theirs.versions.max;
  const std::string& older = is_newer ? theirs.name : identity_.name;
  return {
      ErrorCode::kUnsupported,
      fmt::format("'{}' needs cluster version {}, but the binary of '{}' supports at most version {}; start '{}' with "
                  "the newer release",
                  is_newer ? identity_.name : theirs.name, std::max(ours.min, theirs.versions.min), older,
                  std::min(ours.max, theirs.versions.max), older)};
}

Status VersionPin::admit(const net::Hello& theirs) {
  FLUX_RETURN_IF_ERROR(check(theirs));
  // The two nodes would read the same log of group 0 differently.
  if (theirs.is_migrated && has_data_ && identity_.pinned == kVersion1) {
    return {
        ErrorCode::kPrecondition,
        fmt::format("'{0}' has the data of cluster version 0, but version 1 has created the cluster again on '{1}'. "
                    "Keep a copy of the data directory of '{0}', and replace the nodes of the minority by new ones",
                    theirs.name, identity_.name)};
  }
  FLUX_RETURN_IF_ERROR(raise(theirs.versions.min));
  const std::lock_guard lock(mutex_);
  peers_newest_[theirs.node] = theirs.versions.max;
  return {};
}

ClusterVersion VersionPin::newest_in_common() const {
  const std::lock_guard lock(mutex_);
  ClusterVersion newest = range().max;
  for (const auto& [peer, version] : peers_newest_) newest = std::min(newest, version);
  return newest;
}

}  // namespace flux::node
