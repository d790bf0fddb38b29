#include "api/elements.h"

#include <fmt/core.h>

#include <algorithm>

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
  strings.reserve(std::min<size_t>(bytes.size() / 2, 32));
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

std::pair<uint64_t, uint64_t> StringRange::within(uint64_t size) const {
  const auto end = static_cast<int64_t>(size);
  const int64_t from = std::max<int64_t>(first < 0 ? first + end : first, 0);
  const int64_t to = std::min(std::max<int64_t>(last < 0 ? last + end : last, 0), end - 1);
  if (from > to || (first < 0 && last < 0 && first > last)) return {};
  return {static_cast<uint64_t>(from), static_cast<uint64_t>(to - from + 1)};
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
