// A sorted set: a tree by score and member, and above kIndexedFrom members a hash table of the same items. Its contents
// are its members and the texts of their scores in turn.
//
//   element  the score (8), in bytes that have the order of the scores | the member
#pragma once

#include "types/buckets.h"
#include "types/tree.h"
#include "types/value.h"

namespace flux::types {

struct Scored {
  std::string_view member;
  double score = 0;
  static void fields(auto& self, auto& io) { io(self.member, self.score); }
};

// One end of a range of scores.
struct ScoreBound {
  double score = 0;
  bool is_open = false;  // the score itself is left out
  static void fields(auto& self, auto& io) { io(self.score, self.is_open); }
};

// One end of a range of members that all have the same score.
struct MemberBound {
  enum class Kind : uint8_t { kClosed = 1, kOpen = 2, kLowest = 3, kHighest = 4 };
  friend constexpr Kind last_of(Kind) { return Kind::kHighest; }
  Kind kind = Kind::kLowest;
  std::string_view member = {};
  static void fields(auto& self, auto& io) { io(self.kind, self.member); }
};

// No score is NaN. -0 is stored as 0.
class SortedSet final : public Collection {
 public:
  static constexpr api::ValueType kType = api::ValueType::kSortedSet;
  SortedSet(Context& context, std::string_view encoded_key, const Record* record);

  uint64_t size() const { return order_.size(); }
  std::optional<double> score_of(std::string_view member) const;
  // REQUIRES: the member has this score.
  uint64_t rank_of(Scored scored) const { return order_.rank(element_of(scored)); }
  Span span_of(ScoreBound low, ScoreBound high) const;
  Span span_of(MemberBound low, MemberBound high) const;

  using Visitor = absl::FunctionRef<void(Scored)>;
  // `visit` must not change this set.
  void visit(Span span, Direction direction, Visitor visit) const;
  // Visits some members from a place on, and returns the next place, or 0 after the last.
  uint32_t visit_from(uint32_t place, Visitor visit) const;

  // `old`: the result of score_of().
  void set(Scored scored, std::optional<double> old);
  // Returns whether the set had the member.
  bool remove(std::string_view member);
  void erase(Span span);

  std::string_view encoding() const override { return is_indexed_ || pages.has_parts() ? "skiplist" : "listpack"; }
  std::string export_piece(std::string_view cursor, size_t bytes, std::string& contents) override;
  void import_piece(std::string_view contents) override;
  std::optional<Record> finish() override;

 private:
  static constexpr uint64_t kIndexedFrom = 128;
  static constexpr size_t kScoreBytes = 8;
  static std::string element_of(Scored scored);
  static Scored scored_of(std::string_view element);
  // The number of members below a bound, or with `is_high` up to it.
  uint64_t rank_of(MemberBound bound, bool is_high) const;
  void index_all();

  Tree order_{pages, {.cutting = {.bytes_max = kScoreBytes + 80, .kept = kScoreBytes + 16}}};
  Buckets index_{pages, {.name_offset = kScoreBytes}};
  bool is_indexed_ = false;
};

}  // namespace flux::types
