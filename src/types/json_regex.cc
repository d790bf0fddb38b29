#include "types/json_regex.h"

#include <absl/strings/ascii.h>
#include <fmt/core.h>

#include <algorithm>
#include <bit>

#include "base/text.h"

namespace flux::types::json {
namespace {

constexpr uint32_t kLastCode = 0x1FFFFF;  // that four bytes can spell

// The first and the last character of each range.
struct NamedClass {
  std::string_view name;
  char letter;  // of its escape; 0: it has none
  std::string_view ranges;
};
constexpr NamedClass kNamedClasses[] = {
    {"[:digit:]", 'd', "09"},   {"[:word:]", 'w', "09AZ__az"}, {"[:space:]", 's', "\t\r  "},
    {"[:alpha:]", 0, "AZaz"},   {"[:alnum:]", 0, "09AZaz"},    {"[:lower:]", 0, "az"},
    {"[:upper:]", 0, "AZ"},     {"[:xdigit:]", 0, "09AFaf"},   {"[:punct:]", 0, "!/:@[`{~"},
    {"[:blank:]", 0, "\t\t  "}, {"[:graph:]", 0, "!~"},        {"[:print:]", 0, " ~"}};

// Takes a character. A byte that begins none stands for itself. REQUIRES: at < text.size().
uint32_t take_code(std::string_view text, size_t& at) {
  const auto lead = static_cast<unsigned char>(text[at++]);
  const int bytes = std::countl_one(lead);
  if (bytes < 2 || bytes > 4) return lead;
  uint32_t code = lead & (0x7FU >> bytes);
  for (int i = 1; i < bytes && at < text.size() && (text[at] & 0xC0) == 0x80; ++i)
    code = code << 6 | static_cast<uint32_t>(text[at++] & 0x3F);
  return code;
}

bool is_in_word(std::string_view text, size_t at) {
  return at < text.size() && (absl::ascii_isalnum(static_cast<unsigned char>(text[at])) || text[at] == '_');
}

}  // namespace

// Jumps are relative, so the program of a part can be copied to any place.
class Regex::Compiler {
 public:
  Compiler(std::string_view pattern, Budget& budget) : pattern_(pattern), budget_(budget) {}

  Result<Regex> compile() && {
    if (pattern_.size() > kPatternBytesMax) return error(fmt::format("it may have {} bytes", kPatternBytesMax));
    budget_.spend(pattern_.size());
    FLUX_TRY(regex_.program_, take_alternatives({}, 0));
    if (at_ < pattern_.size()) return error("this ')' has no '('");
    return std::move(regex_);
  }

 private:
  struct Flags {
    bool ignores_case = false;
    bool has_lines = false;
    bool dot_takes_newline = false;
  };
  struct Times {
    size_t least = 0;
    std::optional<size_t> most = {};
  };

  Status error(std::string_view what) const {
    return invalid_argument(fmt::format("the regular expression is refused at offset {}: {}", at_, what));
  }
  bool is_at(std::string_view word) const { return pattern_.substr(at_).starts_with(word); }
  bool take(std::string_view word) { return is_at(word) && (at_ += word.size(), true); }
  static int length(const Program& program) { return static_cast<int>(program.size()); }

  Status append(Program& program, const Program& more) {
    if (!budget_.spend(1 + more.size() / 8) || program.size() + more.size() > kRegexInstructionsMax)
      return error(fmt::format("with its repetitions it may have {} parts", kRegexInstructionsMax));
    program.insert(program.end(), more.begin(), more.end());
    return {};
  }

  Result<Program> take_alternatives(Flags flags, size_t depth) {
    if (depth > kPatternDepthMax) return error(fmt::format("it may be nested {} deep", kPatternDepthMax));
    FLUX_TRY(Program program, take_sequence(flags, depth));
    while (take("|")) {
      FLUX_TRY(const Program other, take_sequence(flags, depth));
      Program either{{Op::kFork, length(program) + 2}};
      FLUX_RETURN_IF_ERROR(append(either, program));
      either.push_back({Op::kJump, length(other) + 1});
      FLUX_RETURN_IF_ERROR(append(either, other));
      program = std::move(either);
    }
    return program;
  }

  Result<Program> take_sequence(Flags& flags, size_t depth) {
    Program program;
    while (at_ < pattern_.size() && !is_at("|") && !is_at(")")) {
      FLUX_TRY(Program part, take_atom(flags, depth));
      while (is_at_repetition()) {
        FLUX_TRY(const Times times, take_times());
        take("?");  // whether there is a match does not depend on greed
        FLUX_TRY(part, repeat(part, times));
      }
      FLUX_RETURN_IF_ERROR(append(program, part));
    }
    return program;
  }

  // --- Repetitions ---

  bool is_at_repetition() const { return is_at("*") || is_at("+") || is_at("?") || is_at("{"); }

