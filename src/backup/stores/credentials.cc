#include "backup/stores/credentials.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <system_error>

#include "base/text.h"
#include "base/text_file.h"
#include "base/types.h"
#include "base/values.h"
#include "env/posix/fd.h"

namespace flux::backup {
namespace {

// Removes what shells need before an assignment.
std::string_view without_export(std::string_view line) {
  for (const std::string_view word : {"export ", "export\t", "set ", "$env:"}) {
    if (lower(line.substr(0, word.size())) == word) return trimmed(line.substr(word.size()));
  }
  return line;
}

// Removes quotes, or a comment after the value.
Result<std::string_view> bare_value(std::string_view value) {
  value = trimmed(value);
  if (value.starts_with('"') || value.starts_with('\'')) {
    const size_t end = value.find(value.front(), 1);
    if (end == std::string_view::npos) return invalid_argument("a quote is not closed");
    return value.substr(1, end - 1);
  }
  for (const std::string_view mark : {" #", "\t#", " ;", "\t;"}) value = value.substr(0, value.find(mark));
  return trimmed(value);
}

Status assign(std::string& field, std::string_view text) {
  FLUX_TRY(const std::string_view value, bare_value(text));
  if (!std::all_of(value.begin(), value.end(), [](char c) { return c >= ' ' && c <= '~'; })) {
    return invalid_argument("a value has a character outside printable ASCII, such as a typographic quote");
  }
  if (!field.empty() && field != value) return invalid_argument("an earlier line gives another value");
  field = value;
  return {};
}

Status parse_line(std::string_view line, bool in_section, Credentials& out) {
  line = without_export(line);
  const size_t separator = line.find_first_of("=:");
  if (separator == std::string_view::npos) return invalid_argument("expected NAME=VALUE or KEY:SECRET");
  const std::string name = lower(trimmed(line.substr(0, separator)));
  const std::string_view value = line.substr(separator + 1);
  if (name == "aws_access_key_id") return assign(out.key, value);
  if (name == "aws_secret_access_key") return assign(out.secret, value);
  if (name == "aws_session_token" || name == "aws_security_token") return assign(out.token, value);
  if (line[separator] == '=' || in_section || name.starts_with("aws_")) return {};
  FLUX_RETURN_IF_ERROR(assign(out.key, line.substr(0, separator)));
  return assign(out.secret, value);
}

Result<std::string> read_secret_file(const std::string& path) {
  constexpr size_t kFileBytesMax = 256_KiB;
  const auto failure = [] { return invalid_argument(std::generic_category().message(errno)); };
  const env::Fd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
  struct stat about{};
  if (file.get() < 0 || ::fstat(file.get(), &about) != 0) return failure();
  if (!S_ISREG(about.st_mode)) return invalid_argument("it must be a regular file, because it is read again and again");
  if (static_cast<size_t>(about.st_size) > kFileBytesMax) {
    return invalid_argument("it is too large for a file of credentials");
  }
  std::string bytes(static_cast<size_t>(about.st_size), '\0');
  const ssize_t got = ::read(file.get(), bytes.data(), bytes.size());
  if (got < 0) return failure();
  bytes.resize(static_cast<size_t>(got));
  return bytes;
}

}  // namespace

Result<Credentials> parse_credentials(std::string_view bytes) {
  std::string text = decode_text_file(bytes);
  // Text that was copied from a web page has no-break spaces.
  for (size_t at = 0; (at = text.find("\xC2\xA0", at)) != std::string::npos;) text.replace(at, 2, "  ");
  Credentials out;
  std::string section;
  bool skipped = false;
  size_t number = 0;
  for (std::string_view rest = text; !rest.empty();) {
    const std::string_view whole = rest.substr(0, rest.find('\n'));
    rest.remove_prefix(std::min(rest.size(), whole.size() + 1));
    ++number;
    const std::string_view line = trimmed(whole);
    // Old programs of Windows end a file with Ctrl-Z.
    if (line.empty() || line.front() == '#' || line.front() == ';' || line == "\x1A") continue;
    if (line.front() == '[') {
      section = lower(trimmed(line.substr(1, line.find(']') - 1)));
    } else if (!section.empty() && section != "default" && section != "profile default") {
      skipped = true;
    } else if (Status status = parse_line(line, !section.empty(), out); !status.ok()) {
      return std::move(status).with(fmt::format("line {}", number));
    }
  }
  if (out.key.empty() && skipped) return invalid_argument("the keys must be in the profile [default]");
  if (out.key.empty()) return invalid_argument("there is no aws_access_key_id, and no line KEY:SECRET");
  if (out.secret.empty()) return invalid_argument("there is no aws_secret_access_key");
  if (out.key.find_first_of(" ,\"{") != std::string_view::npos)
    return invalid_argument("the access key has a space or punctuation");
  return out;
}

Result<Credentials> read_credentials(const std::string& path) {
  const Result<std::string> bytes = read_secret_file(path);
  Result<Credentials> credentials = bytes.ok() ? parse_credentials(*bytes) : bytes.status();
  if (!credentials.ok()) return std::move(credentials).status().with("credentials-file " + path);
  return credentials;
}

Result<std::string> parse_token(std::string_view bytes) {
  std::string token(trimmed(decode_text_file(bytes)));
  if (token.empty()) return invalid_argument("it is empty");
  if (!std::ranges::all_of(token, [](char c) { return c > ' ' && c <= '~'; })) {
    return invalid_argument("it must hold the token and nothing else");
  }
  return token;
}

Result<std::string> read_token(const std::string& path) {
  const Result<std::string> bytes = read_secret_file(path);
  Result<std::string> token = bytes.ok() ? parse_token(*bytes) : bytes.status();
  if (!token.ok()) return std::move(token).status().with("web-identity-token-file " + path);
  return token;
}

}  // namespace flux::backup
