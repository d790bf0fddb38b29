#include "main/password.h"

#include <fmt/core.h>

#include <cstdlib>

#include "base/log.h"
#include "base/text_file.h"
#include "base/types.h"
#include "base/values.h"
#include "main/user_file.h"

namespace flux::main {

Result<std::string> read_password(const std::string& path, const char* variable, std::string_view setting) {
  const char* const given = std::getenv(variable);
  if (path.empty()) return std::string(given != nullptr ? given : "");
  const Result<std::string> bytes = read_user_file(path, 1_MiB);
  std::string password = bytes.ok() ? first_line_of_file(*bytes) : "";
  if (trimmed(password).size() != password.size()) {
    log::warn("the password in {} begins or ends with a space -> the space is part of the password", path);
  }
  if (!password.empty()) return password;
  return invalid_argument(fmt::format("{}: no password can be read from {}: {}", setting, path,
                                      bytes.ok() ? "its first line is empty" : bytes.status().message()));
}

}  // namespace flux::main
