#include "main/build_info.h"

#include <flux_commit.h>
#include <fmt/core.h>

#include "base/cluster_version.h"

namespace flux::main {

std::string version_line(std::string_view program) {
  return fmt::format("{} {} (commit {}, {})", program, FLUX_VERSION, FLUX_COMMIT, to_string(VersionRange()));
}

}  // namespace flux::main
