// The parser of paths. json_find.cc follows them.
#include "types/json_path.h"

#include <fmt/core.h>

#include <charconv>

#include "types/json.h"
#include "types/json_scanner.h"

namespace flux::types::json {
namespace {

class PathParser {
 public:
  PathParser(std::string_view text, ClusterVersion version) : scanner_{text}, version_(version) {}

  Result<JsonPath> parse() && {
    const std::string_view text = scanner_.text;
    if (text.size() > kPathBytesMax) return error(fmt::format("a path may have {} bytes", kPathBytesMax));
    JsonPath path{.steps = {}, .is_legacy = JsonPath::is_legacy_text(text)};
    if (text == ".") return path;
    if (!path.is_legacy) scanner_.take("$");
    if (path.is_legacy && !is_at(".") && !is_at("[")) FLUX_RETURN_IF_ERROR(take_name(path.steps.emplace_back(), 0));
    FLUX_RETURN_IF_ERROR(take_steps(path.steps, 0));
    if (scanner_.at < text.size()) return error("expected '.' or '['");
    return path;
  }

 private:
  using Test = Filter::Test;

  Status error(std::string_view what) const {
    return invalid_argument(fmt::format("the JSON path is malformed at offset {}: {}", scanner_.at, what));
  }
  std::string_view rest() const { return scanner_.text.substr(scanner_.at); }
  std::string_view taken_since(size_t begin) const { return scanner_.text.substr(begin, scanner_.at - begin); }
  bool is_at(std::string_view word) const { return rest().starts_with(word); }
  // These two skip spaces first.
  bool take(std::string_view word) { return scanner_.skip_spaces(), scanner_.take(word); }
  bool is_at_string() { return scanner_.skip_spaces(), is_at("'") || is_at("\""); }

  // `depth`: the number of filters and parentheses around the steps.
  Status take_steps(std::vector<Step>& steps, size_t depth) {
    while (is_at(".") || is_at("[")) {
      Step& step = steps.emplace_back();
      step.descends = scanner_.take("..");
      if (!step.descends) scanner_.take(".");
      const bool has_brackets = scanner_.take("[");
      FLUX_RETURN_IF_ERROR(has_brackets ? take_choice(step, depth) : take_name(step, depth));
      if (has_brackets && !take("]")) return error("expected ']'");
    }
    return {};
  }

  Status take_name(Step& step, size_t depth) {
    const std::string_view name = rest().substr(0, rest().find_first_of(depth == 0 ? ".[" : ".[]()<>=!&|,'\" \t\r\n"));
    if (name.empty()) return error("expected a name");
    scanner_.at += name.size();
    if (name != "*") step.choice = Step::Names{std::string(name)};
    return {};
  }

  Status take_choice(Step& step, size_t depth) {
    if (take("*")) return {};
    if (take("?")) {
      scanner_.skip_spaces();
      const bool opens_at_once = is_at("(") && version_ >= kVersion4;
      filter_begin_ = opens_at_once ? scanner_.at : SIZE_MAX;
      return take_any(step.choice.emplace<Filter>(), depth + 1);
    }
    if (is_at_string()) {
      Step::Names& names = step.choice.emplace<Step::Names>();
      do {
        FLUX_TRY(names.emplace_back(), take_string());
      } while (take(","));
      return {};
    }
    std::optional<int64_t> place = take_integer();
    if (take(":")) return take_slice(step.choice.emplace<Step::Slice>(), place.value_or(0));
    for (Step::Places& places = step.choice.emplace<Step::Places>(); place; place = take_integer()) {
      places.push_back(*place);
      if (!take(",")) return {};
    }
    return error("expected an index, a slice, a name in quotes, '*' or '?'");
  }

  // Takes what follows the first ':'.
  Status take_slice(Step::Slice& slice, int64_t first) {
    slice.first = first;
    slice.end = take_integer().value_or(INT64_MAX);
    if (take(":")) slice.stride = take_integer().value_or(1);
    return slice.stride > 0 ? Status() : error("the step of a slice must be above 0");
  }

