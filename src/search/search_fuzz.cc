// Feeds any bytes to a derived index: as a text, a query, a question of a peer, an expression and a file of links. Each
// must be refused or work.
#include <cstdint>

#include "base/crc32c.h"
#include "index/terms.h"
#include "search/expression.h"
#include "search/testing/groups.h"

namespace flux::search::testing {
namespace {

constexpr api::VectorOptions kOptions{.dimensions = 2, .has_graph = true, .links = 2};

// The checksum is right, so that the bytes reach the reader.
void load_links(VectorField& field, std::string_view bytes) {
  std::string links = "\1" + write_fields(kOptions).append(bytes);
  Encoder(links).u32(crc32c(links));
  field.load_links(links);
}

void try_all(std::string_view bytes) {
  const api::IndexDefinition index{
      .schema = {{.name = "t", .path = "t", .kind = api::FieldKind::kText, .indexes_empty = true},
                 {.name = "v", .path = "v", .kind = api::FieldKind::kVector, .vector = kOptions},
                 {.name = "g", .path = "g", .kind = api::FieldKind::kGeo},
                 {.name = "n", .path = "n", .kind = api::FieldKind::kNumeric},
                 {.name = "c", .path = "c", .indexes_missing = true}}};
  Groups groups(index, 1);
  load_links(*groups.indexes[0].vectors_at(1), bytes);
  double number = 0;
  for (const std::string_view text :
       {bytes.substr(0, 200), std::string_view("big cats run 数据，库"), std::string_view()}) {
    ++number;
    groups.put(std::to_string(number),
               Document{.fields = {texts({std::string(text)}), numbers({number, 1}), numbers({number, 2}),
                                   numbers({number}), texts({index::tag_term(index, 4, text)})}});
  }
  groups.tidy();
  const Result<Found> found =
      groups.ask(bytes, {.condition = {}, .wants_scores = true}, {{"v", bytes_of<float>({1, 2})}, {"p", "1"}});
  FLUX_CHECK(found.ok() ? found->hits.size() == found->total : found.status().code() == ErrorCode::kInvalidArgument);
  if (const Result<Question> question = read_fields<Question>(bytes, "a question"); question.ok())
    std::ignore = search(groups.indexes[0], *question, groups, groups.meter);
  if (const Result<Expression> expression = Expression::parse(bytes); expression.ok())
    text_of(expression->evaluate({{"n", 1.0}, {"t", "text"}}));
}

}  // namespace
}  // namespace flux::search::testing

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer names it
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  flux::search::testing::try_all({reinterpret_cast<const char*>(data), size});
  return 0;
}
