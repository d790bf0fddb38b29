// Chooses the store that a place names.
#include <cstdlib>

#include "backup/stores/directory_store.h"
#include "backup/stores/s3_store.h"
#include "backup/stores/store.h"

namespace flux::backup {

Result<std::unique_ptr<Store>> open_store(std::string_view place) {
  const char* const home = std::getenv("HOME");
  FLUX_TRY(Place parsed, parse_place(place, home != nullptr ? home : ""));
  if (auto* const directory = std::get_if<DirectoryPlace>(&parsed)) {
    return make_directory_store(std::move(directory->path));
  }
  return make_s3_store(std::get<S3Place>(std::move(parsed)));
}

}  // namespace flux::backup
