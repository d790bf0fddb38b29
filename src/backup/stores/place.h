// The place of a repository, as the command line names it.
#pragma once

#include <string>
#include <string_view>
#include <variant>

#include "backup/stores/providers.h"
#include "base/status.h"

namespace flux::backup {

struct DirectoryPlace {
  std::string path;  // ends with '/' only if it is the root
};

// Credentials that a token service gives for the token of a pod.
struct WebIdentityPlace {
  std::string endpoint = {};    // of the service, as S3Place::endpoint; empty: the credentials are in a file
  std::string token_file = {};  // empty: not named
  std::string role = {};        // likewise
};

struct S3Place {
  std::string endpoint;  // "https://host:port", without a path
  std::string bucket;
  std::string prefix;  // empty, or ends with '/'
  std::string region = "us-east-1";
  std::string credentials_file;        // empty with a web identity
  std::string ca_file;                 // empty: the system's authorities
  bool has_virtual_host = false;       // the bucket is a part of the host, and not of the path
  const Provider* provider = nullptr;  // nullptr: the answers will show
  WebIdentityPlace web_identity = {};
};

using Place = std::variant<DirectoryPlace, S3Place>;

// Parses the forms of open_store(). "~/" at the start of a path means `home`, because no shell expands it there. The
// message of kInvalidArgument repeats no value, since a wrong place may contain a secret.
Result<Place> parse_place(std::string_view text, std::string_view home);

}  // namespace flux::backup
