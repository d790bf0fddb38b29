// How many files and connections the process may have open.
#pragma once

#include <cstddef>

namespace flux::main {

// Raises the limit of open descriptors as far as the system allows. Returns the limit.
size_t raise_descriptor_limit();

// Raises the limit, and returns how many clients each of the `doors` has descriptors for. Warns if that is less than
// `wanted`.
size_t clients_that_fit(size_t wanted, size_t doors);

}  // namespace flux::main
