// The commands that combine sorted sets. A set counts as a sorted set whose scores are 1.
#include <absl/container/flat_hash_map.h>
#include <fmt/core.h>

#include <algorithm>
#include <cmath>

#include "types/row.h"
#include "types/set.h"
#include "types/sorted_set.h"

namespace flux::types {
namespace {

enum class Algebra : uint8_t { kUnion, kIntersection, kDifference };
enum class Output : uint8_t { kAnswer, kStore, kCount };
enum class Aggregate : uint8_t { kSum = 1, kMin = 2, kMax = 3 };
constexpr Aggregate last_of(Aggregate) { return Aggregate::kMax; }

double or_zero(double score) { return std::isnan(score) ? 0 : score; }

double aggregate(Aggregate how, double total, double score) {
  if (how == Aggregate::kSum) return or_zero(total + score);
  return (how == Aggregate::kMin ? score < total : score > total) ? score : total;
}

struct Source {
  const Set* plain = nullptr;
  const SortedSet* sorted = nullptr;
  double weight = 1;
  size_t place = 0;

  uint64_t size() const { return plain != nullptr ? plain->size() : sorted->size(); }
  std::optional<double> score_of(std::string_view member) const {
    if (plain == nullptr) return sorted->score_of(member);
    return plain->contains(member) ? std::optional(1.0) : std::nullopt;
  }
  void visit(SortedSet::Visitor take) const {
    if (plain == nullptr) return sorted->visit({0, size()}, Direction::kForward, take);
    plain->visit_all([&](std::string_view member) { take({member, 1}); });
  }
  // Visits some members from a place on, and returns the next place, or 0 after the last.
  uint32_t visit_from(uint32_t from, SortedSet::Visitor take) const {
    if (plain == nullptr) return sorted->visit_from(from, take);
    return plain->visit_from(from, [&](std::string_view member) { take({member, 1}); });
  }
  bool is_same_as(const Source& other) const { return plain == other.plain && sorted == other.sorted; }
};

void drop_members_of(Keys& keys, std::span<const Source> sources,
                     std::vector<std::pair<double, std::string>>& members) {
  absl::flat_hash_map<std::string_view, size_t> places(members.size());
  for (size_t i = 0; i < members.size(); ++i) keys.count(), places.emplace(members[i].second, i);
  std::vector<bool> is_dropped(members.size());
  for (const Source& source : sources) {
    source.visit([&](Scored each) {
      if (const auto place = places.find(each.member); place != places.end()) is_dropped[place->second] = true;
    });
  }
  size_t kept = 0;
  for (size_t i = 0; i < members.size(); ++i) {
    keys.count();
    if (!is_dropped[i]) members[kept++].swap(members[i]);
  }
  members.resize(kept);
}

struct Combining {
  Several<double> weights;
  Aggregate how = Aggregate::kSum;
  bool with_scores = false;
  uint64_t limit = 0;
  bool counts = false;  // AGGREGATE COUNT: a sum in which each score is 1. Only SortedCombineOrCount stores it
  static void fields(auto& self, auto& io) { io(self.weights, self.how, self.with_scores, self.limit); }

  static Combining parse(Args& args, Algebra algebra, Output output, bool may_count = false) {
    if (output == Output::kStore) args.key();
    const int64_t given = args.integer();
    if (given < 1) args.fail(fmt::format("at least 1 input key is needed for '{}' command", args.name()));
    const auto count = static_cast<size_t>(given);
    args.keys(count);
    const bool has_scores = algebra != Algebra::kDifference && output != Output::kCount;
    Combining combining;
    while (!args.done()) {
      if (has_scores && args.option("weights", count)) {
        combining.weights.resize(count);
        for (double& weight : combining.weights) weight = args.score("weight value is not a float");
      } else if (has_scores && args.option("aggregate", 1)) {
        combining.counts = may_count && args.option("count");
        combining.how = combining.counts || args.option("sum") ? Aggregate::kSum
                        : args.either("min", "max")            ? Aggregate::kMin
                                                               : Aggregate::kMax;
      } else if (output == Output::kAnswer && args.option("withscores")) {
        combining.with_scores = true;
      } else if (output == Output::kCount && args.option("limit", 1)) {
        combining.limit = args.at_least(0, "LIMIT can't be negative");
      } else {
        args.fail();
      }
    }
    return combining;
  }

