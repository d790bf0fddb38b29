#include "index/query.h"

#include <fmt/core.h>

#include "api/key_text.h"
#include "index/terms.h"

namespace flux::index {
namespace {

// The bytes that end a value in brackets, and one after a comparison.
constexpr std::string_view kEndsOfBound = " \t\r\n],";
constexpr std::string_view kEndsOfParameter = " \t\r\n|}],*";
constexpr std::string_view kEndsOfOperand = " \t\r\n|)";

api::KeyRange only(const std::string& term) { return {term, api::after_prefix(term)}; }

class Parser {
 public:
  Parser(const api::IndexDefinition& index, std::string_view query, const Parameters& parameters)
      : index_(index), query_(query), parameters_(parameters) {}

  Result<Condition> parse() && {
    if (query_.size() > kQueryBytesMax) return error(fmt::format("a query may have {} bytes", kQueryBytesMax));
    FLUX_RETURN_IF_ERROR(take_alternatives(0));
    if (!is_at_end()) return error("this ')' has no '('");
    return std::move(condition_);
  }

 private:
  using Kind = Condition::Kind;

  Status error(std::string_view what) const {
    return invalid_argument(fmt::format("Syntax error at offset {}: {}", at_, what));
  }
  // These four skip spaces.
  bool is_at_end() {
    while (at_ < query_.size() && trim(query_.substr(at_, 1)).empty()) ++at_;
    return at_ == query_.size();
  }
  bool is_at(char symbol) { return !is_at_end() && query_[at_] == symbol; }
  bool take(char symbol) { return is_at(symbol) && (++at_, true); }
  bool take(std::string_view word) {
    return !is_at_end() && query_.substr(at_).starts_with(word) && (at_ += word.size(), true);
  }
  Status expect(char symbol) { return take(symbol) ? Status() : error(fmt::format("expected '{}'", symbol)); }

  // Takes the text before the next of the `ends` that no backslash precedes.
  std::string take_text(std::string_view ends) {
    std::string text;
    for (; at_ < query_.size() && ends.find(query_[at_]) == std::string_view::npos; ++at_) {
      if (query_[at_] == '\\' && at_ + 1 < query_.size()) ++at_;
      text += query_[at_];
    }
    return text;
  }

  Status add(Condition::Node node) {
    if (node.operands == 1 && node.kind != Kind::kNor) return {};
    if (condition_.nodes.size() == kQueryPartsMax)
      return error(fmt::format("a query may have {} conditions and operators", kQueryPartsMax));
    condition_.nodes.push_back(std::move(node));
    return {};
  }

  Status take_alternatives(size_t depth) {
    uint32_t alternatives = 0;
    do {
      uint32_t required = 0;
      do {
        FLUX_RETURN_IF_ERROR(take_one(depth));
        ++required;
      } while (!is_at_end() && !is_at('|') && !is_at(')'));
      FLUX_RETURN_IF_ERROR(add({Kind::kAnd, required}));
      ++alternatives;
    } while (take('|'));
    return add({Kind::kOr, alternatives});
  }

  Status take_one(size_t depth) {
    if (depth > kQueryDepthMax) return error(fmt::format("a query may be nested {} deep", kQueryDepthMax));
    if (take('*')) return add({Kind::kAnd});
    if (take('@')) return take_field();
    if (take("ismissing(")) return take_missing();
    if (take('-')) {
      FLUX_RETURN_IF_ERROR(take_one(depth + 1));
      return add({Kind::kNor, 1});
    }
    if (take('(')) {
      FLUX_RETURN_IF_ERROR(take_alternatives(depth + 1));
      return expect(')');
    }
    if (query_.substr(at_).starts_with("=>")) return error("VECTOR queries and attributes are not supported");
    return error("expected @field:{tag}, @field:[min max] or *; TEXT queries are not supported");
  }

  Result<size_t> take_place() {
    const size_t begin = at_;
    const Result<size_t> place = index_.place_of(take_text(": \t\r\n()|{[<>=!"));
    if (!place.ok()) return at_ = begin, error(place.status().message());
    return *place;
  }

  Status take_missing() {
    FLUX_RETURN_IF_ERROR(expect('@'));
    FLUX_TRY(const size_t place, take_place());
    if (!index_.schema[place].indexes_missing) return error("ismissing needs a field with INDEXMISSING");
    FLUX_RETURN_IF_ERROR(expect(')'));
    FLUX_RETURN_IF_ERROR(add({Kind::kTerms, 0, {only(mark_term(place, Mark::kMayBeMissing))}}));
    FLUX_RETURN_IF_ERROR(add({Kind::kTerms, 0, {only(mark_term(place, Mark::kNotYetMissing))}}));
    FLUX_RETURN_IF_ERROR(add({Kind::kNor, 1}));
    return add({Kind::kAnd, 2});
  }

