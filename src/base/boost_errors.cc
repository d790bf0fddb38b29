// Where exceptions are off (cmake/build_time.cmake), Boost calls this instead of throwing. Only a bug comes here.
#include <boost/assert/source_location.hpp>
#include <exception>

#include "base/check.h"

namespace boost {

[[noreturn]] void throw_exception(const std::exception& error, const source_location& where) {
  flux::check_failed(where.file_name(), static_cast<int>(where.line()), "Boost has no error", error.what());
}

}  // namespace boost
