#include "main/heap.h"

#ifdef FLUX_JEMALLOC
#include <fmt/core.h>
#include <jemalloc/jemalloc.h>
#include <unistd.h>
#else
#include <sanitizer/allocator_interface.h>
#endif

#include <algorithm>
#include <string>

#include "base/types.h"

namespace flux::main {

#ifdef FLUX_JEMALLOC
namespace {

size_t statistic(const char* name) {
  size_t value = 0, size = sizeof(value);
  return mallctl(name, &value, &size, nullptr, 0) == 0 ? value : 0;
}

}  // namespace

uint64_t measure_heap(uint64_t limit) {
  static const std::string kFreedPages = fmt::format("stats.arenas.{}.pdirty", MALLCTL_ARENAS_ALL);
  static const std::string kPurge = fmt::format("arena.{}.purge", MALLCTL_ARENAS_ALL);
  uint64_t epoch = 1;
  size_t size = sizeof(epoch);
  mallctl("epoch", &epoch, &size, &epoch, size);
  const uint64_t allocated = statistic("stats.allocated");
  if (limit == 0) return allocated;
  // The allocator keeps freed pages for ten seconds, and only for the thread that has used them. It may keep few also
  // far below the limit, because one large request can take all the rest before the next measurement.
  const uint64_t kept_max = std::max<uint64_t>(limit / 64, 8_MiB);
  if (statistic(kFreedPages.c_str()) * static_cast<size_t>(::getpagesize()) > kept_max)
    mallctl(kPurge.c_str(), nullptr, nullptr, nullptr, 0);
  return allocated;
}
#else
uint64_t measure_heap(uint64_t) { return __sanitizer_get_current_allocated_bytes(); }
#endif

}  // namespace flux::main
