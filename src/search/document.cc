#include "search/document.h"

#include <algorithm>

#include "index/derived_tests.h"
#include "index/row.h"
#include "index/terms.h"
#include "index/vectors.h"
#include "types/byte_string.h"
#include "types/hash.h"
#include "types/json_parts.h"

namespace flux::search {
namespace {

namespace json = types::json;
using api::FieldKind;

// Each function that adds a value returns false if it does not fit the field.
class FieldMaker {
 public:
  FieldMaker(const api::IndexDefinition& index, size_t place, FieldValues& values)
      : index_(index), place_(place), field_(index.schema[place]), values_(values) {}

  bool add_text(std::string_view text) {
    values_.is_missing = false;
    switch (field_.kind) {
      case FieldKind::kTag:
        index::split_tags(field_, text, [this](std::string_view tag) {
          return values_.texts.push_back(index::tag_term(index_, place_, tag)), true;
        });
        return true;
      case FieldKind::kText:
        return values_.texts.emplace_back(text), true;
      case FieldKind::kNumeric:
        return add_number(text);
      case FieldKind::kGeo:
        return add_point(index::trim(text));
      case FieldKind::kVector:
        return add_vector(index::vector_of_bytes(field_.vector, text));
    }
    return false;
  }

  bool add_json(std::string_view value) {
    values_.is_missing = false;
    if (field_.kind == FieldKind::kVector)
      return value == "null" || add_vector(index::vector_of_json(field_.vector, value));
    if (value.front() != '[') return add_scalar(value);
    return std::ranges::all_of(json::children_of(value), [this](std::string_view each) { return add_scalar(each); });
  }

 private:
  bool add_scalar(std::string_view value) {
    if (value == "null") return true;
    if (field_.kind == FieldKind::kNumeric) return add_number(value);
    const bool is_boolean_tag = field_.kind == FieldKind::kTag && (value == "true" || value == "false");
    return (value.front() == '"' || is_boolean_tag) && add_text(json::text_of(value));
  }

  bool add_number(std::string_view text) {
    const std::optional<double> number = index::parse_number(text);
    return number && (values_.numbers.push_back(*number), true);
  }

  bool add_point(std::string_view text) {
    const size_t gap = text.contains(',') ? text.find(',') : text.find(' ');
    if (gap == std::string_view::npos) return false;
    std::vector<double>& numbers = values_.numbers;
    return add_number(index::trim(text.substr(0, gap))) && add_number(index::trim(text.substr(gap + 1))) &&
           index::Point{numbers[numbers.size() - 2], numbers.back()}.is_on_earth();
  }

  bool add_vector(std::optional<index::Vector> vector) {
    return vector && values_.numbers.empty() && (values_.numbers = *std::move(vector), true);
  }