  // Sums are rounded, so their order matters. It is that of Redis: the smallest source first.
  std::vector<Source> open_sources(Keys& keys, size_t first, Algebra algebra) const {
    std::vector<Source> sources;
    for (size_t i = first; i < keys.size(); ++i) {
      Source& source =
          sources.emplace_back(Source{.weight = i - first < weights.size() ? weights[i - first] : 1, .place = i});
      keys.type(i) == Set::kType ? void(source.plain = &keys.open<Set>(i))
                                 : void(source.sorted = &keys.open<SortedSet>(i));
    }
    const auto order = [](const Source& each) { return std::pair(each.size(), each.place); };
    if (algebra != Algebra::kDifference) std::ranges::sort(sources, {}, order);
    return sources;
  }

  double weighted(double score, const Source& source) const { return counts ? source.weight : score * source.weight; }

  // Stops at the limit.
  uint64_t count_intersection(Keys& keys) const {
    const std::vector<Source> sources = open_sources(keys, 0, Algebra::kIntersection);
    if (sources.empty() || !keys.allows(sources.front().size())) return 0;
    const uint64_t most = limit == 0 ? UINT64_MAX : limit;
    uint64_t count = 0;
    const auto take = [&](Scored each) {
      const auto has_it = [&](const Source& other) { return other.score_of(each.member).has_value(); };
      if (count < most && std::ranges::all_of(std::span(sources).subspan(1), has_it)) ++count;
    };
    uint32_t place = 0;
    do place = sources.front().visit_from(place, take);
    while (place != 0 && count < most);
    return count;
  }

