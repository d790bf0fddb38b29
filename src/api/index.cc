#include "api/index.h"

#include <fmt/core.h>

#include "api/key_text.h"
#include "base/format_versions.h"
#include "base/text.h"

namespace flux::api {
namespace {

Status check_name(std::string_view what, std::string_view name) {
  const bool has_control = std::ranges::any_of(name, [](unsigned char c) { return c < ' ' || c == 0x7F; });
  if (!name.empty() && name.size() <= kIndexNameBytesMax && is_utf8(name) && !has_control) return {};
  return invalid_argument(
      fmt::format("{} must be UTF-8 of 1 to {} bytes, without control characters", what, kIndexNameBytesMax));
}

Status check_count(std::string_view what, size_t count, size_t most) {
  if (count >= 1 && count <= most) return {};
  return {count == 0 ? ErrorCode::kInvalidArgument : ErrorCode::kTooLarge,
          fmt::format("an index must have 1 to {} {}", most, what)};
}

}  // namespace

Result<size_t> IndexDefinition::place_of(std::string_view field) const {
  const auto found = std::ranges::find(schema, field, &IndexField::name);
  if (found != schema.end()) return static_cast<size_t>(found - schema.begin());
  return invalid_argument(fmt::format("the index has no field '{}'", key_text(field.substr(0, kIndexNameBytesMax))));
}

Status IndexDefinition::check() const {
  FLUX_RETURN_IF_ERROR(check_name("the name of an index", name));
  FLUX_RETURN_IF_ERROR(check_count("prefixes", prefixes.size(), kIndexPrefixesMax));
  FLUX_RETURN_IF_ERROR(check_count("fields", schema.size(), kIndexFieldsMax));
  if (std::ranges::any_of(prefixes, [](const std::string& each) { return each.size() > kIndexNameBytesMax; })) {
    return {ErrorCode::kTooLarge, fmt::format("a prefix may have {} bytes", kIndexNameBytesMax)};
  }
  for (const IndexField& field : schema) {
    FLUX_RETURN_IF_ERROR(check_name("the name of a field", field.name));
    FLUX_RETURN_IF_ERROR(check_name("the path of a field", field.path));
    if (&schema[*place_of(field.name)] != &field)
      return invalid_argument(fmt::format("two fields have the name '{}'", field.name));
    if (field.separator.size() > 1 || !is_utf8(field.separator))
      return invalid_argument("a separator must be one ASCII character");
    if (field.kind != FieldKind::kTag && (!field.separator.empty() || field.is_case_sensitive))
      return invalid_argument(fmt::format("'{}' is no tag, so it has no separator and no case", field.name));
    if (field.kind != FieldKind::kTag && field.indexes_empty)
      return invalid_argument(fmt::format("'{}' is no tag, so it cannot be empty", field.name));
  }
  return {};
}

ClusterVersion IndexDefinition::version_needed() const {
  if (takes_large_documents) return version_of(Numbering::kIndexFlag, 1);
  if (std::ranges::any_of(schema, &IndexField::indexes_empty)) return version_of(Numbering::kIndexFieldFlag, 3);
  if (std::ranges::any_of(schema, &IndexField::indexes_missing)) return version_of(Numbering::kIndexFieldFlag, 2);
  return kVersion2;
}

}  // namespace flux::api
