// Boost calls this function in place of a throw where exceptions are off (cmake/build_time.cmake).
#include <boost/assert/source_location.hpp>
#include <exception>

#include "base/check.h"

namespace boost {

[[noreturn]] void throw_exception(const std::exception& error, const source_location& where) {
  flux::check_failed(where.file_name(), static_cast<int>(where.line()), "Boost has no error", error.what());
}

}  // namespace boost
