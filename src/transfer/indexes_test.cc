// Goal: the descriptions of indexes that other servers give become the commands that create them here.
#include "transfer/indexes.h"

#include <absl/strings/str_join.h>
#include <absl/strings/str_split.h>
#include <gtest/gtest.h>

namespace flux::transfer {
namespace {

// The words "[" and "]" enclose an array.
std::string creation_from(std::string_view text) {
  std::vector<tool::RespReply> open(1);
  for (const std::string& word : std::vector<std::string>(absl::StrSplit(std::string(text), ' '))) {
    if (word == "[") {
      open.emplace_back().type = tool::RespReply::Type::kArray;
    } else if (word == "]") {
      open[open.size() - 2].items.push_back(open.back());
      open.pop_back();
    } else {
      open.back().items.emplace_back().text = word;
    }
  }
  return absl::StrJoin(creation_of("i", open.front()), " ");
}

TEST(ImportedIndexes, of_redisearch) {
  EXPECT_EQ(creation_from("index_name i index_definition [ key_type JSON prefixes [ a: b: ] default_language german "
                          "default_score 1 ] attributes [ "
                          "[ identifier $.t attribute sortable type TEXT WEIGHT 2 SORTABLE NOSTEM ] "
                          "[ identifier $.c attribute c type TAG SEPARATOR 0 CASESENSITIVE INDEXMISSING ] "
                          "[ identifier $.v attribute v type VECTOR algorithm HNSW data_type FLOAT16 dim 8 "
                          "distance_metric IP M 12 ef_construction 90 INDEXMISSING ] ] stopwords_list [ ]"),
            "FT.CREATE i ON JSON PREFIX 2 a: b: LANGUAGE german STOPWORDS 0 SCHEMA "
            "$.t AS sortable TEXT weight 2 sortable nostem $.c AS c TAG separator 0 casesensitive indexmissing "
            "$.v AS v VECTOR HNSW 10 TYPE FLOAT16 dim 8 distance_metric IP m 12 ef_construction 90 indexmissing");
}

TEST(ImportedIndexes, of_valkey_search) {
  EXPECT_EQ(creation_from("index_definition [ key_type HASH prefixes [ ] ] attributes [ "
                          "[ identifier c attribute c type TAG SEPARATOR , CASESENSITIVE 0 size 5 ] "
                          "[ identifier v attribute v type VECTOR index [ capacity 9 dimensions 3 distance_metric L2 "
                          "size 5 data_type FLOAT32 algorithm [ name FLAT block_size 1024 ] ] ] ]"),
            "FT.CREATE i ON HASH PREFIX 0 SCHEMA c AS c TAG separator , "
            "v AS v VECTOR FLAT 6 TYPE FLOAT32 dim 3 distance_metric L2");
}

TEST(ImportedIndexes, keep_what_must_be_refused) {
  EXPECT_EQ(creation_from("index_definition [ key_type HASH prefixes [ ] filter @n>1 ]"),
            "FT.CREATE i ON HASH PREFIX 0 FILTER @n>1 SCHEMA");
}

}  // namespace
}  // namespace flux::transfer
