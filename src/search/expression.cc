#include "search/expression.h"

#include <absl/strings/ascii.h>
#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <cmath>
#include <functional>

#include "api/key_text.h"
#include "base/overloaded.h"
#include "base/text.h"
#include "index/terms.h"

namespace flux::search {
namespace {

bool is_nothing(const Value& value) { return std::holds_alternative<std::monostate>(value); }
Value truth(bool holds) { return holds ? 1.0 : 0.0; }
Value opposite(const Value* argument) { return truth(!is_true(*argument)); }

template <auto Compute>
Value of_number(const Value* arguments) {
  const std::optional<double> number = number_of(arguments[0]);
  return number ? Value(Compute(*number)) : Value();
}

template <auto Compute>
Value of_numbers(const Value* arguments) {
  const std::optional<double> first = number_of(arguments[0]), second = number_of(arguments[1]);
  return first && second ? Value(Compute(*first, *second)) : Value();
}

template <auto Compute>
Value of_text(const Value* arguments) {
  return is_nothing(arguments[0]) ? Value() : Value(Compute(text_of(arguments[0])));
}

template <auto Holds>
Value test_of_texts(const Value* arguments) {
  return truth(!is_nothing(arguments[0]) && !is_nothing(arguments[1]) &&
               Holds(text_of(arguments[0]), text_of(arguments[1])));
}

// Two texts compare by their bytes, and all else as numbers.
template <typename Holds>
Value comparison(const Value* arguments) {
  const auto *const text = std::get_if<std::string>(arguments), *const other = std::get_if<std::string>(arguments + 1);
  if (text != nullptr && other != nullptr) return truth(Holds()(*text, *other));
  return truth(Holds()(number_of(arguments[0]).value_or(NAN), number_of(arguments[1]).value_or(NAN)));
}

struct Function {
  std::string_view name;
  size_t count;  // of arguments; for an operator with two: how tightly it binds
  Value (*run)(const Value* arguments);
};

// A longer sign comes before its beginning.
constexpr Function kOperators[] = {
    {"||", 1, [](const Value* each) { return truth(is_true(each[0]) || is_true(each[1])); }},
    {"&&", 2, [](const Value* each) { return truth(is_true(each[0]) && is_true(each[1])); }},
    {"==", 3, comparison<std::equal_to<>>},
    {"!=", 3, comparison<std::not_equal_to<>>},
    {"<=", 3, comparison<std::less_equal<>>},
    {">=", 3, comparison<std::greater_equal<>>},
    {"<", 3, comparison<std::less<>>},
    {">", 3, comparison<std::greater<>>},
    {"+", 4, of_numbers<std::plus<>{}>},
    {"-", 4, of_numbers<std::minus<>{}>},
    {"*", 5, of_numbers<std::multiplies<>{}>},
    {"/", 5, of_numbers<std::divides<>{}>},
    {"%", 5, of_numbers<[](double a, double b) { return std::fmod(a, b); }>},
    {"^", 6, of_numbers<[](double a, double b) { return std::pow(a, b); }>}};
constexpr size_t kBindingOfPower = 6;

constexpr Function kFunctions[] = {
    {"abs", 1, of_number<[](double x) { return std::abs(x); }>},
    {"ceil", 1, of_number<[](double x) { return std::ceil(x); }>},
    {"contains", 2,
     test_of_texts<[](const std::string& text, const std::string& part) { return text.contains(part); }>},
    {"exists", 1, [](const Value* each) { return truth(!is_nothing(each[0])); }},
    {"exp", 1, of_number<[](double x) { return std::exp(x); }>},
    {"floor", 1, of_number<[](double x) { return std::floor(x); }>},
    {"log", 1, of_number<[](double x) { return std::log(x); }>},
    {"log2", 1, of_number<[](double x) { return std::log2(x); }>},
    {"lower", 1, of_text<[](const std::string& text) { return absl::AsciiStrToLower(text); }>},
    {"sqrt", 1, of_number<[](double x) { return std::sqrt(x); }>},
    {"startswith", 2,
     test_of_texts<[](const std::string& text, const std::string& part) { return text.starts_with(part); }>},
    {"strlen", 1, of_text<[](const std::string& text) { return static_cast<double>(text.size()); }>},
    {"upper", 1, of_text<[](const std::string& text) { return absl::AsciiStrToUpper(text); }>}};

}  // namespace

class ExpressionParser {
 public:
  explicit ExpressionParser(std::string_view text) : text_(text) {}

  Result<Expression> parse() && {
    if (text_.size() > Expression::kBytesMax) return error(fmt::format("it may have {} bytes", Expression::kBytesMax));
    FLUX_RETURN_IF_ERROR(take_terms(0, 0));
    if (!rest().empty()) return error("expected an operator");
    return std::move(expression_);
  }

 private:
  Status error(std::string_view what) const {
    return invalid_argument(fmt::format("Syntax error at offset {} of an expression: {}", at_, what));
  }
  // These two skip spaces.
  std::string_view rest() {
    while (at_ < text_.size() && absl::ascii_isspace(static_cast<uint8_t>(text_[at_]))) ++at_;
    return text_.substr(at_);
  }
  bool take(char symbol) { return rest().starts_with(symbol) && (++at_, true); }
  Status expect(char symbol) { return take(symbol) ? Status() : error(fmt::format("expected '{}'", symbol)); }
  void add(decltype(Expression::steps_)::value_type step) { expression_.steps_.push_back(std::move(step)); }

