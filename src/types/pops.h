// The arguments that the commands on lists, sets and sorted sets share.
#pragma once

#include <charconv>

#include "base/glob.h"
#include "types/row.h"

namespace flux::types {

inline uint64_t amount_of(int64_t number) {
  return number < 0 ? -static_cast<uint64_t>(number) : static_cast<uint64_t>(number);
}

// [count]
inline std::optional<uint64_t> parse_pop_count(Args& args) {
  if (args.left() > 1) args.fail();
  return args.done() ? std::nullopt : std::optional(args.at_least(0, "value is out of range, must be positive"));
}

// numkeys key [key ...]
inline void parse_counted_keys(Args& args) { args.keys(args.at_least(1, "numkeys should be greater than 0")); }

// [COUNT count]
inline uint64_t parse_count_option(Args& args) {
  return args.option("count", 1) ? args.at_least(1, "count should be greater than 0") : 1;
}

// Lets a command wait for any of the keys that it has so far.
inline void block_on_keys(Args& args, Millis timeout, api::ValueType type, std::string_view undo, uint64_t count = 1) {
  args.blocking = Blocking{
      .timeout = timeout, .wanted = {args.found_keys().size(), Wanted{.type = type}}, .undo = undo, .count = count};
}

// [count]
struct Sample {
  uint64_t seed = 0;
  std::optional<int64_t> count;
  static void fields(auto& self, auto& io) { io(fixed(self.seed), self.count); }
  static Sample parse(Args& args) {
    return {args.seed(), args.done() ? std::nullopt : std::optional(args.negatable())};
  }
  bool may_repeat() const { return count && *count < 0; }
  uint64_t elements() const { return amount_of(count.value_or(1)); }
};

// cursor [MATCH pattern] [COUNT count]
struct Scan {
  uint64_t cursor = 0;
  uint64_t count = 10;
  std::optional<std::string_view> pattern;
  static void fields(auto& self, auto& io) { io(self.cursor, self.count, self.pattern); }
  static Scan parse(Args& args) { return parse_words(args, nullptr); }
  // `omits_scores`: null unless NOSCORES is an option.
  static Scan parse_words(Args& args, bool* omits_scores) {
    Scan scan;
    const std::string_view number = args.word();
    const auto [end, error] = std::from_chars(number.begin(), number.end(), scan.cursor);
    if (error != std::errc() || end != number.end()) args.fail("invalid cursor");
    while (!args.done()) {
      if (args.option("match", 1)) {
        scan.pattern = args.word();
        if (scan.pattern->size() > kPatternBytesMax) args.fail("the pattern is too long");
      } else if (args.option("noscores")) {
        omits_scores != nullptr ? void(*omits_scores = true) : args.fail("NOSCORES option can only be used in ZSCAN");
      } else if (args.option("novalues")) {
        args.fail("NOVALUES option can only be used in HSCAN");
      } else if (const int64_t most = args.option("count", 1) ? args.integer() : 0; most >= 1) {
        scan.count = static_cast<uint64_t>(most);
      } else {
        args.fail();
      }
    }
    return scan;
  }

  // Answers with a page. `visit_from(place, take)` passes the members of a bucket, with their scores if they have
  // some, to `take`, and returns the next place.
  void answer_with(Answer& answer, auto visit_from) const {
    std::vector<std::string> found;
    uint64_t seen = 0, work = 0;
    const size_t pattern_bytes = pattern ? pattern->size() : 0;
    const auto take = [&](std::string_view member, std::optional<double> score) {
      ++seen, work += member.size() * (1 + pattern_bytes);  // a match may take the product of both sizes
      if (pattern && (pattern_bytes > kPatternBytesMax || !glob_match(*pattern, member))) return;
      found.emplace_back(member);
      if (score) found.push_back(answer.digits_of(*score));
    };
    auto place = static_cast<uint32_t>(cursor);
    do place = visit_from(place, take);
    while (place != 0 && seen < std::min<uint64_t>(count, api::kScanKeysMax) && work < api::kScanBytesTarget);
    answer.array(2);
    answer.string(std::to_string(place));
    answer.array(found.size());
    for (const std::string& each : found) answer.string(each);
  }
};

}  // namespace flux::types
