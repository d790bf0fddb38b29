#include "server/index_lookups.h"

#include <fmt/core.h>

#include <algorithm>

#include "search/search.h"
#include "types/json.h"

namespace flux::server {
namespace {

constexpr size_t kReturnedPartsMax = 1'024;

struct DerivedCursor {
  std::string after;
  std::optional<index::Statistics> statistics;
  static void fields(auto& self, auto& io) { io(self.after, self.statistics); }
};

Status check_limits(const SearchIndex& search) {
  if (search.limit > index::kMatchesMax || search.offset > kSearchOffsetMax) {
    return invalid_argument(
        fmt::format("a search may skip {} matches and return {}", kSearchOffsetMax, index::kMatchesMax));
  }
  if (search.parts.size() <= kReturnedPartsMax && search.filters.size() <= api::kIndexFieldsMax) return {};
  return invalid_argument(
      fmt::format("a search may return {} fields, and have {} filters", kReturnedPartsMax, api::kIndexFieldsMax));
}

Result<index::Condition> condition_of(const SearchIndex& search, const api::IndexDefinition& index) {
  const TextOptions& text = search.text;
  // Each index finds Chinese, which has no stems.
  if (index.is_derived() && !text.language.empty() && text.language != index.language && text.language != "chinese")
    return invalid_argument(fmt::format("the index has the stems of only one language: {}", index.language));
  const index::WordOptions options{
      .is_verbatim = text.is_verbatim,
      .keeps_stop_words = text.keeps_stop_words,
      .is_first_dialect = text.is_first_dialect,
      .has_json_vectors = text.has_json_vectors,
      .near = {.slop = text.slop.value_or(index::Near::kAnySlop), .is_ordered = text.is_ordered}};
  FLUX_TRY(index::Condition condition, index::parse_query(index, search.query, search.parameters,
                                                          index.is_derived() ? options : index::WordOptions()));
  for (const std::string& filter : search.filters) {
    FLUX_TRY(const index::Condition more, index::parse_query(index, filter, search.parameters));
    if (more.nearest() != nullptr) return invalid_argument("a filter cannot have KNN");
    condition.narrow(more);
  }
  return condition;
}

}  // namespace

Result<index::Lookup> lookup_of(const SearchIndex& search, const api::IndexDefinition& index) {
  FLUX_RETURN_IF_ERROR(check_limits(search));
  index::Lookup lookup{.is_descending = search.is_descending, .parts = search.parts};
  FLUX_TRY(lookup.condition, condition_of(search, index));
  if (lookup.condition.nearest() == nullptr) lookup.after = search.cursor;
  if (index.is_derived()) {
    lookup.derived = {.sort_by = search.sort_by, .wants_scores = search.text.wants_scores};
    if (!lookup.after.empty()) {
      Result<DerivedCursor> cursor = read_fields<DerivedCursor>(search.cursor, "a cursor");
      if (!cursor.ok()) return invalid_argument("the cursor is malformed");
      lookup.after = std::move(cursor->after);
      lookup.derived.statistics = std::move(cursor->statistics);
    }
    FLUX_RETURN_IF_ERROR(search::check_question(index, search::question_of(lookup)));
  } else if (!search.sort_by.empty()) {
    FLUX_TRY(const size_t place, index.place_of(search.sort_by));
    lookup.sort_by = static_cast<uint32_t>(place);
  }
  const std::vector<const index::Origin*> origins = search::named_origins(lookup.condition);
  for (index::Part& part : lookup.parts) {
    if (std::ranges::contains(origins, part.text, &index::Origin::distance_name)) continue;
    if (const Result<size_t> place = index.place_of(part.text); place.ok()) part.text = index.schema[*place].path;
    if (index.source == api::IndexSource::kJson) FLUX_RETURN_IF_ERROR(types::json::Path::parse(part.text).status());
  }
  return lookup;
}

std::string cursor_of(const index::Lookup& lookup, const api::IndexDefinition& index) {
  return index.is_derived() ? write_fields(DerivedCursor{lookup.after, lookup.derived.statistics}) : lookup.after;
}

}  // namespace flux::server
