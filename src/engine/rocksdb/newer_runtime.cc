// The functions of glibc 2.38 and libstdc++ 14 that Debian 13's build of RocksDB calls, for systems that lack them
// (cmake/rocksdb.cmake). The parsers of C23 differ from the older ones only in that they accept the prefix "0b".
#include <cxxabi.h>

#include <cstdarg>
#include <cstdio>
#include <cstdlib>
#include <exception>

// NOLINTBEGIN: the ABI fixes these names and types.
extern "C" {

#if !__GLIBC_PREREQ(2, 38)
long __isoc23_strtol(const char* text, char** end, int base) { return std::strtol(text, end, base); }
long long __isoc23_strtoll(const char* text, char** end, int base) { return std::strtoll(text, end, base); }
unsigned long __isoc23_strtoul(const char* text, char** end, int base) { return std::strtoul(text, end, base); }
unsigned long long __isoc23_strtoull(const char* text, char** end, int base) { return std::strtoull(text, end, base); }

__attribute__((format(scanf, 2, 3))) int __isoc23_sscanf(const char* text, const char* format, ...) {
  va_list arguments;
  va_start(arguments, format);
  const int count = std::vsscanf(text, format, arguments);
  va_end(arguments);
  return count;
}
#endif

// Runs when an exception leaves a noexcept function.
[[noreturn]] __attribute__((weak)) void __cxa_call_terminate(void* exception) noexcept {
  if (exception != nullptr) abi::__cxa_begin_catch(exception);
  std::terminate();
}
}
// NOLINTEND
