#include "main/descriptors.h"

#include <sys/resource.h>

#include <algorithm>

namespace flux::main {

size_t raise_descriptor_limit() {
  constexpr rlim_t kLinuxMax = 1 << 20;  // no more without changes to the system
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return 1024;
  rlimit raised = limit;
  raised.rlim_cur = std::min(limit.rlim_max, kLinuxMax);
  if (raised.rlim_cur > limit.rlim_cur && setrlimit(RLIMIT_NOFILE, &raised) == 0) limit = raised;
  return limit.rlim_cur;
}

}  // namespace flux::main
