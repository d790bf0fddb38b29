// Feeds any bytes to the parsers of queries, of JSON and of its paths. A query must be refused, or give a condition
// whose cover has a term of each row that meets it.
#include <cstdint>

#include "base/check.h"
#include "index/query.h"
#include "index/terms.h"
#include "types/json.h"

namespace flux::index {
namespace {

void try_query(std::string_view text) {
  const api::IndexDefinition index{
      .schema = {{.name = "t", .path = "t", .indexes_missing = true, .indexes_empty = true},
                 {"n", "n", api::FieldKind::kNumeric}}};
  const Result<Condition> condition = parse_query(index, text, {{"p", "1"}});
  if (!condition.ok()) return;
  FLUX_CHECK(condition->is_well_formed());
  const Row row{.terms = {{tag_term(index, 0, "a")}, {number_term(1, 1)}}};
  const std::optional<Ranges> cover =
      condition->narrowest_cover([](const Ranges& ranges, uint64_t) { return ranges.size(); });
  if (cover && condition->holds_for(row, {}))
    FLUX_CHECK(contains(*cover, row.terms[0].bytes) || contains(*cover, row.terms[1].bytes));
}

// The first line is a path.
void try_json(std::string_view text) {
  const size_t end = std::min(text.find('\n'), text.size());
  const Result<types::json::Path> path = types::json::Path::parse(text.substr(0, end));
  const Result<std::string_view> document = types::json::check(text.substr(end));
  if (!path.ok() || !document.ok()) return;
  for (const std::string_view value : types::json::select(*document, *path)) {
    FLUX_CHECK(types::json::check(types::json::compact(value)).ok());
    FLUX_CHECK(types::json::text_of(value).size() <= value.size());
  }
}

}  // namespace
}  // namespace flux::index

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer names it
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  flux::index::try_query(text);
  flux::index::try_json(text);
  return 0;
}
