// The question of an api::IndexRequest to a group, and the group's answer (docs/formats/indexes.md).
#pragma once

#include <algorithm>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "api/limits.h"
#include "index/condition.h"

namespace flux::index {

inline constexpr size_t kMatchesMax = 10'000;

// A part of a document: the field of a hash, or the first value at a JSON path.
struct Part {
  std::string name;
  std::string text;  // in a question: the field or the path; in an answer: the value
  static void fields(auto& self, auto& io) { io(self.name, self.text); }
  bool operator==(const Part&) const = default;
};

struct Match {
  std::string key;               // as its client names it
  std::string rank;              // matches have the order of these bytes
  std::vector<Part> parts = {};  // a whole JSON document is the part "$"
  // Only a derived index has these two; see GroupAnswer::fields().
  double score = 0;
  std::string nearness = {};  // with a Nearest: the rank by its distance

  // About its size in an answer.
  size_t bytes() const {
    size_t sum = key.size() + rank.size() + nearness.size();
    for (const Part& part : parts) sum += part.name.size() + part.text.size() + 8;
    return sum;
  }
  static void fields(auto& self, auto& io) { io(self.key, self.rank, self.parts); }
};

// The counts over all documents that a score needs. With the sum over all groups, no score depends on the sharding.
struct Statistics {
  uint64_t documents = 0;
  std::vector<uint64_t> lengths = {};  // the number of words, for each field
  std::vector<uint64_t> holders = {};  // for each node of the condition: the documents that have its word

  void add(const Statistics& other) {
    documents += other.documents;
    for (const auto list : {&Statistics::lengths, &Statistics::holders}) {
      (this->*list).resize(std::max((this->*list).size(), (other.*list).size()));
      std::ranges::transform(other.*list, this->*list, (this->*list).begin(), std::plus());
    }
  }
  static void fields(auto& self, auto& io) { io(self.documents, self.lengths, self.holders); }
};

// The part of a Lookup that only a derived index takes.
struct DerivedLookup {
  // The name of a field or of a distance. Without one, the nearest match comes first, or else the best one.
  std::string sort_by = {};
  bool wants_scores = false;
  bool only_counts_words = false;             // the answer has the statistics of the group, and no matches
  std::optional<Statistics> statistics = {};  // of all groups; none: there is only one
  bool empty() const { return sort_by.empty() && !wants_scores && !only_counts_words && !statistics; }
  static void fields(auto& self, auto& io) {
    io(self.sort_by, self.statistics, flags(self.wants_scores, self.only_counts_words));
  }
};

// Counts the keys that meet a condition, and returns the first ones.
struct Lookup {
  Condition condition;
  std::optional<uint32_t> sort_by = {};  // the place of a field with rows. Keys without a value come last
  bool is_descending = false;
  std::string after = {};  // a rank
  uint64_t limit = 0;      // at most kMatchesMax
  bool wants_documents = false;
  std::vector<Part> parts = {};  // empty: the whole document
  bool takes_unbuilt = false;    // also counts while the index is being built
  // Ranks by key, and may end at the limit without a count. REQUIRES: the condition has no cover, or the index is
  // derived.
  bool only_lists = false;
  DerivedLookup derived = {};
  static void fields(auto& self, auto& io) {
    io(self.condition, self.sort_by, self.after, self.limit, self.parts,
       flags(self.is_descending, self.wants_documents, self.takes_unbuilt, self.only_lists), appended(self.derived));
  }
};

// Returns the next values of unique fields, as matches whose ranks are their terms; at most two for each. The cursor is
// the term to go on with.
struct ListUnique {
  std::string cursor;
  static void fields(auto& self, auto& io) { io(self.cursor); }
};

// Compares the next keys, rows and entries with each other.
struct Audit {
  std::string cursor;
  static void fields(auto& self, auto& io) { io(self.cursor); }
};

inline Status too_many_matches() {
  return {ErrorCode::kTooLarge,
          "the matches have more than " + std::to_string(api::kReadBytesMax) + " bytes; ask for fewer"};
}

struct GroupQuestion {
  api::IndexId index = 0;
  std::variant<Lookup, ListUnique, Audit> what;
  static void fields(auto& self, auto& io) { io(self.index, self.what); }
};

// The part of an answer that only a derived index gives.
struct DerivedAnswer {
  bool is_given = false;
  bool is_rebuilding = false;  // the index may have been whole before, so its clients rely on its count
  Statistics statistics = {};
  uint64_t progress = 0;  // changes while a build advances
  uint64_t vector_bytes = 0;
  uint64_t unlinked_vectors = 0;

  bool empty() const { return !is_given; }
  void add(const DerivedAnswer& other) {
    is_given = is_given || other.is_given;
    is_rebuilding = is_rebuilding || other.is_rebuilding;
    statistics.add(other.statistics);
    progress += other.progress;
    vector_bytes += other.vector_bytes;
    unlinked_vectors += other.unlinked_vectors;
  }
  static void fields(auto& self, auto& io) {
    io(flags(self.is_given, self.is_rebuilding), self.statistics, self.progress, self.vector_bytes,
       self.unlinked_vectors);
  }
};

struct GroupAnswer {
  Ranges served = {};  // the encoded keys that the answer is about
  bool is_built = false;
  uint64_t built_percent = 0;  // an estimate
  uint64_t total = 0;          // of the matches; Audit: of the keys that the index should have
  uint64_t bad = 0;            // see Row::is_bad; counted only if the condition has no cover
  std::vector<Match> matches = {};
  std::vector<std::string> faults = {};  // unless is_built: why building has stopped, if it has
  std::string cursor = {};               // empty: nothing is left
  DerivedAnswer derived = {};
  static void fields(auto& self, auto& io) {
    io(self.served, self.is_built, self.built_percent, self.total, self.bad, self.matches, self.faults, self.cursor,
       appended(self.derived));
    if (self.derived.empty()) return;
    for (auto& match : self.matches) io(match.score, match.nearness);
  }
};

// Takes the matches of all groups together, and their total. Keeps the first ones, in order.
template <typename Ranked>
void keep_first(std::optional<uint64_t> nearest_count, uint64_t limit, std::vector<Ranked>& matches, uint64_t& total) {
  const auto keep = [&](uint64_t count, std::string Ranked::* rank) {
    if (!std::ranges::is_sorted(matches, {}, rank)) std::ranges::sort(matches, {}, rank);
    matches.resize(std::min<uint64_t>(matches.size(), count));
  };
  if (nearest_count) {
    total = std::min(total, *nearest_count);
    keep(*nearest_count, &Ranked::nearness);
  }
  keep(limit, &Ranked::rank);
}

}  // namespace flux::index
