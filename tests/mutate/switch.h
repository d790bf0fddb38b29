// Tells a changed line whether its change is on. Only the copy of the tree that `./x mutate` builds includes this.
//
// The file that MUTANT_TABLE names has two bytes for each mutant: whether it is on, and whether its line has run. All
// processes of a test map that file, so one that is killed loses no mark.
#pragma once

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cstdlib>
#include <type_traits>

namespace flux::mutant {

struct Row {
  bool is_on;
  bool is_reached;
};

inline Row* map_table() {
  const char* const path = std::getenv("MUTANT_TABLE");
  if (path == nullptr) return nullptr;
  const int file = ::open(path, O_RDWR | O_CLOEXEC);
  void* const rows =
      ::mmap(nullptr, static_cast<size_t>(::lseek(file, 0, SEEK_END)), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  ::close(file);
  return rows != MAP_FAILED ? static_cast<Row*>(rows) : nullptr;
}

inline Row* const table = map_table();

constexpr bool is_on(size_t number) {
  if (std::is_constant_evaluated() || table == nullptr) return false;
  if (!table[number].is_reached) table[number].is_reached = true;
  return table[number].is_on;
}

}  // namespace flux::mutant
