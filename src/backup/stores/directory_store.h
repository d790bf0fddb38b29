// Objects as files below a directory.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "backup/stores/store.h"

namespace flux::backup {

// How a complete temporary file gets its name without replacing another file. The store takes the first way that the
// file system supports.
enum class Publishing : uint8_t {
  kLink,
  kExclusiveRename,
  kLockedRename,  // checks and renames under flock(), which excludes only writers that share the lock
};

// Temporary files lie in `root` itself, so a put finds those of killed processes without reading large folders.
std::unique_ptr<Store> make_directory_store(std::string root, Publishing first = Publishing::kLink);

}  // namespace flux::backup