  // Takes the operators that bind more tightly than `binding`.
  Status take_terms(size_t binding, size_t depth) {
    FLUX_RETURN_IF_ERROR(take_operand(depth + 1));
    while (true) {
      const Function* const sign =
          std::ranges::find_if(kOperators, [this](const Function& each) { return rest().starts_with(each.name); });
      if (sign == std::end(kOperators) || sign->count <= binding) return {};
      at_ += sign->name.size();
      FLUX_RETURN_IF_ERROR(take_terms(std::min(sign->count, kBindingOfPower - 1), depth + 1));
      add(Expression::Call{sign->run, 2});
    }
  }

  Status take_operand(size_t depth) {
    if (depth > Expression::kDepthMax) return error(fmt::format("it may be nested {} deep", Expression::kDepthMax));
    if (const bool is_negation = take('!'); is_negation || take('-')) {
      FLUX_RETURN_IF_ERROR(take_terms(kBindingOfPower - 1, depth));
      add(is_negation ? Expression::Call{opposite, 1} : Expression::Call{of_number<std::negate<>{}>, 1});
      return {};
    }
    if (take('(')) {
      FLUX_RETURN_IF_ERROR(take_terms(0, depth));
      return expect(')');
    }
    if (take('"') || take('\'')) return take_quoted(text_[at_ - 1]);
    const bool is_name = take('@');
    const size_t begin = at_;
    double number = 0;
    const auto [end, failure] = std::from_chars(text_.data() + at_, text_.data() + text_.size(), number);
    const std::string name = take_name();
    // "info" begins like a number.
    if (!is_name && failure == std::errc() && end >= text_.data() + at_) {
      at_ = static_cast<size_t>(end - text_.data());
      return add(Value(number)), Status();
    }
    if (name.empty()) return at_ = begin, error("expected a number, a text or a name");
    return !is_name && take('(') ? take_call(name, depth) : (add(Expression::Name{name}), Status());
  }

  std::string take_name() {
    std::string name;
    for (; at_ < text_.size(); ++at_) {
      const auto byte = static_cast<uint8_t>(text_[at_]);
      if (byte == '\\' && at_ + 1 < text_.size()) {
        ++at_;
      } else if (!absl::ascii_isalnum(byte) && byte != '_' && byte < 0x80) {
        break;
      }
      name += text_[at_];
    }
    return name;
  }

  Status take_quoted(char quote) {
    std::string text;
    for (; at_ < text_.size() && text_[at_] != quote; ++at_) {
      if (text_[at_] == '\\' && at_ + 1 < text_.size()) ++at_;
      text += text_[at_];
    }
    add(Value(std::move(text)));
    return expect(quote);
  }

  Status take_call(const std::string& name, size_t depth) {
    const Function* const function = std::ranges::find(kFunctions, lower(name), &Function::name);
    if (function == std::end(kFunctions))
      return error(fmt::format("the function '{}' is not supported", api::key_text(name.substr(0, 64))));
    for (size_t i = 1; i <= function->count; ++i) {
      FLUX_RETURN_IF_ERROR(take_terms(0, depth));
      FLUX_RETURN_IF_ERROR(expect(i < function->count ? ',' : ')'));
    }
    return add(Expression::Call{function->run, function->count}), Status();
  }

  const std::string_view text_;
  size_t at_ = 0;
  Expression expression_;
};

std::optional<double> number_of(const Value& value) {
  if (const auto* const text = std::get_if<std::string>(&value)) return index::parse_number(*text);
  return is_nothing(value) ? std::nullopt : std::optional(std::get<double>(value));
}

std::string text_of(const Value& value) {
  if (const auto* const number = std::get_if<double>(&value))
    return std::isnan(*number) ? "nan" : fmt::format("{}", *number);
  return is_nothing(value) ? "" : std::get<std::string>(value);
}

bool is_true(const Value& value) {
  if (const auto* const number = std::get_if<double>(&value)) return std::abs(*number) > 0;
  return !is_nothing(value) && !std::get<std::string>(value).empty();
}

const Value& value_in(const Row& row, std::string_view name) {
  static constexpr Value kNothing;
  const auto cell = std::ranges::find(row, name, &Cell::name);
  return cell != row.end() ? cell->value : kNothing;
}

Result<Expression> Expression::parse(std::string_view text) { return ExpressionParser(text).parse(); }

std::vector<std::string> Expression::names() const {
  std::vector<std::string> all;
  for (const auto& step : steps_) {
    if (const auto* const name = std::get_if<Name>(&step)) all.push_back(name->text);
  }
  return all;
}

Value Expression::evaluate(const Row& row) const {
  std::vector<Value> stack;
  for (const auto& step : steps_) {
    stack.push_back(std::visit(
        Overloaded{[](const Value& value) { return value; }, [&](const Name& name) { return value_in(row, name.text); },
                   [&](const Call& call) {
                     Value result = call.function(&stack[stack.size() - call.count]);
                     stack.resize(stack.size() - call.count);
                     return result;
                   }},
        step));
  }
  return std::move(stack.back());
}

}  // namespace flux::search
