// The commands on one sorted set.
#include <absl/container/flat_hash_set.h>

#include <cmath>
#include <cstdlib>
#include <variant>

#include "base/text.h"
#include "types/pops.h"
#include "types/sorted_set.h"

namespace flux::types {
namespace {

using enum Direction;

struct SortedAdd {
  bool only_new = false, only_old = false, only_up = false, only_down = false, counts_changes = false, adds = false;
  Several<Scored> members;
  static void fields(auto& self, auto& io) {
    io(flags(self.only_new, self.only_old, self.only_up, self.only_down, self.counts_changes, self.adds), self.members);
  }
  static SortedAdd parse(Args& args) {
    args.key();
    SortedAdd add;
    add.adds = args.name() == "zincrby";
    const auto flag = [&](std::string_view name, bool& value) { return args.option(name) && (value = true); };
    while (flag("nx", add.only_new) || flag("xx", add.only_old) || flag("gt", add.only_up) ||
           flag("lt", add.only_down) || flag("ch", add.counts_changes) || flag("incr", add.adds)) {
    }
    if (args.done() || args.left() % 2 != 0) args.fail();
    if (add.only_new && add.only_old) args.fail("XX and NX options at the same time are not compatible");
    if (int{add.only_new} + int{add.only_up} + int{add.only_down} > 1)
      args.fail("GT, LT, and/or NX options at the same time are not compatible");
    if (add.adds && args.left() > 2) args.fail("INCR option supports a single increment-element pair");
    while (!args.done()) {
      const double score = args.score();
      add.members.push_back({args.word(), score});
    }
    return add;
  }
  auto& named() { return members; }
  void run(Keys& keys, Answer& answer) const {
    SortedSet& set = keys.open<SortedSet>(0);
    uint64_t added = 0, changed = 0;
    std::optional<double> last;
    for (auto [member, score] : members) {
      const std::optional<double> old = set.score_of(member);
      if (old ? only_new : only_old) continue;
      if (old && adds) score += *old;
      if (std::isnan(score)) return keys.fail("resulting score is not a number (NaN)");
      if (old && ((only_up && score <= *old) || (only_down && score >= *old))) continue;
      last = score;
      if (old == score) continue;
      set.set({member, score}, old);
      ++(old ? changed : added);
    }
    if (added + changed > 0) keys.save(set, adds ? "zincr" : "zadd");
    if (adds) return last ? answer.real(*last) : answer.null();
    answer.integer(counts_changes ? added + changed : added);
  }
};

struct SortedRemove {
  Words members;
  static void fields(auto& self, auto& io) { io(self.members); }
  static SortedRemove parse(Args& args) { return args.key(), SortedRemove{args.rest()}; }
  auto& named() { return members; }
  void run(Keys& keys, Answer& answer) const {
    SortedSet& set = keys.open<SortedSet>(0);
    const auto removed = std::ranges::count_if(members, [&](std::string_view each) { return set.remove(each); });
    if (removed > 0) keys.save(set, "zrem");
    answer.integer(removed);
  }
};

struct SortedSize : NoFields {
  void run(Keys& keys, Answer& answer) const { answer.integer(keys.open<SortedSet>(0).size()); }
};

template <bool as_array>
struct SortedScores {
  Words members;
  static void fields(auto& self, auto& io) { io(self.members); }
  static SortedScores parse(Args& args) { return args.key(), SortedScores{args.rest()}; }
  auto& named() { return members; }
  void run(Keys& keys, Answer& answer) const {
    const SortedSet& set = keys.open<SortedSet>(0);
    if (as_array || members.size() != 1) answer.array(members.size());
    for (const std::string_view member : members) {
      const std::optional<double> score = set.score_of(member);
      score ? answer.real(*score) : answer.null();
    }
  }
};

template <Direction direction>
struct SortedRank {
  std::string_view member;
  bool with_score = false;
  static void fields(auto& self, auto& io) { io(self.member, self.with_score); }
  static SortedRank parse(Args& args) {
    args.key();
    const SortedRank rank{args.word(), args.option("withscore")};
    if (!args.done()) args.fail_arity();
    return rank;
  }
  void run(Keys& keys, Answer& answer) const {
    const SortedSet& set = keys.open<SortedSet>(0);
    const std::optional<double> score = set.score_of(member);
    if (!score) return with_score ? answer.null_array() : answer.null();
    const uint64_t rank = set.rank_of({member, *score});
    if (with_score) answer.array(2);
    answer.integer(direction == kForward ? rank : set.size() - 1 - rank);
    if (with_score) answer.real(*score);
  }
};

// --- Ranges ----------------------------------------------------------------------------------------------------------

template <typename T>
struct Bounds {
  T low, high;
  static void fields(auto& self, auto& io) { io(self.low, self.high); }
};

// Redis takes all that strtod() does, even no digit at all.
ScoreBound parse_score_bound(Args& args, std::string_view word) {
  const bool is_open = word.starts_with('(');
  const std::string text(word.substr(is_open ? 1 : 0));
  char* end = nullptr;
  const double score = std::strtod(text.c_str(), &end);
  if (*end == '\0' && !std::isnan(score)) return {score, is_open};
  args.fail("min or max is not a float");
  return {};
}

MemberBound parse_member_bound(Args& args, std::string_view word) {
  using enum MemberBound::Kind;
  if (word.starts_with('[') || word.starts_with('(')) return {word.front() == '[' ? kClosed : kOpen, word.substr(1)};
  if (word != "-" && word != "+") args.fail("min or max not valid string range item");
  return {word == "-" ? kLowest : kHighest};
}

enum class By : uint8_t { kRank, kScore, kLex };

struct SortedRange {
  std::variant<Bounds<int64_t>, Bounds<ScoreBound>, Bounds<MemberBound>> bounds;
  static void fields(auto& self, auto& io) { io(self.bounds); }
  static SortedRange parse(Args& args, By by, std::string_view low, std::string_view high) {
    if (by == By::kScore) return {Bounds<ScoreBound>{parse_score_bound(args, low), parse_score_bound(args, high)}};
    if (by == By::kLex) return {Bounds<MemberBound>{parse_member_bound(args, low), parse_member_bound(args, high)}};
    const std::optional<int64_t> first = parse_integer(low), last = parse_integer(high);
    if (!first || !last) args.fail(Args::kNotInteger);
    return {Bounds<int64_t>{first.value_or(0), last.value_or(0)}};
  }
  // key min max
  static SortedRange parse(Args& args, By by) {
    args.key();
    const std::string_view low = args.word();
    return parse(args, by, low, args.word());
  }
  // `direction`: in which ranks count.
  Span span_in(const SortedSet& set, Direction direction = kForward) const {
    if (const auto* scores = std::get_if<1>(&bounds)) return set.span_of(scores->low, scores->high);
    if (const auto* members = std::get_if<2>(&bounds)) return set.span_of(members->low, members->high);
    const Span ranks = Span::of_indexes(std::get<0>(bounds).low, std::get<0>(bounds).high, set.size());
    return Span{0, set.size()}.limit(direction, ranks.first, ranks.count);
  }
};

template <By by>
struct SortedCount {
  SortedRange range;
  static void fields(auto& self, auto& io) { io(self.range); }
  static SortedCount parse(Args& args) { return {SortedRange::parse(args, by)}; }
  void run(Keys& keys, Answer& answer) const { answer.integer(range.span_in(keys.open<SortedSet>(0)).count); }
};

template <By by>
struct SortedRemoveRange {
  SortedRange range;
  static void fields(auto& self, auto& io) { io(self.range); }
  static SortedRemoveRange parse(Args& args) { return {SortedRange::parse(args, by)}; }
  uint64_t elements_among(uint64_t size) const {
    const auto* const ranks = std::get_if<Bounds<int64_t>>(&range.bounds);
    return ranks != nullptr ? Span::of_indexes(ranks->low, ranks->high, size).count : size;
  }
  void run(Keys& keys, Answer& answer) const {
    constexpr std::string_view kEvent = by == By::kRank    ? "zremrangebyrank"
                                        : by == By::kScore ? "zremrangebyscore"
                                                           : "zremrangebylex";
    SortedSet& set = keys.open<SortedSet>(0);
    const Span span = range.span_in(set);
    answer.integer(span.count);
    if (span.count == 0) return;
    if (span.count == set.size()) return keys.erase(0, kEvent, 'z');
    if (!keys.allows(span.count)) return;
    set.erase(span);
    keys.save(set, kEvent);
  }
};

struct SortedSelection {
  SortedRange range;
  Direction direction = kForward;
  bool with_scores = false;
  uint64_t skipped = 0;
  std::optional<uint64_t> most;
  static void fields(auto& self, auto& io) {
    io(self.range, self.direction, self.with_scores, self.skipped, self.most);
  }
  uint64_t elements() const {
    const auto* const ranks = std::get_if<Bounds<int64_t>>(&range.bounds);
    return ranks != nullptr ? Span::count_max(ranks->low, ranks->high) : most.value_or(UINT64_MAX);
  }