  // An integer beyond 64 bits is beyond every array, like the nearest one that fits.
  std::optional<int64_t> take_integer() {
    scanner_.skip_spaces();
    const std::string_view text = rest();
    int64_t number = text.starts_with('-') ? INT64_MIN : INT64_MAX;
    const char* const end = std::from_chars(text.data(), text.data() + text.size(), number).ptr;
    scanner_.at += static_cast<size_t>(end - text.data());
    return end != text.data() ? std::optional(number) : std::nullopt;
  }

  // Takes a string of JSON, or else one in which a backslash escapes only itself and the quote. So '\d' reaches a
  // regular expression.
  Result<std::string> take_string() {
    if (!is_at_string()) return error("expected a name in quotes");
    const size_t begin = scanner_.at;
    if (scanner_.take_string()) return text_of(taken_since(begin));
    const std::string_view mark = scanner_.text.substr(begin, 1);
    std::string bytes;
    for (scanner_.at = begin + 1; !scanner_.take(mark); bytes += scanner_.text[scanner_.at++]) {
      if (rest().empty()) return error("the string does not end");
      if (is_at("\\\\") || (is_at("\\") && rest().substr(1).starts_with(mark))) ++scanner_.at;
    }
    return bytes;
  }

  // --- Filters ---

  Status take_any(Filter& any, size_t depth) {
    if (depth > kFilterDepthMax) return error(fmt::format("filters may be nested {} deep", kFilterDepthMax));
    any.test = Test::kAny;
    do {
      Filter& all = any.parts.emplace_back();
      do {
        FLUX_RETURN_IF_ERROR(take_test(all.parts.emplace_back(), depth));
      } while (take("&&"));
    } while (take("||"));
    return {};
  }

  Status take_test(Filter& filter, size_t depth) {
    if (take("(")) {
      FLUX_RETURN_IF_ERROR(take_any(filter, scanner_.at - 1 == filter_begin_ ? depth : depth + 1));
      return take(")") ? Status() : error("expected ')' or an operator");
    }
    FLUX_RETURN_IF_ERROR(take_operand(filter.operands.emplace_back(), depth));
    static constexpr std::pair<std::string_view, Test> kOperators[] = {
        {"==", Test::kEqual}, {"!=", Test::kUnequal}, {"<=", Test::kAtMost}, {">=", Test::kAtLeast},
        {"<", Test::kLess},   {">", Test::kGreater},  {"=~", Test::kMatches}};
    filter.test = Test::kExists;
    for (const auto& [word, test] : kOperators) {
      if (take(word)) return filter.test = test, take_operand(filter.operands.emplace_back(), depth);
    }
    return {};
  }

  Status take_operand(Operand& operand, size_t depth) {
    if (const bool is_current = take("@"); is_current || take("$")) {
      operand.origin = is_current ? Operand::Origin::kCurrent : Operand::Origin::kRoot;
      return take_steps(operand.steps, depth);
    }
    if (is_at_string()) {
      FLUX_TRY(const std::string bytes, take_string());
      operand.literal = quote(bytes);
      return {};
    }
    const size_t begin = scanner_.at;
    if (is_at("[") || is_at("{") || !scanner_.take_value(0))
      return error("expected '@', '$', a number, a string, true, false or null");
    operand.literal = taken_since(begin);
    return {};
  }

  Scanner scanner_;
  const ClusterVersion version_;
  size_t filter_begin_ = SIZE_MAX;  // the place of the parenthesis that belongs to the newest `?`
};

}  // namespace

Result<JsonPath> JsonPath::parse(std::string_view text, ClusterVersion version) {
  return PathParser(text, version).parse();
}

bool JsonPath::is_static() const {
  return std::ranges::all_of(steps, [](const Step& step) {
    const auto* const names = std::get_if<Step::Names>(&step.choice);
    const auto* const places = std::get_if<Step::Places>(&step.choice);
    return !step.descends && ((names != nullptr && names->size() == 1) || (places != nullptr && places->size() == 1));
  });
}

}  // namespace flux::types::json
