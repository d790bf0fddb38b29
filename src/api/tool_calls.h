// How the calls of tools travel over HTTP: each request and each answer ends with its CRC-32C.
#pragma once

#include <string>
#include <string_view>

#include "api/admin_service.h"
#include "base/codec.h"
#include "base/crc32c.h"

namespace flux::api {

constexpr std::string_view path_of(Tool tool) {
  return tool == Tool::kBackup ? "/backup" : tool == Tool::kRestore ? "/restore" : "/recover";
}

inline void append_checksum(std::string& bytes) { Encoder(bytes).u32(crc32c(bytes)); }

inline Result<std::string_view> without_checksum(std::string_view bytes) {
  const std::string_view body = bytes.substr(0, bytes.size() - std::min(bytes.size(), sizeof(uint32_t)));
  if (bytes.size() >= sizeof(uint32_t) && get_fixed_at<uint32_t>(&bytes[body.size()]) == crc32c(body)) return body;
  return Status(ErrorCode::kCorruption, "the body is no call of a FluxKV tool, or was damaged on its way");
}

}  // namespace flux::api
