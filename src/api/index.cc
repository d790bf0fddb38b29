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

// Snowball has a stemmer for each, except for the last one.
constexpr std::string_view kLanguages[] = {"arabic",    "armenian",   "basque",   "catalan", "danish",     "dutch",
                                           "english",   "finnish",    "french",   "german",  "greek",      "hindi",
                                           "hungarian", "indonesian", "irish",    "italian", "lithuanian", "nepali",
                                           "norwegian", "portuguese", "romanian", "russian", "serbian",    "spanish",
                                           "swedish",   "tamil",      "turkish",  "yiddish", "chinese"};

Status check_between(std::string_view what, double value, double least, double most) {
  if (value >= least && value <= most) return {};
  return invalid_argument(fmt::format("{} must be from {} to {}", what, least, most));
}

Status check_derived(const IndexField& field) {
  constexpr double kWeightMax = 1'000'000;
  if (field.is_unique) return invalid_argument("an index with a TEXT, VECTOR or GEO field can have no UNIQUE field");
  FLUX_RETURN_IF_ERROR(check_between("WEIGHT", field.weight, 0, kWeightMax));
  if (field.kind != FieldKind::kVector) return {};
  FLUX_RETURN_IF_ERROR(check_between("DIM", field.vector.dimensions, 1, kDimensionsMax));
  FLUX_RETURN_IF_ERROR(check_between("M", field.vector.links, 2, kGraphLinksMax));
  FLUX_RETURN_IF_ERROR(check_between("EF_CONSTRUCTION", field.vector.ef_construction, 1, kGraphBreadthMax));
  return check_between("EF_RUNTIME", field.vector.ef_runtime, 1, kGraphBreadthMax);
}

Status check_derived(const IndexDefinition& index) {
  if (!std::ranges::contains(kLanguages, index.language)) {
    return invalid_argument(
        fmt::format("the language '{}' is not supported", key_text(index.language.substr(0, kIndexNameBytesMax))));
  }
  if (index.stop_words) {
    if (index.stop_words->size() > kStopWordsMax)
      return {ErrorCode::kTooLarge, fmt::format("an index may have {} stop words", kStopWordsMax)};
    for (const std::string& word : *index.stop_words) FLUX_RETURN_IF_ERROR(check_name("a stop word", word));
  }
  for (const IndexField& field : index.schema) {
    if (Status status = check_derived(field); !status.ok()) return std::move(status).with(field.name);
  }
  return {};
}

bool has_flag_of_derived(const IndexField& field) {
  return field.has_no_stems || field.is_sortable || field.is_unnormalized || field.has_suffix_trie;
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
    if (field.kind != FieldKind::kTag && field.kind != FieldKind::kText && field.indexes_empty)
      return invalid_argument(fmt::format("'{}' is no tag and no text, so it cannot be empty", field.name));
  }
  if (is_derived()) return check_derived(*this);
  if (std::ranges::none_of(schema, has_flag_of_derived)) return {};
  return invalid_argument("a field has an option that needs an index with a TEXT, VECTOR or GEO field");
}

ClusterVersion IndexDefinition::version_needed() const {
  if (is_derived()) return version_of(Numbering::kIndexFieldKind, FieldKind::kText);
  if (takes_large_documents) return version_of(Numbering::kIndexFlag, 1);
  if (std::ranges::any_of(schema, &IndexField::indexes_empty)) return version_of(Numbering::kIndexFieldFlag, 3);
  if (std::ranges::any_of(schema, &IndexField::indexes_missing)) return version_of(Numbering::kIndexFieldFlag, 2);
  return kVersion2;
}

}  // namespace flux::api
