// The keys for S3, from a file. No message contains any text of the file.
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"

namespace flux::backup {

// All fields are printable ASCII.
struct Credentials {
  std::string key;
  std::string secret;
  std::string token;  // empty unless the credentials are temporary

  bool operator==(const Credentials&) const = default;
};

// Accepts three forms, and ignores other settings and comments:
//
//   [default]                       AWS_ACCESS_KEY_ID=KEY            KEY:SECRET
//   aws_access_key_id = KEY         AWS_SECRET_ACCESS_KEY=SECRET
//   aws_secret_access_key = SECRET
//
// Each may have a line with aws_session_token. kInvalidArgument says what is wrong.
Result<Credentials> parse_credentials(std::string_view bytes);

// Reads and parses a file. kInvalidArgument names the file.
Result<Credentials> read_credentials(const std::string& path);

// Returns the token of a web identity, which is one word of printable ASCII. kInvalidArgument says what is wrong.
Result<std::string> parse_token(std::string_view bytes);
Result<std::string> read_token(const std::string& path);

}  // namespace flux::backup
