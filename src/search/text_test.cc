// Goal: words, tags, numbers and places find what a look at each document finds, with the same scores and in the same
// order, after any changes and however the keys are shared.
#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cmath>
#include <functional>
#include <ranges>

#include "base/rng.h"
#include "index/terms.h"
#include "search/testing/groups.h"

namespace flux::search::testing {
namespace {

using api::FieldKind;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using Words = std::vector<std::string>;

const api::IndexDefinition kBooks{
    .schema = {{.name = "title", .path = "title", .kind = FieldKind::kText, .indexes_empty = true, .weight = 2.5},
               {.name = "body", .path = "body", .kind = FieldKind::kText, .has_no_stems = true},
               {.name = "tag", .path = "tag", .indexes_missing = true},
               {.name = "year", .path = "year", .kind = FieldKind::kNumeric},
               {.name = "at", .path = "at", .kind = FieldKind::kGeo}}};

// The model has the stem of each word.
const std::map<std::string, std::string> kStems{
    {"run", "run"},   {"runs", "run"}, {"running", "run"}, {"rung", "rung"},     {"cat", "cat"},   {"cats", "cat"},
    {"cart", "cart"}, {"dog", "dog"},  {"dogma", "dogma"}, {"scatter", "scatt"}, {"über", "über"}, {"ober", "ober"}};
const Words kTags{
    "a", "ab", "b", "long tag one", "long tag two", std::string(300, 'x') + "a", std::string(300, 'x') + "b"};

struct Book {
  std::array<Words, 2> texts;
  Words tags;
  std::vector<double> years;
};
using Books = std::map<std::string, Book>;

size_t edits_between(std::string one, std::string other) {
  for (std::string* const word : {&one, &other}) {
    if (word->starts_with("ü")) word->replace(0, 2, "U");
  }
  std::vector<size_t> row(std::from_range, std::views::iota(size_t{0}, other.size() + 1));
  for (const char letter : one) {
    const std::vector<size_t> above = row;
    ++row[0];
    for (size_t i = 1; i < row.size(); ++i)
      row[i] = std::min({above[i] + 1, row[i - 1] + 1, above[i - 1] + (letter != other[i - 1])});
  }
  return row.back();
}

// The text of a query, and its score for each key that it finds.
struct Query {
  std::string text;
  std::map<std::string, double> scores = {};
};

class Model {
 public:
  explicit Model(uint64_t seed) : rng(seed) {}

  Book draw_book() {
    Book book;
    for (Words& text : book.texts) std::generate_n(std::back_inserter(text), rng.below(7), [&] { return draw_word(); });
    std::generate_n(std::back_inserter(book.tags), rng.below(3), [&] { return kTags[rng.below(kTags.size())]; });
    std::generate_n(std::back_inserter(book.years), rng.below(3),
                    [&] { return static_cast<double>(rng.below(9)) - 3; });
    return book;
  }

  Document document_of(const Book& book) {
    Document document{.fields = std::vector<FieldValues>(kBooks.schema.size())};
    for (size_t place = 0; place < 2; ++place) {
      std::string text;
      for (const std::string& word : book.texts[place]) text += word + (rng.chance(0.2) ? ", the " : " ");
      if (!text.empty()) document.fields[place] = texts({text});
    }
    Words terms;
    for (const std::string& tag : book.tags) terms.push_back(index::tag_term(kBooks, 2, tag));
    document.fields[2] = texts(terms);
    document.fields[3] = numbers(book.years);
    return document;
  }

  Query draw_query(int depth) {
    if (depth == 0 || rng.chance(0.25)) return rng.chance(0.7) ? draw_words() : draw_test();
    const Query one = draw_query(depth - 1), other = draw_query(depth - 1);
    const uint64_t choice = rng.below(5);
    const std::string_view signs[] = {" ", " | ", " -", " ~", " AND "};
    const double weight = rng.chance(0.2) ? 0.5 : 1;
    Query both{
        fmt::format("({}{}{}){}", one.text, signs[choice], other.text, weight == 1 ? "" : " => { $weight: 0.5; }")};
    for (const auto& [key, book] : books) {
      const bool first = one.scores.contains(key), second = other.scores.contains(key);
      const bool holds[] = {first && second, first || second, first && !second, first, first && second};
      if (holds[choice])
        both.scores[key] = weight * ((first ? one.scores.at(key) : 0) + (second ? other.scores.at(key) : 0));
    }
    return both;
  }