  // Returns the scores and the members of the result, in order.
  std::vector<std::pair<double, std::string>> combine(Keys& keys, size_t first, Algebra algebra) const {
    const std::vector<Source> sources = open_sources(keys, first, algebra);
    std::vector<std::pair<double, std::string>> result;
    if (sources.empty() || !keys.allows(sources.front().size())) return result;
    const auto is_first = [&](const Source& source) { return source.is_same_as(sources.front()); };
    if (algebra == Algebra::kDifference && std::ranges::count_if(sources, is_first) > 1) return result;
    if (algebra == Algebra::kUnion) {
      // Growing would move all members at once, and `places` points into them.
      uint64_t most = 0;
      for (const Source& source : sources) most = std::min(most + source.size(), api::kElementsPerCommandMax + 1);
      result.reserve(most);
      absl::flat_hash_map<std::string_view, size_t> places(most);  // its order would make the counted work differ
      for (const Source& source : sources) {
        if (!keys.allows(source.size())) break;
        source.visit([&](Scored each) {
          const double score = or_zero(weighted(each.score, source));
          if (const auto place = places.find(each.member); place != places.end()) {
            result[place->second].first = aggregate(how, result[place->second].first, score);
          } else if (result.size() < most) {
            result.emplace_back(score, each.member);
            places.emplace(result.back().second, result.size() - 1);
            keys.allows(result.size());
          }
        });
      }
    } else {
      // In a difference, a walk of the small sources costs less than a question to each of them for each member.
      std::vector<Source> asked(sources.begin() + 1, sources.end()), walked;
      const auto is_small = [&](const Source& each) { return each.size() < sources.front().size(); };
      if (algebra == Algebra::kDifference && std::ranges::count_if(asked, is_small) > 1) {
        std::ranges::copy_if(asked, std::back_inserter(walked), is_small);
        std::erase_if(asked, is_small);
      }
      result.reserve(sources.front().size());
      sources.front().visit([&](Scored each) {
        double total = or_zero(weighted(each.score, sources.front()));
        for (const Source& other : asked) {
          const std::optional<double> score = other.score_of(each.member);
          if (score.has_value() == (algebra == Algebra::kDifference)) return;
          if (score) total = aggregate(how, total, weighted(*score, other));
        }
        result.emplace_back(total, each.member);
      });
      if (!walked.empty()) drop_members_of(keys, walked, result);
    }
    keys.sort(result);
    return result;
  }
};

template <Algebra algebra, Output output>
struct SortedCombine {
  Combining combining;
  static void fields(auto& self, auto& io) { io(self.combining); }
  static SortedCombine parse(Args& args) { return {Combining::parse(args, algebra, output)}; }
  void run(Keys& keys, Answer& answer) const {
    if (output == Output::kCount) return answer.integer(combining.count_intersection(keys));
    const auto members = combining.combine(keys, output == Output::kStore ? 1 : 0, algebra);
    if (output == Output::kStore) {
      constexpr std::string_view kEvents[] = {"zunionstore", "zinterstore", "zdiffstore"};
      SortedSet& result = keys.create<SortedSet>(0);
      for (const auto& [score, member] : members) result.set({member, score}, {});
      keys.save(result, kEvents[static_cast<size_t>(algebra)]);
      return answer.integer(members.size());
    }
    answer.begin(combining.with_scores ? AnswerKind::kPairs : AnswerKind::kArray, members.size());
    for (const auto& [score, member] : members) {
      answer.string(member);
      if (combining.with_scores) answer.real(score);
    }
  }
};

template <Algebra algebra, Output output>
struct SortedCombineOrCount : SortedCombine<algebra, output> {
  static void fields(auto& self, auto& io) { io(self.combining, self.combining.counts); }
  static SortedCombineOrCount parse(Args& args) { return {{Combining::parse(args, algebra, output, true)}}; }
};

// Returns the row that adds AGGREGATE COUNT to an older one.
template <Algebra algebra, Output output>
Row row_with_count(uint16_t number, const Row& older) {
  return row<SortedCombineOrCount<algebra, output>>(
      kVersion3, number, older.name, older.arity, older.keys, older.memory, older.work, older.summary,
      output == Output::kStore ? "destination numkeys key ... [WEIGHTS weight ...] [AGGREGATE (SUM|MIN|MAX|COUNT)]"
                               : "numkeys key ... [WEIGHTS weight ...] [AGGREGATE (SUM|MIN|MAX|COUNT)] [WITHSCORES]");
}

template <Algebra algebra, Output output>
Row row_of_algebra(uint16_t number, std::string_view name, std::string_view summary, std::string_view syntax = {}) {
  constexpr bool kStores = output == Output::kStore;
  return row<SortedCombine<algebra, output>>(kVersion2, number, name, kStores ? -4 : -3,
                                             kStores ? kKeyThenCounted : kCountedKeys, kStores ? kGrows : kReads, kAll,
                                             summary, syntax);
}

}  // namespace

Rows sorted_set_algebra_rows() {
  using enum Algebra;
  using enum Output;
  const Row zunion = row_of_algebra<kUnion, kAnswer>(98, "zunion", "Returns the union of sorted sets.");
  const Row zinter = row_of_algebra<kIntersection, kAnswer>(99, "zinter", "Returns the intersection of sorted sets.");
  const Row zunionstore = row_of_algebra<kUnion, kStore>(101, "zunionstore", "Stores the union of sorted sets.");
  const Row zinterstore =
      row_of_algebra<kIntersection, kStore>(102, "zinterstore", "Stores the intersection of sorted sets.");
  return {
      zunion,
      zinter,
      zunionstore,
      zinterstore,
      row_with_count<kUnion, kAnswer>(232, zunion),
      row_with_count<kIntersection, kAnswer>(233, zinter),
      row_with_count<kUnion, kStore>(234, zunionstore),
      row_with_count<kIntersection, kStore>(235, zinterstore),
      row_of_algebra<kDifference, kAnswer>(100, "zdiff", "Returns the members of a sorted set that others lack.",
                                           "numkeys key ... [WITHSCORES]"),
      row_of_algebra<kDifference, kStore>(103, "zdiffstore", "Stores the members of a sorted set that others lack.",
                                          "destination numkeys key ..."),
      row_of_algebra<kIntersection, kCount>(104, "zintercard", "Counts the intersection of sorted sets.",
                                            "numkeys key ... [LIMIT limit]"),
  };
}

}  // namespace flux::types
