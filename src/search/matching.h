// Finds the documents that meet a condition, and scores them by BM25.
#pragma once

#include <optional>
#include <vector>

#include "index/group_reads.h"
#include "search/true_distances.h"

namespace flux::search {

using index::Statistics;

struct Matches {
  struct Score {
    DocId doc;
    double value;
  };
  Bitmap docs = {};
  std::vector<Score> scores = {};  // ascending by document. Other matches have the score 0
  Statistics statistics = {};      // of this index, if the scores have used them
};

// kInvalidArgument unless the condition fits the index. The other functions require this.
Status check_condition(const api::IndexDefinition& index, const index::Condition& condition);

// The result is void if the meter has stopped.
Statistics count_words(const Index& index, const index::Condition& condition, types::WorkMeter& meter);

struct Scoring {
  bool is_wanted = true;
  const Statistics* statistics = nullptr;  // null: those of this index
};
// A Nearest counts as its operand. kTooLarge: the words of a phrase occur too often.
Result<Matches> find_matches(const Index& index, const index::Condition& condition, Scoring scoring,
                             TrueDistances& distances, types::WorkMeter& meter);

}  // namespace flux::search