  Rng rng;
  Books books;

 private:
  using Fits = std::function<bool(size_t place, const std::string& word)>;

  std::string draw_word() { return std::next(kStems.begin(), static_cast<ptrdiff_t>(rng.below(kStems.size())))->first; }
  static double weight_of(size_t place) { return kBooks.schema[place].weight; }

  std::map<std::string, double> score(const std::vector<size_t>& places, const Fits& fits) const {
    std::map<std::string, double> frequencies, lengths;
    double all_lengths = 0;
    for (const auto& [key, book] : books) {
      for (size_t place = 0; place < 2; ++place) {
        for (const std::string& word : book.texts[place]) {
          lengths[key] += weight_of(place), all_lengths += weight_of(place);
          if (std::ranges::contains(places, place) && fits(place, word)) frequencies[key] += weight_of(place);
        }
      }
    }
    const auto all = static_cast<double>(books.size()), holders = static_cast<double>(frequencies.size());
    for (auto& [key, f] : frequencies)
      f = std::log(1 + (all - holders + 0.5) / (holders + 0.5)) * 2.2 * f /
          (f + 1.2 * (0.25 + 0.75 * lengths[key] * all / all_lengths));
    return frequencies;
  }

  Query draw_words() {
    const std::pair<std::string, std::vector<size_t>> scopes[] = {
        {"", {0, 1}}, {"@title:", {0}}, {"@body:", {1}}, {"@body|title:", {0, 1}}};
    const auto& [scope, places] = scopes[rng.below(4)];
    if (rng.chance(0.3)) return draw_phrase(scope, places);
    const std::string word = draw_word(), start = word.substr(0, 2), end = word.substr(word.size() - 2);
    const size_t edits = rng.between(1, 3);
    const std::pair<std::string, Fits> forms[] = {
        {word, [&](size_t place,
                   const std::string& each) { return place == 0 ? kStems.at(each) == kStems.at(word) : each == word; }},
        {"'" + word + "'", [&](size_t, const std::string& each) { return each == word; }},
        {start + "*", [&](size_t, const std::string& each) { return each.starts_with(start); }},
        {"*" + end, [&](size_t, const std::string& each) { return each.ends_with(end); }},
        {"*" + end + "*", [&](size_t, const std::string& each) { return each.contains(end); }},
        {std::string(edits, '%') + word + std::string(edits, '%'),
         [&](size_t, const std::string& each) { return edits_between(each, word) <= edits; }}};
    const auto& [text, fits] = forms[rng.below(std::size(forms))];
    return {scope + text, score(places, fits)};
  }

  // Tries all choices of positions.
  static bool has_near(const Words& text, const Words& words, int slop, bool is_ordered, std::vector<int> chosen = {}) {
    if (chosen.size() == words.size()) {
      const auto [first, last] = std::ranges::minmax(chosen);
      return (!is_ordered || std::ranges::is_sorted(chosen)) && last - first + 1 - std::ssize(words) <= slop;
    }
    const std::string& word = words[chosen.size()];
    for (chosen.push_back(0); chosen.back() < std::ssize(text); ++chosen.back()) {
      if (text[static_cast<size_t>(chosen.back())] == word && has_near(text, words, slop, is_ordered, chosen))
        return true;
    }
    return false;
  }

  Query draw_phrase(const std::string& scope, const std::vector<size_t>& places) {
    Words words;
    for (const size_t count = rng.between(2, 3); words.size() < count;) {
      if (const std::string word = draw_word(); !std::ranges::contains(words, word)) words.push_back(word);
    }
    const bool is_quoted = rng.chance(0.4), is_ordered = is_quoted || rng.chance(0.5);
    const int slop = is_quoted ? 0 : static_cast<int>(rng.below(4));
    Query query{is_quoted ? fmt::format("{}\"{}\"", scope, fmt::join(words, " of "))
                          : fmt::format("{}('{}')=>{{$slop:{};$inorder:{}}}", scope, fmt::join(words, "' '"), slop,
                                        is_ordered)};
    for (const std::string& word : words) {
      for (const auto& [key, value] : score(places, [&](size_t, const std::string& each) { return each == word; })) {
        const auto has_it = [&](size_t place) { return has_near(books.at(key).texts[place], words, slop, is_ordered); };
        if (std::ranges::any_of(places, has_it)) query.scores[key] += value;
      }
    }
    return query;
  }

