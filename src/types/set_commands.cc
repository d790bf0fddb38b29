// The commands on sets.
#include <absl/container/flat_hash_set.h>

#include "types/pops.h"
#include "types/set.h"

namespace flux::types {
namespace {

template <bool adds>
struct SetChange {
  Words members;
  static void fields(auto& self, auto& io) { io(self.members); }
  static SetChange parse(Args& args) { return args.key(), SetChange{args.rest()}; }
  auto& named() { return members; }
  void run(Keys& keys, Answer& answer) const {
    Set& set = keys.open<Set>(0);
    const auto changed =
        std::ranges::count_if(members, [&](std::string_view each) { return adds ? set.add(each) : set.remove(each); });
    if (changed > 0) keys.save(set, adds ? "sadd" : "srem");
    answer.integer(changed);
  }
};

template <bool as_array>
struct SetHas {
  Words members;
  static void fields(auto& self, auto& io) { io(self.members); }
  static SetHas parse(Args& args) { return args.key(), SetHas{args.rest()}; }
  auto& named() { return members; }
  void run(Keys& keys, Answer& answer) const {
    const Set& set = keys.open<Set>(0);
    if (as_array || members.size() != 1) answer.array(members.size());
    for (const std::string_view member : members) answer.integer(set.contains(member));
  }
};

struct SetSize : NoFields {
  void run(Keys& keys, Answer& answer) const { answer.integer(keys.open<Set>(0).size()); }
};

void answer_members(const Set& set, AnswerKind kind, Answer& answer) {
  answer.begin(kind, set.size());
  set.visit_all([&](std::string_view member) { answer.string(member); });
}

struct SetMembers : NoFields {
  void run(Keys& keys, Answer& answer) const { answer_members(keys.open<Set>(0), AnswerKind::kSet, answer); }
};

struct SetPop {
  uint64_t seed = 0;
  std::optional<uint64_t> count;
  static void fields(auto& self, auto& io) { io(fixed(self.seed), self.count); }
  static SetPop parse(Args& args) { return args.key(), SetPop{args.seed(), parse_pop_count(args)}; }
  uint64_t elements() const { return count.value_or(1); }
  void run(Keys& keys, Answer& answer) const {
    Set& set = keys.open<Set>(0);
    const uint64_t taken = std::min(elements(), set.size());
    if (taken == 0) return count ? answer.begin(AnswerKind::kSet, 0) : answer.null();
    if (!keys.allows(taken)) return;
    if (count && taken == set.size()) return answer_members(set, AnswerKind::kSet, answer), keys.erase(0, "spop", 's');
    if (count) answer.begin(AnswerKind::kSet, taken);
    Rng rng(seed);
    for (uint64_t i = 0; i < taken && keys.ok(); ++i) {
      const std::string member = set.draw(rng);
      set.remove(member);
      answer.string(member);
    }
    keys.save(set, "spop");
  }
};

struct SetSample {
  Sample sample;
  static void fields(auto& self, auto& io) { io(self.sample); }
  static SetSample parse(Args& args) {
    args.key();
    if (args.left() > 1) args.fail();
    return {Sample::parse(args)};
  }
  uint64_t elements() const { return sample.elements(); }
  void run(Keys& keys, Answer& answer) const {
    const Set& set = keys.open<Set>(0);
    Rng rng(sample.seed);
    if (!sample.count) return set.size() > 0 ? answer.string(set.draw(rng)) : answer.null();
    const bool may_repeat = sample.may_repeat() && set.size() > 0;
    if (!may_repeat && elements() >= set.size()) return answer_members(set, AnswerKind::kArray, answer);
    if (!keys.allows(elements())) return;
    answer.array(elements());
    if (!may_repeat && elements() > set.size() / 3) {
      uint64_t wanted = elements(), left = set.size();
      return set.visit_all([&](std::string_view member) {
        if (left > 0 && rng.below(left--) < wanted) --wanted, answer.string(member);
      });
    }
    absl::flat_hash_set<std::string> seen;
    for (uint64_t drawn = 0; drawn < elements() && keys.ok();) {
      const std::string member = set.draw(rng);
      if (may_repeat || seen.insert(member).second) ++drawn, answer.string(member);
    }
  }
};

struct SetMove {
  std::string_view member;
  static void fields(auto& self, auto& io) { io(self.member); }
  static SetMove parse(Args& args) { return args.keys(2), SetMove{args.word()}; }
  void run(Keys& keys, Answer& answer) const {
    if (!keys.type(0)) return answer.integer(0);
    Set& source = keys.open<Set>(0);
    Set& destination = keys.open<Set>(1);
    answer.integer(source.contains(member));
    if (&source == &destination || !source.remove(member)) return;
    keys.save(source, "srem");
    if (destination.add(member)) keys.save(destination, "sadd");
  }
};

struct SetScan {
  Scan scan;
  static void fields(auto& self, auto& io) { io(self.scan); }
  static SetScan parse(Args& args) { return args.key(), SetScan{Scan::parse(args)}; }
  void run(Keys& keys, Answer& answer) const {
    const Set& set = keys.open<Set>(0);
    scan.answer_with(answer, [&](uint32_t place, const auto& take) {
      return set.visit_from(place, [&](std::string_view member) { take(member, std::nullopt); });
    });
  }
};

enum class Combination : uint8_t { kUnion, kIntersection, kDifference };

using Take = absl::FunctionRef<bool(std::string_view member)>;

// Returns the members that none of the sets has. A walk of a small set costs less than a question for each member.
Names without_members_of(Keys& keys, const Names& members, std::span<const Set* const> sets) {
  absl::flat_hash_set<std::string_view> kept(members.size());
  for (size_t i = 0; i < members.size(); ++i) keys.count(), kept.insert(members[i]);
  for (const Set* const set : sets) set->visit_all([&](std::string_view member) { kept.erase(member); });
  Names left;
  for (size_t i = 0; i < members.size(); ++i) {
    keys.count();
    if (kept.contains(members[i])) left.add(members[i]);
  }
  return left;
}

// Visits the members of `set` that all `others` have, or that none has. It asks for ever more of them at once.
void filter_set(Keys& keys, const Set& set, std::span<const Set* const> others, bool is_in_others, Take take) {
  uint32_t place = 0;
  for (size_t wanted = 16; keys.ok(); wanted = std::min<size_t>(32 * wanted, api::kElementsPerCommandMax)) {
    Names members;
    do place = set.visit_from(place, [&](std::string_view member) { members.add(member); });
    while (place != 0 && members.size() < wanted && !members.is_full());
    std::vector<const Set*> walked, asked;
    for (const Set* const other : others)
      (!is_in_others && other->size() < members.size() ? walked : asked).push_back(other);
    if (walked.size() == 1) asked.push_back(walked.front());
    if (walked.size() > 1) members = without_members_of(keys, members, walked);
    for (const Set* const other : asked) {
      if (members.size() == 0) break;
      const std::vector<bool> found = other->contains_each(members);
      Names left;
      for (size_t i = 0; i < members.size(); ++i) {
        keys.count();
        if (found[i] == is_in_others) left.add(members[i]);
      }
      members = std::move(left);
    }
    for (size_t i = 0; i < members.size(); ++i) {
      keys.count();
      if (!take(members[i])) return;
    }
    if (place == 0) return;
  }
}

// Visits each member of the combination of the keys from `first` on, until `take` returns false. A member of a union
// comes once for each set that has it.
void combine_sets(Keys& keys, size_t first, Combination how, Take take) {
  std::vector<const Set*> sets;
  for (size_t i = first; i < keys.size(); ++i) sets.push_back(&keys.open<Set>(i));
  if (sets.empty()) return;
  if (how == Combination::kIntersection) std::iter_swap(sets.begin(), std::ranges::min_element(sets, {}, &Set::size));
  const bool is_empty = how == Combination::kDifference && std::ranges::count(sets, sets.front()) > 1;
  absl::flat_hash_set<const Set*> seen;
  std::erase_if(sets, [&](const Set* set) { return !seen.insert(set).second; });
  const size_t walked = how == Combination::kUnion ? sets.size() : 1;
  for (const Set* const set : std::span(sets).first(walked)) {
    if (keys.allows(set->size()) && !is_empty)
      filter_set(keys, *set, std::span(sets).subspan(walked), how == Combination::kIntersection, take);
  }
}

template <Combination how>
struct SetCombine : NoFields {
  void run(Keys& keys, Answer& answer) const {
    const size_t opened = answer.open(AnswerKind::kSet);
    uint64_t count = 0;
    absl::flat_hash_set<std::string> seen;
    combine_sets(keys, 0, how, [&](std::string_view member) {
      if (how == Combination::kUnion && !seen.emplace(member).second) return true;
      return answer.string(member), keys.allows(++count);
    });
    answer.close(opened, count);
  }
};

template <Combination how>
struct SetStore : NoFields {
  void run(Keys& keys, Answer& answer) const {
    constexpr std::string_view kEvents[] = {"sunionstore", "sinterstore", "sdiffstore"};
    Set& result = keys.create<Set>(0);
    std::optional<Names> first_members = Names();
    const auto fill = [&] {
      if (first_members) result.fill(*std::exchange(first_members, std::nullopt));
      return keys.allows(result.size());
    };
    combine_sets(keys, 1, how, [&](std::string_view member) {
      if (!first_members || first_members->is_full() || member.size() > Set::kWholeBytesMax)
        return fill() && (result.add(member), keys.allows(result.size()));
      return first_members->add(member), true;
    });
    if (keys.ok()) fill();
    keys.save(result, kEvents[static_cast<size_t>(how)]);
    answer.integer(result.size());
  }
};

struct SetIntersectionSize {
  uint64_t limit = 0;
  static void fields(auto& self, auto& io) { io(self.limit); }
  static SetIntersectionSize parse(Args& args) {
    const uint64_t count = args.at_least(1, "numkeys should be greater than 0");
    if (count > args.left()) args.fail("Number of keys can't be greater than number of args");
    args.keys(count);
    SetIntersectionSize command;
    while (args.option("limit", 1)) command.limit = args.at_least(0, "LIMIT can't be negative");
    return command;
  }
  void run(Keys& keys, Answer& answer) const {
    uint64_t count = 0;
    combine_sets(keys, 0, Combination::kIntersection, [&](std::string_view) { return ++count != limit; });
    answer.integer(count);
  }
};

template <typename T>
Row row_of_sets(uint16_t number, std::string_view name, Memory memory, std::string_view summary) {
  return row<T, parse_keys<T>>(kVersion2, number, name, memory == kReads ? -2 : -3, kAllKeys, memory, kAll, summary,
                               memory == kReads ? "key ..." : "destination key ...");
}

}  // namespace

Rows set_rows() {
  using enum Combination;
  constexpr ClusterVersion v2 = kVersion2;
  return {
      row<SetChange<true>>(v2, 50, "sadd", -3, kOneKey, kGrows, kSmall, "Adds members to a set.", "key member ..."),
      row<SetChange<false>>(v2, 51, "srem", -3, kOneKey, kFrees, kSmall, "Removes members from a set.",
                            "key member ..."),
      row<SetHas<false>>(v2, 52, "sismember", 3, kOneKey, kReads, kSmall, "Tells whether a set has a member.",
                         "key member"),
      row<SetHas<true>>(v2, 53, "smismember", -3, kOneKey, kReads, kSmall, "Tells which of some members a set has.",
                        "key member ..."),
      row<SetSize, parse_keys<SetSize>>(v2, 54, "scard", 2, kOneKey, kReads, kSmall, "Counts the members of a set.",
                                        "key"),
      row<SetMembers, parse_keys<SetMembers>>(v2, 55, "smembers", 2, kOneKey, kReads, kAll,
                                              "Returns all members of a set.", "key"),
      row<SetPop>(v2, 56, "spop", -2, kOneKey, kFrees, kSome, "Removes and returns random members.", "key [count]"),
      row<SetSample>(v2, 57, "srandmember", -2, kOneKey, kReads, kSome, "Returns random members.", "key [count]"),
      row<SetMove>(v2, 58, "smove", 4, kTwoKeys, kFrees, kSmall, "Moves a member to another set.",
                   "source destination member"),
      row<SetScan>(v2, 59, "sscan", -3, kOneKey, kReads, kAll, "Returns the members of a set in pages.",
                   "key cursor [MATCH pattern] [COUNT count]"),
      row_of_sets<SetCombine<kUnion>>(60, "sunion", kReads, "Returns the union of sets."),
      row_of_sets<SetCombine<kIntersection>>(61, "sinter", kReads, "Returns the intersection of sets."),
      row_of_sets<SetCombine<kDifference>>(62, "sdiff", kReads, "Returns the members of a set that others lack."),
      row_of_sets<SetStore<kUnion>>(63, "sunionstore", kGrows, "Stores the union of sets."),
      row_of_sets<SetStore<kIntersection>>(64, "sinterstore", kGrows, "Stores the intersection of sets."),
      row_of_sets<SetStore<kDifference>>(65, "sdiffstore", kGrows, "Stores the members of a set that others lack."),
      row<SetIntersectionSize>(v2, 66, "sintercard", -3, kCountedKeys, kReads, kAll, "Counts the intersection of sets.",
                               "numkeys key ... [LIMIT limit]"),
  };
}

}  // namespace flux::types
