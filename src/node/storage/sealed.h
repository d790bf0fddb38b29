// The format of a node's small files: magic, format, body, checksum.
//
//   magic (8) | format (4) | body: varint length, bytes | crc32c (4) of all before it
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"

namespace flux::node {

std::string seal(std::string_view magic, std::string_view body, uint32_t format = 1);
// Returns the body, which points into `bytes`. kCorruption if the bytes are damaged, kUnsupported for another format.
// `what` names the file in the message.
Result<std::string_view> unseal(std::string_view magic, std::string_view bytes, std::string_view what);

// The same for a file that has several formats: the caller judges the number.
struct Unsealed {
  uint32_t format = 0;
  std::string_view body;
};
Result<Unsealed> unseal_any(std::string_view magic, std::string_view bytes, std::string_view what);

}  // namespace flux::node