  Query draw_test() {
    const double year = static_cast<double>(rng.below(9)) - 3;
    const std::string& tag = kTags[rng.below(kTags.size())];
    const auto any_tag = [](auto fits) {
      return [fits](const Book& book) { return std::ranges::any_of(book.tags, fits); };
    };
    const auto any_year = [](auto fits) {
      return [fits](const Book& book) { return std::ranges::any_of(book.years, fits); };
    };
    const std::pair<std::string, std::function<bool(const Book&)>> tests[] = {
        {"(*)", [](const Book&) { return true; }},
        {"ismissing(@tag)", [](const Book& book) { return book.tags.empty(); }},
        {"@tag:{" + tag + "}", any_tag([&](const std::string& each) { return each == tag; })},
        {"@tag:{" + tag + "*}", any_tag([&](const std::string& each) { return each.starts_with(tag); })},
        {"@tag:{*a | b}", any_tag([](const std::string& each) { return each.ends_with('a') || each == "b"; })},
        {"@tag:{*G T*}", any_tag([](const std::string& each) { return each.contains("g t"); })},
        {fmt::format("@year:[({} {}]", year, year + 2),
         any_year([=](double each) { return each > year && each <= year + 2; })},
        {fmt::format("(@year>={})", year), any_year([=](double each) { return each >= year; })},
        {fmt::format("(@year<{})", year), any_year([=](double each) { return each < year; })}};
    const auto& [text, holds] = tests[rng.below(std::size(tests))];
    Query query{text};
    for (const auto& [key, book] : books) {
      if (holds(book)) query.scores[key] = 0;
    }
    return query;
  }
};

void change_some(Model& model, std::span<Groups* const> all) {
  for (uint64_t left = model.rng.below(12); left > 0; --left) {
    const std::string key = fmt::format("book:{}", model.rng.below(60));
    std::optional<Document> document;
    model.books.erase(key);
    if (model.rng.chance(0.8)) document = model.document_of(model.books[key] = model.draw_book());
    if (document && model.rng.chance(0.05)) document->is_bad = true, model.books.erase(key);
    for (Groups* const groups : all) groups->put(key, document);
  }
  for (Groups* const groups : all) groups->tidy(model.rng.below(2)), groups->share(model.rng.below(3));
}

TEST(Text, queries_and_scores_equal_a_model_with_any_sharding) {
  Model model(1);
  Groups one(kBooks, 1), three(kBooks, 3);
  for (int round = 0; round < 600; ++round) {
    change_some(model, std::array{&one, &three});
    const Query query = model.draw_query(3);
    SCOPED_TRACE(query.text);
    const Result<Found> found = one.ask(query.text, {.condition = {}, .limit = 100});
    ASSERT_TRUE(found.ok()) << found.status().to_string();
    ASSERT_EQ(found->total, query.scores.size());
    ASSERT_EQ(found->hits.size(), query.scores.size());
    for (const auto& [hit, key] : std::views::zip(found->hits, keys_of(*found)))
      ASSERT_NEAR(hit.score, query.scores.at(key), 1e-5);
    ASSERT_TRUE(std::ranges::is_sorted(found->hits, std::greater(), &Hit::score));
    const Found first = three.ask(query.text, {.condition = {}, .limit = 7}).value();
    ASSERT_EQ(first.total, found->total);
    ASSERT_EQ(first.hits.size(), std::min<size_t>(found->hits.size(), 7));
    for (const auto& [hit, same] : std::views::zip(first.hits, found->hits))
      ASSERT_EQ(std::tie(hit.encoded_key, hit.rank, hit.score), std::tie(same.encoded_key, same.rank, same.score));
  }
  EXPECT_LT(one.indexes[0].numbers(), 120U);
}

// Keys without a value come last, and equal values are ordered by key.
template <typename Values>
Words sorted_keys(const Books& books, bool is_descending, const std::function<Values(const std::string&)>& values_of) {
  Words keys(std::from_range, std::views::keys(books));
  std::ranges::stable_sort(keys, [&](const std::string& first, const std::string& second) {
    const Values ones = values_of(first), others = values_of(second);
    if (ones.empty() || others.empty()) return !ones.empty();
    return is_descending ? std::ranges::max(ones) > std::ranges::max(others)
                         : std::ranges::min(ones) < std::ranges::min(others);
  });
  return keys;
}

TEST(Text, pages_have_the_order_of_any_field) {
  Model model(2);
  Groups groups(kBooks, 3);
  for (int round = 0; round < 90; ++round) {
    change_some(model, std::array{&groups});
    const bool is_descending = round % 2 == 0;
    const std::pair<std::string, Words> orders[] = {
        {"year", sorted_keys<std::vector<double>>(model.books, is_descending,
                                                  [&](const auto& key) { return model.books.at(key).years; })},
        {"tag",
         sorted_keys<Words>(model.books, is_descending, [&](const auto& key) { return model.books.at(key).tags; })},
        {"body", sorted_keys<Words>(model.books, is_descending,
                                    [&](const auto& key) { return groups.documents.at(key).fields[1].texts; })}};
    const auto& [field, wanted] = orders[round % 3];
    Words keys;
    for (Question page{.condition = {}, .sort_by = field, .is_descending = is_descending, .limit = 4};
         keys.size() <= wanted.size();) {
      const Found found = groups.ask("*", page).value();
      if (found.hits.empty()) break;
      keys.append_range(keys_of(found));
      page.after = found.hits.back().rank;
    }
    ASSERT_EQ(keys, wanted) << field;
  }
}

class Shelf : public ::testing::Test {
 protected:
  void put(const std::string& key, Words titles, Words bodies = {}, std::vector<double> places = {}) {
    groups.put(
        key,
        Document{.fields = {texts(std::move(titles)), texts(std::move(bodies)), {}, {}, numbers(std::move(places))}});
  }
  Words find(std::string_view query, const index::WordOptions& options = {}) {
    const Result<Found> found = groups.ask(query, {}, {{"p", "cats | -dog"}, {"r", "200"}}, options);
    EXPECT_TRUE(found.ok()) << query << ": " << found.status().to_string();
    return found.ok() ? keys_of(*found) : Words();
  }
  std::string error_of(std::string_view query) { return groups.ask(query).status().message(); }

