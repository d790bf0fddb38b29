#include "main/descriptors.h"

#include <sys/resource.h>

#include <algorithm>

#include "base/log.h"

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

size_t clients_that_fit(size_t wanted, size_t doors) {
  // Descriptors that files, other nodes and HTTP may need. Clients may have the rest.
  constexpr size_t kReservedDescriptors = 2048;
  const size_t descriptors = raise_descriptor_limit();
  const size_t fit = (descriptors - std::min(descriptors / 2, kReservedDescriptors)) / doors;
  if (fit < wanted) {
    log::warn("the system allows {} open files, enough for {} clients instead of {}; see 'ulimit -n' or LimitNOFILE",
              descriptors, fit, wanted);
  }
  return fit;
}

}  // namespace flux::main
