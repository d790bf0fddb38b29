#include "server/resp/scripts/function_dump.h"

#include <fmt/core.h>

#include "api/functions.h"
#include "rdb/dump.h"
#include "rdb/encoding.h"

namespace flux::server::resp {

std::string write_function_dump(std::span<const std::string_view> codes) {
  std::string payload;
  Encoder out(payload);
  for (const std::string_view code : codes) {
    out.u8(rdb::kLibrary);
    rdb::write_string(out, code);
  }
  rdb::append_dump_footer(payload);
  return payload;
}

Result<std::vector<std::string>> read_function_dump(std::string_view payload) {
  const std::optional<std::string_view> body = rdb::body_of_dump(payload);
  if (!body) return invalid_argument("DUMP payload version or checksum are wrong");
  return read_function_dump_body(*body);
}

Result<std::vector<std::string>> read_function_dump_body(std::string_view body) {
  std::vector<std::string> codes;
  size_t bytes = 0;
  std::string buffer;
  for (rdb::Input in(body, api::kAnswerBytesMax); in.remaining() > 0;) {
    if (in.u8() != rdb::kLibrary) return invalid_argument("given type is not a function");
    bytes += codes.emplace_back(in.string(buffer)).size();
    if (!in.ok()) return invalid_argument("Failed loading library payload");
    if (bytes > api::kLibrariesBytesMax || codes.size() > api::kFunctionsMax) {
      return Status(ErrorCode::kTooLarge, fmt::format("a payload may have {} libraries, with {} bytes of code",
                                                      api::kFunctionsMax, api::kLibrariesBytesMax));
    }
  }
  return codes;
}

}  // namespace flux::server::resp
