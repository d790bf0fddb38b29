// The question of an api::IndexRequest to a group, and the group's answer (docs/formats/indexes.md).
#pragma once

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
  static void fields(auto& self, auto& io) { io(self.key, self.rank, self.parts); }
};

// Counts the keys that meet a condition, and returns the first ones.
struct Lookup {
  Condition condition;
  std::optional<uint32_t> sort_by = {};  // the place of a field. Keys without a value come last
  bool is_descending = false;
  std::string after = {};  // a rank
  uint64_t limit = 0;      // at most kMatchesMax
  bool wants_documents = false;
  std::vector<Part> parts = {};  // empty: the whole document
  bool takes_unbuilt = false;    // also counts while the index is being built
  // Ranks by encoded key, and ends at the limit without a count. REQUIRES: the condition has no cover.
  bool only_lists = false;
  static void fields(auto& self, auto& io) {
    io(self.condition, self.sort_by, self.after, self.limit, self.parts,
       flags(self.is_descending, self.wants_documents, self.takes_unbuilt, self.only_lists));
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

struct GroupAnswer {
  Ranges served = {};  // the encoded keys that the answer is about
  bool is_built = false;
  uint64_t built_percent = 0;  // an estimate
  uint64_t total = 0;          // of the matches; Audit: of the keys that the index should have
  uint64_t bad = 0;            // see Row::is_bad; counted only if the condition has no cover
  std::vector<Match> matches = {};
  std::vector<std::string> faults = {};  // unless is_built: why building has stopped, if it has
  std::string cursor = {};               // empty: nothing is left
  static void fields(auto& self, auto& io) {
    io(self.served, self.is_built, self.built_percent, self.total, self.bad, self.matches, self.faults, self.cursor);
  }
};

}  // namespace flux::index