  // The older commands have their kind and direction in their names. ZRANGE and ZRANGESTORE take options.
  static SortedSelection parse_words(Args& args, std::optional<By> by, std::optional<Direction> direction,
                                     bool stores) {
    args.keys(stores ? 2 : 1);
    std::string_view low = args.word(), high = args.word();
    SortedSelection selection;
    int64_t limit = -1;
    while (!args.done()) {
      if (!stores && args.option("withscores")) {
        selection.with_scores = true;
      } else if (args.option("limit", 2)) {
        selection.skipped = static_cast<uint64_t>(args.integer());  // a negative one skips all
        limit = args.integer();
      } else if (!direction && args.option("rev")) {
        direction = kBackward;
      } else if (by) {
        args.fail();
      } else {
        by = args.either("bylex", "byscore") ? By::kLex : By::kScore;
      }
    }
    const bool is_by_rank = by.value_or(By::kRank) == By::kRank;
    if (limit != -1 && is_by_rank)
      args.fail("syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX");
    if (selection.with_scores && by == By::kLex)
      args.fail("syntax error, WITHSCORES not supported in combination with BYLEX");
    if (is_by_rank) selection.skipped = 0;
    if (limit >= 0) selection.most = static_cast<uint64_t>(limit);
    selection.direction = direction.value_or(kForward);
    if (selection.direction == kBackward && !is_by_rank) std::swap(low, high);
    selection.range = SortedRange::parse(args, by.value_or(By::kRank), low, high);
    return selection;
  }
  static SortedSelection parse(Args& args) { return parse_words(args, {}, {}, false); }
  template <By by, Direction fixed_direction>
  static SortedSelection parse_as(Args& args) {
    return parse_words(args, by, fixed_direction, false);
  }