  std::optional<size_t> take_count() {
    std::optional<size_t> count;
    for (; at_ < pattern_.size() && pattern_[at_] >= '0' && pattern_[at_] <= '9'; ++at_)
      count = std::min(count.value_or(0) * 10 + static_cast<size_t>(pattern_[at_] - '0'), kRegexInstructionsMax + 1);
    return count;
  }

  Result<Times> take_times() {
    if (take("*")) return Times{0};
    if (take("+")) return Times{1};
    if (take("?")) return Times{0, 1};
    take("{");
    const std::optional<size_t> least = take_count();
    const std::optional<size_t> most = take(",") ? take_count() : least;
    if (!least || !take("}") || (most && *most < *least)) return error("expected {n}, {n,} or {n,m}");
    return Times{*least, most};
  }

  Result<Program> repeat(const Program& part, Times times) {
    Program program;
    for (size_t i = 0; i < times.most.value_or(std::max<size_t>(times.least, 1)); ++i) {
      if (i >= times.least) program.push_back({Op::kFork, length(part) + 1});
      FLUX_RETURN_IF_ERROR(append(program, part));
    }
    if (!times.most) program.push_back({Op::kFork, -length(part)});
    return program;
  }

  // --- Atoms ---

  Result<Program> take_atom(Flags& flags, size_t depth) {
    if (is_at_repetition()) return error("there is nothing to repeat");
    if (take("(")) return take_group(flags, depth);
    if (take("^")) return Program{{flags.has_lines ? Op::kLineBegin : Op::kTextBegin}};
    if (take("$")) return Program{{flags.has_lines ? Op::kLineEnd : Op::kTextEnd}};
    if (take("\\A")) return Program{{Op::kTextBegin}};
    if (take("\\z")) return Program{{Op::kTextEnd}};
    if (take("\\b")) return Program{{Op::kWordBorder}};
    if (take("\\B")) return Program{{Op::kNoWordBorder}};
    Set set;
    if (take(".")) {
      set = complement(flags.dot_takes_newline ? Set() : Set{{'\n', '\n'}});
    } else if (take("[")) {
      FLUX_TRY(set, take_class(flags));
    } else if (!take_class_escape(set)) {
      FLUX_TRY(const uint32_t code, take_character());
      set = tidy({{code, code}}, flags);
    }
    regex_.sets_.push_back(std::move(set));
    return Program{{Op::kTake, static_cast<int>(regex_.sets_.size()) - 1}};
  }

  // A group that has only flags sets those of the group around it.
  Result<Program> take_group(Flags& outer, size_t depth) {
    Flags flags = outer;
    if (take("?P<") || take("?<")) {
      while (is_in_word(pattern_, at_)) ++at_;
      if (!take(">")) return error("expected a name and '>'; looking behind is not supported");
    } else if (take("?")) {
      for (bool is_on = true; !take(":");) {
        if (take(")")) return outer = flags, Program();
        if (take("-")) is_on = false;
        bool* const flag = take("i")   ? &flags.ignores_case
                           : take("m") ? &flags.has_lines
                           : take("s") ? &flags.dot_takes_newline
                                       : nullptr;
        if (flag == nullptr) return error("expected the flags i, m or s; looking ahead is not supported");
        *flag = is_on;
      }
    }
    FLUX_TRY(Program program, take_alternatives(flags, depth + 1));
    if (!take(")")) return error("expected ')'");
    return program;
  }

  Result<uint32_t> take_character() {
    const bool is_escape = take("\\");
    if (at_ == pattern_.size()) return error("it ends too early");
    if (!is_escape || !absl::ascii_isalnum(static_cast<unsigned char>(pattern_[at_]))) return take_code(pattern_, at_);
    if (take("x")) return take_hexadecimal(2);
    if (take("u")) return take_hexadecimal(4);
    constexpr std::string_view kEscaped = "afnrtv", kMeant = "\a\f\n\r\t\v";
    const size_t place = kEscaped.find(pattern_[at_]);
    if (place == std::string_view::npos) return error("this escape is not supported");
    return ++at_, static_cast<uint32_t>(kMeant[place]);
  }

  // Takes so many digits, or up to six in braces.
  Result<uint32_t> take_hexadecimal(size_t digits) {
    const bool has_braces = take("{");
    const size_t begin = at_, end = std::min(at_ + (has_braces ? 6 : digits), pattern_.size());
    uint32_t code = 0;
    while (at_ < end && hex_digit(pattern_[at_]) >= 0)
      code = code << 4 | static_cast<uint32_t>(hex_digit(pattern_[at_++]));
    if (code <= kLastCode && (has_braces ? at_ > begin && take("}") : at_ == begin + digits)) return code;
    return error("expected the hexadecimal number of a character");
  }

  // --- Classes ---

  static Set set_of(const NamedClass& named) {
    Set set;
    for (size_t i = 0; i < named.ranges.size(); i += 2)
      set.push_back({static_cast<uint32_t>(named.ranges[i]), static_cast<uint32_t>(named.ranges[i + 1])});
    return set;
  }

