#include "base/text_file.h"

#include <algorithm>
#include <cstdint>

namespace flux {
namespace {

void append_code_point(std::string& out, uint32_t point) {
  const unsigned more = point < 0x80 ? 0 : point < 0x800 ? 1 : point < 0x10000 ? 2 : 3;
  constexpr uint32_t kLeadBits[] = {0x00, 0xC0, 0xE0, 0xF0};
  out += static_cast<char>(kLeadBits[more] | point >> (6 * more));
  for (unsigned i = more; i-- > 0;) out += static_cast<char>(0x80 | (point >> (6 * i) & 0x3F));
}

// `high`: the place of the more significant byte in each pair, 0 or 1.
std::string utf16_as_utf8(std::string_view bytes, size_t high) {
  const auto unit = [&](size_t at) -> uint32_t {
    return uint32_t{static_cast<uint8_t>(bytes[at + high])} << 8 | static_cast<uint8_t>(bytes[at + 1 - high]);
  };
  std::string out;
  for (size_t at = 0; at + 1 < bytes.size(); at += 2) {
    uint32_t point = unit(at);
    if ((point & 0xFC00) == 0xD800 && at + 3 < bytes.size() && (unit(at + 2) & 0xFC00) == 0xDC00) {
      at += 2;
      point = 0x10000 + ((point & 0x3FF) << 10 | (unit(at) & 0x3FF));
    }
    append_code_point(out, point);
  }
  return out;
}

std::string file_as_utf8(std::string_view bytes) {
  if (bytes.size() < 2 || bytes.size() % 2 != 0) return std::string(bytes);
  // Without a mark, the first character shows the order, if it is ASCII.
  if (bytes.starts_with("\xFF\xFE") || (bytes[0] != '\0' && bytes[1] == '\0')) return utf16_as_utf8(bytes, 1);
  if (bytes.starts_with("\xFE\xFF") || (bytes[0] == '\0' && bytes[1] != '\0')) return utf16_as_utf8(bytes, 0);
  return std::string(bytes);
}

}  // namespace

std::string decode_text_file(std::string_view bytes) {
  constexpr std::string_view kMark = "\xEF\xBB\xBF";
  const std::string utf8 = file_as_utf8(bytes);
  std::string out;
  for (std::string_view rest = utf8; !rest.empty();) {
    // Files that were joined with cat have a mark at the beginning of each part.
    if (rest.starts_with(kMark)) rest.remove_prefix(kMark.size());
    const size_t end = std::min(rest.find_first_of("\r\n"), rest.size());
    out += rest.substr(0, end);
    if (end == rest.size()) break;
    out += '\n';
    rest.remove_prefix(end + (rest.substr(end).starts_with("\r\n") ? 2 : 1));
  }
  return out;
}

std::string first_line_of_file(std::string_view bytes) {
  const std::string text = decode_text_file(bytes);
  return text.substr(0, text.find('\n'));
}

}  // namespace flux