  const api::IndexDefinition& index_;
  const size_t place_;
  const api::IndexField& field_;
  FieldValues& values_;
};

Status read_hash(const api::IndexDefinition& index, const types::Hash& hash, std::optional<size_t> only,
                 Document& document) {
  for (size_t place = 0; place < index.schema.size(); ++place) {
    if (only.value_or(place) != place) continue;
    FLUX_TRY(const std::optional<types::Hash::Field> field, hash.find(index.schema[place].path));
    if (!field) continue;
    document.deadline = std::min(document.deadline, field->deadline);
    if (!FieldMaker(index, place, document.fields[place]).add_text(field->value)) document.is_bad = true;
  }
  return {};
}

// Returns false if the string is no JSON at all.
bool read_json(const api::IndexDefinition& index, types::String& string, std::optional<size_t> only,
               Document& document) {
  json::Parts* const parts = string.document_parts();
  Result<std::string_view> text = std::string_view();
  if (parts == nullptr) {
    if (!index::begins_like_document(string)) return false;
    if (string.size() > api::kValueBytesMax) return document.is_bad = true;
    text = string.is_document() ? string.whole() : json::check(string.whole());
    if (!text.ok() || text->empty()) return document.is_bad = true;
  }
  for (size_t place = 0; place < index.schema.size(); ++place) {
    if (only.value_or(place) != place) continue;
    const Result<json::Path> path = json::Path::parse(index.schema[place].path);
    if (!path.ok()) continue;
    FieldMaker maker(index, place, document.fields[place]);
    const auto add = [&](std::string_view value) { document.is_bad = document.is_bad || !maker.add_json(value); };
    parts != nullptr ? void(json::select(*parts, *path, add))
                     : void(std::ranges::for_each(json::select(*text, *path), add));
  }
  return true;
}

Status read_hash_parts(const types::Hash& hash, std::span<const index::Part> wanted, std::vector<index::Part>& found) {
  if (wanted.empty()) {
    size_t bytes = 0;
    FLUX_RETURN_IF_ERROR(hash.walk(0, [&](uint32_t, std::string_view name, std::string_view value) {
      found.emplace_back(std::string(name), std::string(value));
      return (bytes += name.size() + value.size() + sizeof(index::Part)) <= api::kReadBytesMax;
    }));
    return bytes <= api::kReadBytesMax ? Status() : index::too_many_matches();
  }
  for (size_t bytes = 0; const index::Part& part : wanted) {
    FLUX_TRY(const std::optional<std::string_view> value, hash.get(part.text));
    if (!value) continue;
    if ((bytes += value->size()) > api::kReadBytesMax) return index::too_many_matches();
    found.emplace_back(part.name, std::string(*value));
  }
  return {};
}

Status read_json_parts(types::String& string, std::span<const index::Part> wanted, std::vector<index::Part>& found) {
  if (wanted.empty()) return found.emplace_back("$", std::string(string.whole())), Status();
  json::Parts* const parts = string.document_parts();
  Result<std::string_view> text = std::string_view();
  if (parts == nullptr) text = string.is_document() ? string.whole() : json::check(string.whole());
  FLUX_RETURN_IF_ERROR(text.status());
  for (size_t bytes = 0; const index::Part& part : wanted) {
    FLUX_TRY(const json::Path path, json::Path::parse(part.text));
    bool has_value = false;
    const auto add = [&](std::string_view value) {
      if (!std::exchange(has_value, true)) bytes += found.emplace_back(part.name, json::text_of(value)).text.size();
    };
    parts != nullptr ? void(json::select(*parts, path, add))
                     : void(std::ranges::for_each(json::select(*text, path), add));
    if (bytes > api::kReadBytesMax) return index::too_many_matches();
  }
  return {};
}

}  // namespace

Result<std::vector<index::Part>> read_parts(types::Store& store, std::string_view encoded_key,
                                            const types::Record& record, WallMillis now,
                                            std::span<const index::Part> wanted) {
  types::Context context{.store = store, .now = now};
  std::vector<index::Part> found;
  if (record.is_string()) {
    types::String string(context, encoded_key, &record);
    FLUX_RETURN_IF_ERROR(read_json_parts(string, wanted, found));
  } else {
    FLUX_RETURN_IF_ERROR(read_hash_parts(types::Hash(context, encoded_key, &record), wanted, found));
  }
  FLUX_RETURN_IF_ERROR(context.failure);
  return found;
}

Result<std::optional<Document>> read_document(const api::IndexDefinition& index, types::Store& store,
                                              std::string_view encoded_key, const types::Record& record, WallMillis now,
                                              std::optional<size_t> only) {
  if (!index::has_type_of(index, record) || record.expired_at(now)) return std::optional<Document>();
  Document document{.fields = std::vector<FieldValues>(index.schema.size()),
                    .deadline = std::min(record.deadline.value_or(types::kNever), record.last_field_deadline)};
  types::Context context{.store = store, .now = now};
  bool exists = true;
  if (index.source == api::IndexSource::kHash) {
    FLUX_RETURN_IF_ERROR(read_hash(index, types::Hash(context, encoded_key, &record), only, document));
  } else {
    types::String string(context, encoded_key, &record);
    exists = read_json(index, string, only, document);
  }
  FLUX_RETURN_IF_ERROR(context.failure);
  return exists ? std::optional(std::move(document)) : std::nullopt;
}

}  // namespace flux::search
