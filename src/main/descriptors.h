// How many files and connections the process may have open.
#pragma once

#include <cstddef>

namespace flux::main {

// Raises the limit of open descriptors as far as the system allows. Returns the limit.
size_t raise_descriptor_limit();

}  // namespace flux::main
