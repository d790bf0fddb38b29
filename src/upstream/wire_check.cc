#include "upstream/wire_check.h"

#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/wire_format_lite.h>

#include <optional>

namespace flux::upstream {
namespace {

using google::protobuf::Descriptor;
using google::protobuf::FieldDescriptor;
using Wire = google::protobuf::internal::WireFormatLite;

constexpr int kDepthMax = 64;
// The translation copies the content of each Any, so an Any counts as several levels.
constexpr int kDepthOfAny = 4;

std::optional<uint64_t> take_varint(std::string_view& in) {
  google::protobuf::io::CodedInputStream input(reinterpret_cast<const uint8_t*>(in.data()),
                                               static_cast<int>(in.size()));
  uint64_t value = 0;
  if (!input.ReadVarint64(&value)) return std::nullopt;
  in.remove_prefix(static_cast<size_t>(input.CurrentPosition()));
  return value;
}

// Removes one value from the input. Returns its bytes, which are empty for a varint; nullopt if it is malformed.
std::optional<std::string_view> take_value(std::string_view& in, Wire::WireType type) {
  std::optional<uint64_t> size;
  if (type == Wire::WIRETYPE_VARINT && take_varint(in)) size = 0;
  if (type == Wire::WIRETYPE_FIXED32) size = 4;
  if (type == Wire::WIRETYPE_FIXED64) size = 8;
  if (type == Wire::WIRETYPE_LENGTH_DELIMITED) size = take_varint(in);
  if (!size || *size > in.size()) return std::nullopt;
  const std::string_view value = in.substr(0, *size);
  in.remove_prefix(*size);
  return value;
}

bool fits_field(const FieldDescriptor& field, Wire::WireType type, std::string_view value, int depth) {
  const Wire::WireType expected = Wire::WireTypeForFieldType(static_cast<Wire::FieldType>(field.type()));
  if (type == expected)
    return field.message_type() == nullptr || is_well_formed(*field.message_type(), value, depth + 1);
  if (type != Wire::WIRETYPE_LENGTH_DELIMITED || !field.is_packable()) return false;
  while (!value.empty()) {
    if (!take_value(value, expected)) return false;
  }
  return true;
}

}  // namespace

bool is_well_formed(const Descriptor& type, std::string_view bytes, int depth) {
  if (depth > kDepthMax) return false;
  const bool is_any = type.well_known_type() == Descriptor::WELLKNOWNTYPE_ANY;
  std::string_view url;
  std::string_view content;
  while (!bytes.empty()) {
    const uint64_t tag = take_varint(bytes).value_or(0);
    const int number = Wire::GetTagFieldNumber(static_cast<uint32_t>(tag));
    const Wire::WireType wire_type = Wire::GetTagWireType(static_cast<uint32_t>(tag));
    const std::optional<std::string_view> value = take_value(bytes, wire_type);
    if (number == 0 || tag > UINT32_MAX || !value) return false;
    const FieldDescriptor* const field = type.FindFieldByNumber(number);
    // The translation of well-known types does not skip unknown fields.
    if (field == nullptr && type.well_known_type() == Descriptor::WELLKNOWNTYPE_UNSPECIFIED) continue;
    if (field == nullptr || !fits_field(*field, wire_type, *value, depth)) return false;
    if (is_any) (number == 1 ? url : content) = *value;
  }
  if (content.empty()) return true;
  const Descriptor* const inner =
      type.file()->pool()->FindMessageTypeByName(std::string(url.substr(url.rfind('/') + 1)));
  return inner != nullptr && is_well_formed(*inner, content, depth + kDepthOfAny);
}

}  // namespace flux::upstream
