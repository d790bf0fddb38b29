// Chooses the store that a place names.
#include <cstdlib>

#include "backup/stores/directory_store.h"
#include "backup/stores/s3_store.h"
#include "backup/stores/store.h"

namespace flux::backup {
namespace {

std::string variable(const char* name) {
  const char* const value = std::getenv(name);
  return value != nullptr ? value : "";
}

}  // namespace

Result<std::unique_ptr<Store>> open_store(std::string_view place, BadCredentials bad) {
  FLUX_TRY(Place parsed, parse_place(place, variable("HOME")));
  if (auto* const directory = std::get_if<DirectoryPlace>(&parsed)) {
    return make_directory_store(std::move(directory->path));
  }
  // A pod gets these two from its cluster. They count only if the place names the service to which the token goes.
  if (WebIdentityPlace& identity = std::get<S3Place>(parsed).web_identity; !identity.endpoint.empty()) {
    if (identity.token_file.empty()) identity.token_file = variable("AWS_WEB_IDENTITY_TOKEN_FILE");
    if (identity.role.empty()) identity.role = variable("AWS_ROLE_ARN");
  }
  return make_s3_store(std::get<S3Place>(std::move(parsed)), {}, bad);
}

}  // namespace flux::backup