  Groups groups{kBooks, 1};
};

TEST_F(Shelf, any_part_of_a_chinese_text_finds_it) {
  put("whole", {"分布式数据库KV"});
  put("broken", {"数据，库存"});
  put("korean", {"서울 대학교"});
  EXPECT_THAT(find("数据"), ElementsAre("broken", "whole"));
  for (const char* query : {"数据库", "据库kv", "*布式*", "'式数'"})
    EXPECT_THAT(find(query), ElementsAre("whole")) << query;
  EXPECT_THAT(find("库数"), IsEmpty());
  EXPECT_THAT(find("\"서울 대학\""), ElementsAre("korean"));
  EXPECT_THAT(find("~什么是数据库"), ElementsAre("whole", "broken", "korean"));
}

TEST_F(Shelf, no_phrase_spans_two_fields_or_elements) {
  put("elements", {"big", "cat"});
  put("fields", {"big"}, {"cat"});
  EXPECT_THAT(find("\"big cat\""), IsEmpty());
  EXPECT_THAT(find("big cat", {.near = {.slop = 20, .is_ordered = false}}), IsEmpty());
  EXPECT_EQ(find("big cat").size(), 2U);
}

TEST_F(Shelf, options_change_how_words_are_read) {
  put("a", {"running big cats"}, {"dog"});
  put("b", {"cat, dog and run"});
  put("c", {"users\\.ann\\.notes"});
  put("d", {""});
  EXPECT_THAT(find("cat", {.is_verbatim = true}), ElementsAre("b"));
  EXPECT_THAT(find("(run | dog) cat", {.near = {.slop = 1, .is_ordered = true}}), ElementsAre("a"));
  EXPECT_THAT(find("@title:cat dog", {.is_first_dialect = true}), ElementsAre("b"));
  EXPECT_THAT(find("@title:dog|big @body:dog", {.is_first_dialect = true}), ElementsAre("a"));
  EXPECT_THAT(find("@title:'cat runs'", {.is_first_dialect = true}), ElementsAre("b", "a"));
  EXPECT_THAT(find("@title:'cat runs'"), ElementsAre());
  for (const char* query : {"@title:cat dog", "$p", "cat-dog", "cat? the dog!", "cat -the"})
    EXPECT_EQ(find(query).size(), 2U) << query;
  for (const char* query : {"@title:users\\.ann*", "@title:*notes"})
    EXPECT_THAT(find(query), ElementsAre("c")) << query;
  EXPECT_THAT(find("@title:\"\""), ElementsAre("d"));
  EXPECT_THAT(find("the"), IsEmpty());
  EXPECT_THAT(find("cat the", {.keeps_stop_words = true}), IsEmpty());
}

// Palermo is 166.27 km from Catania.
TEST_F(Shelf, a_circle_has_the_places_within_its_radius) {
  put("catania", {}, {}, {15.087269, 37.502669});
  put("islands", {}, {}, {0, 0, 179.9, -16.8});
  EXPECT_THAT(find("@at:[13.361389 38.115556 166.28 km]"), ElementsAre("catania"));
  EXPECT_THAT(find("@at:[13.361389 38.115556 166270 M]"), IsEmpty());
  EXPECT_THAT(find("@at:[-179.9 -16.8 $r mi]"), ElementsAre("islands"));
}

TEST_F(Shelf, a_bad_query_is_refused_with_its_cause) {
  const std::pair<std::string, const char*> cases[] = {
      {"@title:{a}", "is TEXT"},
      {"@title|tag:a", "only TEXT"},
      {"\"a b", "no end"},
      {"%%%%a%%%%", "three"},
      {"%cat", "'%'"},
      {"w'c?t'", "not supported"},
      {"cat=>{$phonetic:true}", "'phonetic' is not supported"},
      {"cat=>{$weight:-1}", "$weight"},
      {"cat=>{$yield_distance_as:d}", "does not belong"},
      {"@body:''", "INDEXEMPTY"},
      {"@at:[0 91 1 m]", "latitude"},
      {"@at:[0 0 1 yd]", "unit"},
      {"*=>[KNN 1 @at $v]", "no VECTOR field"},
      {"(cat=>[KNN", "outside"},
      {"cat {", "expected a word"},
      {std::string(200, '~') + "cat", "nested"},
      {fmt::format("{}", fmt::join(Words(5'000, "数"), "")), "too many words"}};
  for (const auto& [query, cause] : cases) EXPECT_THAT(error_of(query), HasSubstr(cause)) << query.substr(0, 40);
}

TEST_F(Shelf, a_phrase_with_too_many_positions_is_refused) {
  std::string text, phrase;
  for (int i = 0; i < 100'000; ++i) text += "ab ";
  for (int i = 0; i < 50; ++i) phrase += "ab ";
  put("long", {text});
  EXPECT_THAT(find("\"ab ab ab\""), ElementsAre("long"));
  EXPECT_THAT(error_of("\"" + phrase + "\""), HasSubstr("occur too often"));
}

TEST_F(Shelf, a_fuzzy_word_costs_as_much_as_its_length) {
  const std::string word(50'000, 'w');
  put("long", {word + "x"});
  EXPECT_THAT(find("%" + word + "%"), ElementsAre("long"));
  EXPECT_LT(groups.meter.steps(), 4 * word.size());
}

TEST_F(Shelf, a_search_that_must_stop_has_no_answer) {
  struct Impatient final : types::WorkMeter::Supervisor {
    bool may_go_on(uint64_t) override { return false; }
  } impatient;
  put("a", {"cat"});
  const types::WorkMeter::Supervision supervision(groups.meter, impatient);
  EXPECT_EQ(groups.ask("cat").status().code(), ErrorCode::kCancelled);
}

TEST_F(Shelf, only_served_keys_are_due_and_a_new_deadline_keeps_the_number) {
  Index& index = groups.indexes[0];
  for (const uint64_t deadline : {9U, 5U, 7U})
    groups.put("a", Document{.fields = {texts({"cat"}), {}, {}, {}, {}}, .deadline = WallMillis(deadline)});
  EXPECT_EQ(index.first_due(), Index::Due(WallMillis(7), api::encoded_key({}, "a")));
  EXPECT_EQ(index.numbers(), 1U);
  index.serve({});
  EXPECT_EQ(index.first_due(), std::nullopt);
  EXPECT_THAT(index.keys_in(api::keyspace_range({}), 5), ElementsAre(api::encoded_key({}, "a")));
}

TEST_F(Shelf, erased_keys_give_their_memory_back) {
  for (int i = 0; i < 500; ++i) put(std::to_string(i), {fmt::format("cats word{}", i)});
  const size_t full = groups.indexes[0].bytes();
  for (int i = 1; i < 500; ++i) groups.put(std::to_string(i), std::nullopt);
  groups.tidy();
  EXPECT_LT(groups.indexes[0].bytes(), full / 100);
  EXPECT_THAT(find("cat"), ElementsAre("0"));
}

}  // namespace
}  // namespace flux::search::testing