  Status take_field() {
    FLUX_TRY(const size_t place, take_place());
    const bool is_tag = index_.schema[place].kind == api::FieldKind::kTag;
    if (const bool is_negated = take("!="); is_negated || take("==")) {
      FLUX_TRY(const std::string term, is_tag ? take_word(place) : take_operand(place));
      FLUX_RETURN_IF_ERROR(add({Kind::kTerms, 0, {only(term)}}));
      return is_negated ? add({Kind::kNor, 1}) : Status();
    }
    if (is_at('<') || is_at('>')) return is_tag ? error("the field is a TAG; it has no order") : take_order(place);
    if (!take(':')) return error("expected ':' or a comparison, as in @field:{tag} or @field>=1");
    if (!take(is_tag ? '{' : '['))
      return error(is_tag ? "the field is a TAG; expected '{'" : "the field is NUMERIC; expected '['");
    std::vector<api::KeyRange> ranges;
    do {
      FLUX_TRY(ranges.emplace_back(), is_tag ? take_tag(place) : take_range(place));
    } while (is_tag && take('|'));
    FLUX_RETURN_IF_ERROR(expect(is_tag ? '}' : ']'));
    return add({Kind::kTerms, 0, unite(std::move(ranges))});
  }

  // REQUIRES: '<' or '>' is next.
  Status take_order(size_t place) {
    const bool is_less = query_[at_++] == '<';
    const bool may_equal = take('=');
    FLUX_TRY(const std::string term, take_operand(place));
    const std::string border = is_less == may_equal ? api::after_prefix(term) : term;
    const api::KeyRange all = only(std::string(1, static_cast<char>(place)));
    return add({Kind::kTerms, 0, unite({is_less ? api::KeyRange{all.start, border} : api::KeyRange{border, all.end}})});
  }

  // These two return the term of the value after a comparison.
  Result<std::string> take_operand(size_t place) {
    FLUX_TRY(Bound bound, take_bound(place, kEndsOfOperand, kEndsOfOperand));
    if (bound.is_excluded) return error("a comparison takes a number without '('");
    return std::move(bound.term);
  }
  Result<std::string> take_word(size_t place) {
    FLUX_TRY(const std::string text, take_tag_text(place, kEndsOfOperand, kEndsOfOperand));
    return tag_term(index_, place, trim(text));
  }

  Result<std::string> take_parameter(std::string_view ends) {
    const size_t begin = at_;
    const std::string name = take_text(ends);
    const auto found = parameters_.find(name);
    if (found == parameters_.end())
      return at_ = begin, error(fmt::format("there is no parameter '{}'", api::key_text(name.substr(0, 64))));
    parameter_bytes_ += found->second.size();
    if (parameter_bytes_ > kQueryBytesMax) return error(fmt::format("parameters may have {} bytes", kQueryBytesMax));
    return found->second;
  }

  Result<std::string> take_tag_text(size_t place, std::string_view ends, std::string_view ends_of_parameter) {
    if (take('$')) return take_parameter(ends_of_parameter);
    if (index_.schema[place].indexes_empty && take("''")) return std::string();
    const bool is_quoted = take('"');
    std::string text = take_text(is_quoted ? "\"" : ends);
    if (is_quoted) FLUX_RETURN_IF_ERROR(expect('"'));
    if (!is_quoted && text.empty()) return error(is_at('*') ? "'*' can only end a tag" : "expected a tag");
    return text;
  }

  Result<api::KeyRange> take_tag(size_t place) {
    FLUX_TRY(const std::string text, take_tag_text(place, "|}*", kEndsOfParameter));
    if (!take('*')) return only(tag_term(index_, place, trim(text)));
    if (text.size() > kTagPrefixBytesMax) return error(fmt::format("a prefix may have {} bytes", kTagPrefixBytesMax));
    return only(tag_prefix(index_, place, text));
  }

  struct Bound {
    std::string term;
    bool is_excluded = false;
  };
  Result<Bound> take_bound(size_t place, std::string_view ends = kEndsOfBound,
                           std::string_view ends_of_parameter = kEndsOfParameter) {
    const bool is_excluded = take('(');
    is_at_end();
    const size_t begin = at_;
    const bool is_negated = query_.substr(at_).starts_with("-$") && take('-');
    FLUX_TRY(const std::string text,
             take('$') ? take_parameter(ends_of_parameter) : Result<std::string>(take_text(ends)));
    const bool has_own_mark = !is_excluded && text.starts_with('(');  // in the value of a parameter
    const std::optional<double> number = parse_number(std::string_view(text).substr(has_own_mark ? 1 : 0));
    if (!number) return at_ = begin, error("expected a number");
    return Bound{number_term(place, is_negated ? -*number : *number), is_excluded || has_own_mark};
  }

  Result<api::KeyRange> take_range(size_t place) {
    FLUX_TRY(const Bound low, take_bound(place));
    take(',');
    FLUX_TRY(const Bound high, is_at(']') ? Result<Bound>(low) : take_bound(place));
    return api::KeyRange{low.is_excluded ? api::after_prefix(low.term) : low.term,
                         high.is_excluded ? high.term : api::after_prefix(high.term)};
  }

  const api::IndexDefinition& index_;
  const std::string_view query_;
  const Parameters& parameters_;
  size_t at_ = 0;
  size_t parameter_bytes_ = 0;
  Condition condition_;
};

}  // namespace

Result<Condition> parse_query(const api::IndexDefinition& index, std::string_view query, const Parameters& parameters) {
  return Parser(index, query, parameters).parse();
}

}  // namespace flux::index
