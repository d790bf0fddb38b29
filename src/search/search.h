// Answers a question from the index of one group. Start reading here.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "search/matching.h"

namespace flux::search {

struct Question {
  index::Condition condition;
  // The name of a field or of a distance. Without one, the nearest match comes first, or else the best one.
  std::string sort_by = {};
  bool is_descending = false;
  std::string after = {};  // a rank; not with a Nearest
  uint64_t limit = 10;
  bool wants_scores = false;
  bool is_by_key = false;                     // and not the best one first, so that no change of a score moves a match
  std::optional<Statistics> statistics = {};  // of all groups; none: there is only one

  // Whether the answer depends on the statistics.
  bool needs_statistics() const;
  static void fields(auto& self, auto& io) {
    io(self.condition, self.sort_by, self.after, self.limit, self.statistics,
       flags(self.is_descending, self.wants_scores, self.is_by_key));
  }
};

Question question_of(const index::Lookup& lookup);

struct Hit {
  std::string encoded_key;
  std::string rank;      // hits have the order of these bytes
  std::string nearness;  // with a Nearest: the rank by its distance
  double score = 0;
  std::vector<std::optional<double>> distances = {};  // for each of named_origins(), unless the key is out of its range
};

struct Found {
  uint64_t total = 0;
  // With a Nearest, one group may have more than the limit: see index::keep_first().
  std::vector<Hit> hits = {};
  Statistics statistics = {};  // as in Matches
};

// The vectors of a condition from which a hit shows its distance. They point into the condition.
std::vector<const index::Origin*> named_origins(const index::Condition& condition);

// kInvalidArgument unless the question fits the index.
Status check_question(const api::IndexDefinition& index, const Question& question);
// The source must have the keys as the index has seen them. Errors: those of the source, of check_question() and of
// find_matches(), and WorkMeter::stopped().
Result<Found> search(const Index& index, const Question& question, Source& source, types::WorkMeter& meter);

}  // namespace flux::search
