#include "base/hlc.h"

#include <fmt/core.h>

#include "base/progress.h"

namespace flux {

std::string to_string(Version version) {
  const uint64_t counter = version.value() & ((uint64_t{1} << kHlcCounterBits) - 1);
  std::string time = date_time_text(wall_of(version));
  time.pop_back();  // the Z
  return fmt::format("{}+{}", time, counter);
}

}  // namespace flux
