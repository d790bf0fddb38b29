// The place of a repository, as the command line names it.
#pragma once

#include <string>
#include <string_view>
#include <variant>

#include "base/status.h"

namespace flux::backup {

struct DirectoryPlace {
  std::string path;  // ends with '/' only if it is the root
};

struct S3Place {
  std::string endpoint;  // "https://host:port", without a path
  std::string bucket;
  std::string prefix;  // empty, or ends with '/'
  std::string region = "us-east-1";
  std::string credentials_file;
  std::string ca_file;  // empty: the system's authorities
};

using Place = std::variant<DirectoryPlace, S3Place>;

// Parses the forms of open_store(). "~/" at the start of a path means `home`, because no shell expands it there. The
// message of kInvalidArgument repeats no value, since a wrong place may contain a secret.
Result<Place> parse_place(std::string_view text, std::string_view home);

}  // namespace flux::backup