  // These two return false if no such class is next.
  bool take_class_escape(Set& set) {
    for (const NamedClass& named : kNamedClasses) {
      if (named.letter == 0 || !is_at("\\")) break;
      if (take(std::string{'\\', named.letter})) return set = set_of(named), true;
      if (take(std::string{'\\', static_cast<char>(named.letter - 'a' + 'A')}))
        return set = complement(set_of(named)), true;
    }
    return false;
  }
  bool take_class_name(Set& set) {
    return std::ranges::any_of(
        kNamedClasses, [&](const NamedClass& named) { return take(named.name) && (set = set_of(named), true); });
  }

  // Takes what follows a '['.
  Result<Set> take_class(Flags flags) {
    const bool is_negated = take("^");
    Set set;
    do {
      if (Set named; take_class_escape(named) || take_class_name(named)) {
        set.insert(set.end(), named.begin(), named.end());
        continue;
      }
      if (is_at("[") || is_at("&&")) return error("classes cannot be nested or intersected");
      FLUX_TRY(const uint32_t first, take_character());
      FLUX_TRY(const uint32_t last, !is_at("-]") && take("-") ? take_character() : Result<uint32_t>(first));
      if (last < first) return error("this range is empty");
      set.push_back({first, last});
    } while (!take("]"));
    set = tidy(std::move(set), flags);
    return is_negated ? complement(set) : set;
  }

  // Makes a set of any ranges.
  static Set tidy(Set ranges, Flags flags) {
    for (size_t i = 0, count = ranges.size(); flags.ignores_case && i < count; ++i) {
      for (const uint32_t letter_a : {uint32_t{'a'}, uint32_t{'A'}}) {
        const uint32_t first = std::max(ranges[i].first, letter_a), last = std::min(ranges[i].last, letter_a + 25);
        if (first <= last) ranges.push_back({first ^ 0x20, last ^ 0x20});
      }
    }
    std::ranges::sort(ranges, {}, &Range::first);
    Set set;
    for (const Range& range : ranges) {
      if (set.empty() || set.back().last + 1 < range.first) set.push_back(range);
      set.back().last = std::max(set.back().last, range.last);
    }
    return set;
  }

  static Set complement(const Set& set) {
    Set others;
    uint32_t next = 0;
    for (const Range& range : set) {
      if (next < range.first) others.push_back({next, range.first - 1});
      next = range.last + 1;
    }
    if (next <= kLastCode) others.push_back({next, kLastCode});
    return others;
  }

  const std::string_view pattern_;
  Budget& budget_;
  size_t at_ = 0;
  Regex regex_;
};

Result<Regex> Regex::compile(std::string_view pattern, Budget& budget) { return Compiler(pattern, budget).compile(); }

// Whether a thread goes on to the next instruction without taking a character.
bool Regex::passes(Op op, std::string_view text, size_t at) {
  switch (op) {
    case Op::kTake:
    case Op::kJump:
      return false;
    case Op::kFork:
      return true;
    case Op::kTextBegin:
      return at == 0;
    case Op::kTextEnd:
      return at == text.size();
    case Op::kLineBegin:
      return at == 0 || text[at - 1] == '\n';
    case Op::kLineEnd:
      return at == text.size() || text[at] == '\n';
    case Op::kWordBorder:
    case Op::kNoWordBorder:
      return ((at > 0 && is_in_word(text, at - 1)) != is_in_word(text, at)) == (op == Op::kWordBorder);
  }
  return false;
}

// All threads take each character together, and an instruction has at most one thread (Thompson's method).
bool Regex::is_in(std::string_view text, Budget& budget) const {
  std::vector<size_t> visited_at(program_.size(), SIZE_MAX);
  std::vector<size_t> threads, takers;
  uint64_t visits = program_.size() / 8;
  for (size_t at = 0;;) {
    for (threads.push_back(0); !threads.empty(); ++visits) {
      const size_t place = threads.back();
      threads.pop_back();
      if (place == program_.size()) return budget.spend(1 + visits);
      if (std::exchange(visited_at[place], at) == at) continue;
      const auto [op, argument] = program_[place];
      if (op == Op::kTake) takers.push_back(place);
      if (op == Op::kFork || op == Op::kJump) threads.push_back(place + static_cast<size_t>(argument));
      if (passes(op, text, at)) threads.push_back(place + 1);
    }
    if (!budget.spend(1 + std::exchange(visits, 0)) || at == text.size()) return false;
    const uint32_t code = take_code(text, at);
    for (const size_t place : takers) {
      const Set& set = sets_[static_cast<size_t>(program_[place].argument)];
      const auto range = std::ranges::lower_bound(set, code, {}, &Range::last);
      if (range != set.end() && range->first <= code) threads.push_back(place + 1);
    }
    takers.clear();
  }
}

}  // namespace flux::types::json
