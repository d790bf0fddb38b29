// Goal: the values of hashes and of JSON reach an index as their fields say, and one that does not fit spoils its key.
#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "api/elements.h"
#include "index/terms.h"
#include "kv/snapshot_store.h"
#include "kv/testing/shard_group.h"
#include "search/testing/groups.h"
#include "types/call.h"

namespace flux::search::testing {
namespace {

using api::ElementType;
using api::FieldKind;
using ::testing::ElementsAre;

class Documents : public ::testing::Test {
 protected:
  Documents() {
    group.did(kv::SetVersion{kNewestVersion});
    group.configure(1, {kv::testing::cut(kv::testing::Cut::kOwn, 1), kv::testing::cut(kv::testing::Cut::kOwn, 2)});
  }
  void call(const std::vector<std::string_view>& words) { group.run(types::Call::parse(words, {}, 0)->command()); }

  std::optional<Document> read(api::IndexSource source, const api::IndexField& field, uint64_t now = 0) {
    const std::unique_ptr<engine::Snapshot> snapshot = group.machine().engine().snapshot();
    const std::string key = api::encoded_key({}, "k");
    std::string bytes;
    EXPECT_TRUE(snapshot->get(engine::Family::kData, key, bytes).value());
    kv::SnapshotStore store(*snapshot);
    return read_document({.source = source, .schema = {field}}, store, key, kv::read_record(bytes).value(),
                         WallMillis(now))
        .value();
  }
  static api::IndexField field_of(FieldKind kind, ElementType type = ElementType::kFloat32) {
    return {.name = "f", .path = "f", .kind = kind, .vector = {.type = type, .dimensions = 2}};
  }
  // These two return nothing for a bad key.
  std::optional<FieldValues> of_hash(const api::IndexField& field, std::string_view value) {
    group.ask(api::HashPut{.key = "k", .pairs = api::write_strings(std::vector<std::string_view>{"f", value})});
    const Document document = read(api::IndexSource::kHash, field).value();
    return document.is_bad ? std::nullopt : std::optional(document.fields[0]);
  }
  std::optional<FieldValues> of_json(const api::IndexField& field, std::string_view value, size_t padding = 0) {
    call({"json.set", "k", "$", fmt::format(R"({{"pad":"{}","f":{}}})", std::string(padding, 'x'), value)});
    const Document document = read(api::IndexSource::kJson, field).value();
    return document.is_bad ? std::nullopt : std::optional(document.fields[0]);
  }

  kv::testing::ShardGroup group{1};
};

TEST_F(Documents, a_hash_has_the_bytes_of_each_type) {
  const std::pair<ElementType, std::string> cases[] = {{ElementType::kFloat32, bytes_of<float>({1, -2})},
                                                       {ElementType::kFloat64, bytes_of<double>({1, -2})},
                                                       {ElementType::kFloat16, {"\x00\x3C\x00\xC0", 4}},
                                                       {ElementType::kBfloat16, {"\x80\x3F\x00\xC0", 4}},
                                                       {ElementType::kInt8, "\x01\xFE"}};
  for (const auto& [type, bytes] : cases) {
    EXPECT_THAT(of_hash(field_of(FieldKind::kVector, type), bytes).value().numbers, ElementsAre(1, -2));
    EXPECT_FALSE(of_hash(field_of(FieldKind::kVector, type), bytes + bytes));
  }
  EXPECT_THAT(of_hash(field_of(FieldKind::kVector, ElementType::kUint8), "\x01\xFE").value().numbers,
              ElementsAre(1, 254));
  EXPECT_FALSE(of_hash(field_of(FieldKind::kVector), bytes_of<float>({1, NAN})));
  EXPECT_THAT(of_hash(field_of(FieldKind::kGeo), " 10.5, -3 ").value().numbers, ElementsAre(10.5, -3));
  for (const char* place : {"", "1", "1,2,3", "181,0", "0,nan"})
    EXPECT_FALSE(of_hash(field_of(FieldKind::kGeo), place)) << place;
}

TEST_F(Documents, json_has_arrays_and_strings_also_in_parts) {
  const auto vector_of = [&](ElementType type, std::string_view text) {
    return of_json(field_of(FieldKind::kVector, type), text);
  };
  EXPECT_THAT(vector_of(ElementType::kFloat32, "[0.1,-2e1]").value().numbers, ElementsAre(0.1F, -20));
  EXPECT_THAT(vector_of(ElementType::kFloat16, "[2049,0.5]").value().numbers, ElementsAre(2048, 0.5));
  EXPECT_THAT(vector_of(ElementType::kBfloat16, "[259,257]").value().numbers, ElementsAre(260, 256));
  EXPECT_THAT(vector_of(ElementType::kInt8, "null").value().numbers, ElementsAre());
  for (const char* text : {"[]", "[1]", "[1,2,3]", "[1,0.5]", "[1,128]", "[1,null]", "[[1,2]]", "\"12\""})
    EXPECT_FALSE(vector_of(ElementType::kInt8, text)) << text;
  EXPECT_FALSE(vector_of(ElementType::kFloat32, "[1,1e39]"));
  for (const size_t padding : {0U, 100'000U}) {
    EXPECT_THAT(of_json(field_of(FieldKind::kText), R"(["a\nb",null,"c"])", padding).value().texts,
                ElementsAre("a\nb", "c"));
    EXPECT_THAT(of_json(field_of(FieldKind::kNumeric), "[1,2]", padding).value().numbers, ElementsAre(1, 2));
    EXPECT_THAT(of_json(field_of(FieldKind::kTag), "true", padding).value().texts,
                ElementsAre(index::bytes_term(0, "true")));
    EXPECT_FALSE(of_json(field_of(FieldKind::kText), "7", padding));
    EXPECT_FALSE(of_json(field_of(FieldKind::kNumeric), "\"7\"", padding));
  }
}

TEST_F(Documents, a_plain_string_counts_if_it_begins_like_json) {
  const api::IndexField field = field_of(FieldKind::kVector);
  group.set("k", " { \"f\" : [ 1 , 2 ] } ");
  EXPECT_THAT(read(api::IndexSource::kJson, field).value().fields[0].numbers, ElementsAre(1, 2));
  EXPECT_FALSE(read(api::IndexSource::kHash, field));
  group.set("k", "{no");
  EXPECT_TRUE(read(api::IndexSource::kJson, field).value().is_bad);
  group.set("k", "text");
  EXPECT_FALSE(read(api::IndexSource::kJson, field));
}

TEST_F(Documents, a_field_is_missing_from_its_deadline_on) {
  const api::IndexField field = field_of(FieldKind::kText);
  group.ask(api::HashPut{.key = "k", .pairs = api::write_strings(std::vector<std::string_view>{"f", "a", "g", "b"})});
  call({"hpexpireat", "k", "5000000", "fields", "1", "f"});
  EXPECT_EQ(read(api::IndexSource::kHash, field, 4'999'999).value().deadline, WallMillis(5'000'000));
  const Document later = read(api::IndexSource::kHash, field, 5'000'000).value();
  EXPECT_TRUE(later.fields[0].is_missing);
  EXPECT_EQ(later.deadline, types::kNever);
}

}  // namespace
}  // namespace flux::search::testing
