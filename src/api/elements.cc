#include "api/elements.h"

#include <fmt/core.h>

#include "api/limits.h"

namespace flux::api {

std::string write_strings(std::span<const std::string_view> strings) {
  size_t bytes = 0;
  for (const std::string_view each : strings) bytes += 1 + each.size();
  std::string out;
  out.reserve(bytes);
  for (const std::string_view each : strings) Encoder(out).bytes(each);
  return out;
}

Result<Strings> read_strings(std::string_view bytes, size_t strings_max) {
  Strings strings;
  Decoder decoder(bytes);
  while (decoder.remaining() > 0) {
    if (strings.size() == strings_max) {
      return Status(ErrorCode::kTooLarge, fmt::format("a command has more than {} names and values", strings_max));
    }
    strings.push_back(decoder.bytes());
  }
  if (!decoder.ok()) return invalid_argument("a list of strings is malformed");
  return strings;
}

HashChange read_hash_change(std::string_view edits) {
  if (edits.size() > kHashEditsBytesMax) return {.is_unlisted = true};
  HashChange change;
  Decoder decoder(edits);
  FieldReader reader(decoder);
  while (decoder.remaining() > 0) {
    HashEdit edit;
    reader(edit);
    if (!decoder.ok() || edit.kind == HashEdit::Kind::kUnlisted) {
      change = {.is_unlisted = true};
    } else if (edit.kind == HashEdit::Kind::kClear) {
      change = {.is_whole = true};
    } else if (!change.is_unlisted) {
      change.edits.push_back(edit);
    }
  }
  return change;
}

std::string_view unlisted_edits() {
  static constexpr char kEdit[] = {static_cast<char>(HashEdit::Kind::kUnlisted), 0, 0};
  return {kEdit, sizeof(kEdit)};
}

}  // namespace flux::api