  Span span_in(const SortedSet& set) const {
    return range.span_in(set, direction).limit(direction, skipped, most.value_or(UINT64_MAX));
  }
  void run(Keys& keys, Answer& answer) const {
    const SortedSet& set = keys.open<SortedSet>(0);
    const Span span = span_in(set);
    answer.begin(with_scores ? AnswerKind::kPairs : AnswerKind::kArray, span.count);
    set.visit(span, direction, [&](Scored each) {
      answer.string(each.member);
      if (with_scores) answer.real(each.score);
    });
  }
};

struct SortedRangeStore {
  SortedSelection selection;
  static void fields(auto& self, auto& io) { io(self.selection); }
  static SortedRangeStore parse(Args& args) { return {SortedSelection::parse_words(args, {}, {}, true)}; }
  void run(Keys& keys, Answer& answer) const {
    const SortedSet& source = keys.open<SortedSet>(1);
    const Span span = selection.span_in(source);
    if (!keys.allows(span.count)) return;
    SortedSet& result = keys.create<SortedSet>(0);
    source.visit(span, kForward, [&](Scored each) { result.set(each, {}); });
    keys.save(result, "zrangestore");
    answer.integer(span.count);
  }
};

// --- Pops and samples ------------------------------------------------------------------------------------------------

// Answers with each member and its score, in an array of their own if `nests`.
void pop_members(Keys& keys, SortedSet& set, Direction direction, uint64_t count, bool nests, Answer& answer) {
  if (count == 0 || !keys.allows(count)) return;
  const Span span = Span{0, set.size()}.limit(direction, 0, count);
  set.visit(span, direction, [&](Scored each) {
    if (nests) answer.array(2);
    answer.string(each.member);
    answer.real(each.score);
  });
  set.erase(span);
  keys.save(set, direction == kForward ? "zpopmin" : "zpopmax");
}

template <Direction direction>
struct SortedPop {
  std::optional<uint64_t> count;
  static void fields(auto& self, auto& io) { io(self.count); }
  static SortedPop parse(Args& args) { return args.key(), SortedPop{parse_pop_count(args)}; }
  uint64_t elements() const { return count.value_or(1); }
  void run(Keys& keys, Answer& answer) const {
    SortedSet& set = keys.open<SortedSet>(0);
    const uint64_t taken = std::min(elements(), set.size());
    count ? answer.begin(AnswerKind::kPairs, taken) : answer.array(2 * taken);
    pop_members(keys, set, direction, taken, false, answer);
  }
};

// Pops from the first sorted set that exists, and answers with its key, too.
struct SortedPopAny {
  Direction direction = kForward;
  std::optional<uint64_t> count;
  static void fields(auto& self, auto& io) { io(self.direction, self.count); }
  static SortedPopAny parse(Args& args) {
    parse_counted_keys(args);
    return {.direction = args.either("min", "max") ? kForward : kBackward, .count = parse_count_option(args)};
  }
  static SortedPopAny parse_blocking(Args& args) {
    const std::string_view timeout = args.word();
    const SortedPopAny pop = parse(args);
    block_on_keys(args, args.seconds(timeout), SortedSet::kType, "zadd", pop.elements());
    return pop;
  }
  template <Direction from>
  static SortedPopAny parse_one(Args& args) {
    args.keys(args.left() - 1);
    block_on_keys(args, args.seconds(args.word()), SortedSet::kType, "zadd");
    return {.direction = from, .count = {}};
  }
  uint64_t elements() const { return count.value_or(1); }
  void run(Keys& keys, Answer& answer) const {
    for (size_t i = 0; i < keys.size(); ++i) {
      SortedSet& set = keys.open<SortedSet>(i);
      if (set.size() == 0) continue;
      const uint64_t taken = std::min(elements(), set.size());
      answer.array(count ? 2 : 3);
      answer.string(keys.name(i));
      if (count) answer.array(taken);
      return pop_members(keys, set, direction, taken, count.has_value(), answer);
    }
    answer.null_array();
  }
};

struct SortedSample {
  Sample sample;
  bool with_scores = false;
  static void fields(auto& self, auto& io) { io(self.sample, self.with_scores); }
  static SortedSample parse(Args& args) {
    args.key();
    const SortedSample command{Sample::parse(args), args.option("withscores")};
    if (args.done() && command.with_scores && command.elements() > INT64_MAX / 2) args.fail("value is out of range");
    return command;
  }
  uint64_t elements() const { return sample.elements(); }
  void run(Keys& keys, Answer& answer) const {
    const SortedSet& set = keys.open<SortedSet>(0);
    if (!sample.count && set.size() == 0) return answer.null();
    const auto write = [&](Scored each) {
      answer.string(each.member);
      if (with_scores && sample.count) answer.real(each.score);
    };
    const uint64_t taken = sample.may_repeat() && set.size() > 0 ? elements() : std::min(elements(), set.size());
    if (sample.count) answer.begin(with_scores ? AnswerKind::kPairs : AnswerKind::kArray, taken);
    if (!sample.may_repeat() && taken == set.size()) return set.visit({0, taken}, kBackward, write);
    if (!keys.allows(taken)) return;
    // Floyd's algorithm draws ranks without repeating one.
    Rng rng(sample.seed);
    absl::flat_hash_set<uint64_t> seen;
    for (uint64_t i = 0; i < taken && keys.ok(); ++i) {
      const uint64_t highest = sample.may_repeat() ? set.size() - 1 : set.size() - taken + i;
      uint64_t rank = rng.below(highest + 1);
      if (!sample.may_repeat() && !seen.insert(rank).second) seen.insert(rank = highest);
      set.visit({rank, 1}, kForward, write);
    }
  }
};

struct SortedScan {
  Scan scan;
  static void fields(auto& self, auto& io) { io(self.scan); }
  static SortedScan parse(Args& args) { return args.key(), SortedScan{Scan::parse(args)}; }
  void run(Keys& keys, Answer& answer, bool omits_scores = false) const {
    const SortedSet& set = keys.open<SortedSet>(0);
    scan.answer_with(answer, [&](uint32_t place, const auto& take) {
      return set.visit_from(
          place, [&](Scored each) { take(each.member, omits_scores ? std::nullopt : std::optional(each.score)); });
    });
  }
};

// ZSCAN with NOSCORES.
struct SortedScanOfMembers {
  SortedScan plain;
  bool omits_scores = false;
  static void fields(auto& self, auto& io) { io(self.plain, self.omits_scores); }
  static SortedScanOfMembers parse(Args& args) {
    args.key();
    SortedScanOfMembers command;
    command.plain.scan = Scan::parse_words(args, &command.omits_scores);
    return command;
  }
  void run(Keys& keys, Answer& answer) const { plain.run(keys, answer, omits_scores); }
};

template <By by, Direction direction>
Row row_of_range(uint16_t number, std::string_view name, std::string_view summary, std::string_view syntax) {
  return row<SortedSelection, SortedSelection::parse_as<by, direction>>(kVersion2, number, name, -4, kOneKey, kReads,
                                                                        kAll, summary, syntax);
}

}  // namespace

Rows sorted_set_rows() {
  using enum By;
  constexpr ClusterVersion v2 = kVersion2;
  return {
      row<SortedAdd>(v2, 70, "zadd", -4, kOneKey, kGrows, kSmall, "Adds members to a sorted set, or sets their scores.",
                     "key [NX|XX] [GT|LT] [CH] [INCR] (score member) ..."),
      row<SortedAdd>(v2, 71, "zincrby", 4, kOneKey, kGrows, kSmall, "Adds to the score of a member.",
                     "key increment member"),
      row<SortedRemove>(v2, 72, "zrem", -3, kOneKey, kFrees, kSmall, "Removes members from a sorted set.",
                        "key member ..."),
      row<SortedSize, parse_keys<SortedSize>>(v2, 73, "zcard", 2, kOneKey, kReads, kSmall, "Counts the members.",
                                              "key"),
      row<SortedScores<false>>(v2, 74, "zscore", 3, kOneKey, kReads, kSmall, "Returns the score of a member.",
                               "key member"),
      row<SortedScores<true>>(v2, 75, "zmscore", -3, kOneKey, kReads, kSmall, "Returns the scores of members.",
                              "key member ..."),
      row<SortedRank<kForward>>(v2, 76, "zrank", -3, kOneKey, kReads, kSmall, "Returns a rank, from the lowest score.",
                                "key member [WITHSCORE]"),
      row<SortedRank<kBackward>>(v2, 77, "zrevrank", -3, kOneKey, kReads, kSmall,
                                 "Returns a rank, from the highest score.", "key member [WITHSCORE]"),
      row<SortedCount<kScore>>(v2, 78, "zcount", 4, kOneKey, kReads, kSmall, "Counts the members between two scores.",
                               "key min max"),
      row<SortedCount<kLex>>(v2, 79, "zlexcount", 4, kOneKey, kReads, kSmall, "Counts the members between two names.",
                             "key min max"),
      row<SortedSelection>(v2, 80, "zrange", -4, kOneKey, kReads, kAll, "Returns a range by rank, score or name.",
                           "key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]"),
      row_of_range<kRank, kBackward>(81, "zrevrange", "Returns a range by rank, from the highest score.",
                                     "key start stop [WITHSCORES]"),
      row_of_range<kScore, kForward>(82, "zrangebyscore", "Returns the members between two scores.",
                                     "key min max [WITHSCORES] [LIMIT offset count]"),
      row_of_range<kScore, kBackward>(83, "zrevrangebyscore", "Returns the members between two scores, in reverse.",
                                      "key max min [WITHSCORES] [LIMIT offset count]"),
      row_of_range<kLex, kForward>(84, "zrangebylex", "Returns the members between two names.",
                                   "key min max [LIMIT offset count]"),
      row_of_range<kLex, kBackward>(85, "zrevrangebylex", "Returns the members between two names, in reverse.",
                                    "key max min [LIMIT offset count]"),
      row<SortedRangeStore>(v2, 86, "zrangestore", -5, kTwoKeys, kGrows, kAll, "Stores a range of a sorted set.",
                            "destination source start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count]"),
      row<SortedRemoveRange<kRank>>(v2, 87, "zremrangebyrank", 4, kOneKey, kFrees, kAll, "Removes a range by rank.",
                                    "key start stop"),
      row<SortedRemoveRange<kScore>>(v2, 88, "zremrangebyscore", 4, kOneKey, kFrees, kAll, "Removes a range by score.",
                                     "key min max"),
      row<SortedRemoveRange<kLex>>(v2, 89, "zremrangebylex", 4, kOneKey, kFrees, kAll, "Removes a range by name.",
                                   "key min max"),
      row<SortedPop<kForward>>(v2, 90, "zpopmin", -2, kOneKey, kFrees, kSome,
                               "Pops the members with the lowest scores.", "key [count]"),
      row<SortedPop<kBackward>>(v2, 91, "zpopmax", -2, kOneKey, kFrees, kSome,
                                "Pops the members with the highest scores.", "key [count]"),
      row<SortedPopAny>(v2, 92, "zmpop", -4, kCountedKeys, kFrees, kSome, "Pops from the first sorted set that exists.",
                        "numkeys key ... (MIN|MAX) [COUNT count]"),
      row<SortedPopAny, SortedPopAny::parse_blocking>(v2, 93, "bzmpop", -5, kCountedKeys, kFrees, kSome,
                                                      "Like ZMPOP, but waits for a member.",
                                                      "timeout numkeys key ... (MIN|MAX) [COUNT count]"),
      row<SortedPopAny, SortedPopAny::parse_one<kForward>>(v2, 94, "bzpopmin", -3, kKeysThenTimeout, kFrees, kSome,
                                                           "Pops the member with the lowest score, or waits for one.",
                                                           "key ... timeout"),
      row<SortedPopAny, SortedPopAny::parse_one<kBackward>>(v2, 95, "bzpopmax", -3, kKeysThenTimeout, kFrees, kSome,
                                                            "Pops the member with the highest score, or waits for one.",
                                                            "key ... timeout"),
      row<SortedSample>(v2, 96, "zrandmember", -2, kOneKey, kReads, kSome, "Returns random members of a sorted set.",
                        "key [count [WITHSCORES]]"),
      row<SortedScan>(v2, 97, "zscan", -3, kOneKey, kReads, kAll, "Returns the members and their scores in pages.",
                      "key cursor [MATCH pattern] [COUNT count]"),
      row<SortedScanOfMembers>(kVersion3, 230, "zscan", -3, kOneKey, kReads, kAll,
                               "Returns the members and their scores in pages.",
                               "key cursor [MATCH pattern] [COUNT count] [NOSCORES]"),
  };
}

}  // namespace flux::types
