#include "server/resp/function_dump.h"

#include <fmt/core.h>

#include <boost/crc.hpp>

#include "api/functions.h"
#include "server/resp/dump_format.h"
#include "server/resp/dump_format_rdb.h"

namespace flux::server::resp {
namespace {

constexpr uint8_t kRdbLibrary = 245;
constexpr uint16_t kRdbVersionOfLibraries = 10;  // Redis 7.0

void append_function_dump_footer(std::string& payload) {
  Encoder(payload).u16(kRdbVersionOfLibraries);
  boost::crc_optimal<64, 0xAD93D23594C935A9, 0, 0, true, true> jones;
  jones.process_bytes(payload.data(), payload.size());
  Encoder(payload).u64(jones.checksum());
}

}  // namespace

std::string write_function_dump(std::span<const std::string_view> codes) {
  std::string payload;
  Encoder out(payload);
  for (const std::string_view code : codes) {
    out.u8(kRdbLibrary);
    write_rdb_string(out, code);
  }
  append_function_dump_footer(payload);
  return payload;
}

Result<std::vector<std::string>> read_function_dump(std::string_view payload) {
  const std::optional<std::string_view> body = body_of_dump(payload);
  if (!body) return invalid_argument("DUMP payload version or checksum are wrong");
  return read_function_dump_body(*body);
}

Result<std::vector<std::string>> read_function_dump_body(std::string_view body) {
  std::vector<std::string> codes;
  size_t bytes = 0;
  for (RdbDecoder in(body); in.remaining() > 0;) {
    if (in.u8() != kRdbLibrary) return invalid_argument("given type is not a function");
    bytes += codes.emplace_back(in.string()).size();
    if (!in.ok()) return invalid_argument("Failed loading library payload");
    if (bytes > api::kLibrariesBytesMax || codes.size() > api::kFunctionsMax) {
      return Status(ErrorCode::kTooLarge, fmt::format("a payload may have {} libraries, with {} bytes of code",
                                                      api::kFunctionsMax, api::kLibrariesBytesMax));
    }
  }
  return codes;
}

}  // namespace flux::server::resp
