#include "cdc/target.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/url.hpp>

#include "base/text.h"
#include "base/text_file.h"

namespace flux::cdc {

std::string Target::shown() const {
  return fmt::format("{}://{}{}{}/{}", scheme, host, port == 0 ? "" : ":", port == 0 ? "" : std::to_string(port), path);
}

Result<Target> parse_target(env::Fs& fs, std::string_view text, const std::vector<std::string_view>& allowed) {
  const auto wrong = [](std::string_view why) { return Status(ErrorCode::kInvalidArgument, std::string(why)); };
  const auto parsed = boost::urls::parse_uri(boost::core::string_view(text.data(), text.size()));
  if (!parsed || parsed->host().empty()) {
    return wrong("this is no address such as mysql://user@host:3306/database");
  }
  if (parsed->has_password()) {
    return wrong(
        "a password in the command line is seen by others on this machine; put it in a file, and end the address "
        "with ?password-file=FILE");
  }
  Target target;
  target.scheme = parsed->scheme();
  target.user = parsed->user();
  target.host = parsed->host_address();
  if (parsed->has_port()) {
    const std::string digits = parsed->port();
    const int64_t port = parse_integer(digits).value_or(0);
    if (port < 1 || port > 65'535) return wrong("the port must be a number from 1 to 65535");
    target.port = static_cast<uint16_t>(port);
  }
  const std::string path = parsed->path();
  target.path = path.substr(std::min<size_t>(path.size(), 1));
  std::string password_file;
  for (const auto& parameter : parsed->params()) {
    if (parameter.key == "password-file") {
      password_file = parameter.value;
    } else if (std::find(allowed.begin(), allowed.end(), std::string_view(parameter.key)) != allowed.end()) {
      target.parameters[parameter.key] = parameter.value;
    } else {
      return wrong(fmt::format("there is no parameter '{}'; allowed are password-file, {}", std::string(parameter.key),
                               fmt::join(allowed, ", ")));
    }
  }
  if (!password_file.empty()) {
    constexpr uint64_t kPasswordFileBytesMax = 4'096;
    Result<std::string> password = read_file(fs, password_file, kPasswordFileBytesMax);
    if (!password.ok()) return std::move(password).status().with("password-file");
    target.password = first_line_of_file(*password);
  }
  return target;
}

}  // namespace flux::cdc
