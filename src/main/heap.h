// The memory of the process, as its allocator sees it. Thread-safe.
#pragma once

#include <cstdint>

namespace flux::main {

// Returns the bytes that the program has allocated. Under a limit, it also makes the allocator return freed memory to
// the system. Limit 0: there is none.
uint64_t measure_heap(uint64_t limit);

}  // namespace flux::main
