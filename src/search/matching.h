// Finds the documents that meet a condition, and scores them by BM25.
#pragma once

#include <optional>
#include <vector>

#include "index/condition.h"
#include "search/true_distances.h"

namespace flux::search {

// What a score needs to know about all documents. With the sum over all groups, no score depends on the sharding.
struct Statistics {
  uint64_t documents = 0;
  std::vector<uint64_t> lengths = {};  // the number of words, for each field
  std::vector<uint64_t> holders = {};  // for each node of the condition: the documents that have its word

  // REQUIRES: both are about one condition, or this is empty.
  void add(const Statistics& other);
  static void fields(auto& self, auto& io) { io(self.documents, self.lengths, self.holders); }
};

struct Matches {
  struct Score {
    DocId doc;
    double value;
  };
  Bitmap docs = {};
  std::vector<Score> scores = {};  // ascending by document. Other matches have the score 0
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
