#include "base/check.h"

#include <execinfo.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>

namespace flux {

void check_failed(const char* file, int line, const char* expression, const std::string& detail) {
  std::fprintf(stderr, "FLUX_CHECK failed at %s:%d: %s%s%s\n", file, line, expression, detail.empty() ? "" : ": ",
               detail.c_str());
  void* frames[64];
  const int count = backtrace(frames, 64);
  backtrace_symbols_fd(frames, count, STDERR_FILENO);
  std::fflush(stderr);
  std::abort();
}

}  // namespace flux

// If a program has only thread-local variables that begin as zero, mold 1.10 may let its read-only segment start on a
// page that is not mapped, and the program cannot be loaded. This variable has another value.
namespace {
[[gnu::used, gnu::retain]] thread_local char nonzero_thread_local = 1;
}  // namespace
