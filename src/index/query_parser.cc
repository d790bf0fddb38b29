#include "index/query_parser.h"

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

Result<bool> as_operand(Status status) { return status.ok() ? Result<bool>(true) : Result<bool>(std::move(status)); }

}  // namespace

Result<Condition> parse_query(const api::IndexDefinition& index, std::string_view query, const Parameters& parameters,
                              const WordOptions& options) {
  return QueryParser(index, query, parameters, options).parse();
}

Result<Condition> QueryParser::parse() && {
  if (query_.size() > kQueryBytesMax) return error(fmt::format("a query may have {} bytes", kQueryBytesMax));
  Scope scope;
  for (size_t place = 0; place < index_.schema.size(); ++place) {
    if (index_.schema[place].kind == api::FieldKind::kText) scope.places |= Places{1} << place;
  }
  FLUX_TRY(const bool has_operand, take_any(scope));
  if (!has_operand) condition_ = Condition::none();
  if (take_arrow('[')) FLUX_RETURN_IF_ERROR(take_nearest());
  if (!is_at_end()) return error(is_at(')') ? "this ')' has no '('" : "expected the end of the query, or =>[KNN");
  return std::move(condition_);
}

// --- Scanning --------------------------------------------------------------------------------------------------------

Status QueryParser::error(std::string_view what) const {
  return invalid_argument(fmt::format("Syntax error at offset {}: {}", at_, what));
}

bool QueryParser::is_at_end() {
  while (at_ < query_.size() && trim(query_.substr(at_, 1)).empty()) ++at_;
  return at_ == query_.size();
}

bool QueryParser::take_arrow(char bracket) {
  const size_t begin = at_;
  return (take("=>") && take(bracket)) || (at_ = begin, false);
}

Status QueryParser::expect(char symbol) {
  return take(symbol) ? Status() : error(fmt::format("expected '{}'", symbol));
}

std::string QueryParser::take_text(std::string_view ends) {
  std::string text;
  for (; at_ < query_.size() && !ends.contains(query_[at_]); ++at_) {
    if (query_[at_] == '\\' && at_ + 1 < query_.size()) ++at_;
    text += query_[at_];
  }
  return text;
}

Result<std::string> QueryParser::take_parameter(std::string_view ends) {
  const size_t begin = at_;
  const std::string name = take_text(ends);
  const auto found = parameters_.find(name);
  if (found == parameters_.end())
    return at_ = begin, error(fmt::format("there is no parameter '{}'", api::key_text(name.substr(0, 64))));
  parameter_bytes_ += found->second.size();
  if (parameter_bytes_ > kQueryBytesMax) return error(fmt::format("parameters may have {} bytes", kQueryBytesMax));
  return found->second;
}

Result<size_t> QueryParser::take_place() {
  const size_t begin = at_;
  const Result<size_t> place = index_.place_of(take_text(": \t\r\n()|{[<>=!"));
  if (!place.ok()) return at_ = begin, error(place.status().message());
  return *place;
}

// --- Structure -------------------------------------------------------------------------------------------------------

Status QueryParser::add(Condition::Node node) {
  if (node.operands == 1 && (node.kind == Kind::kAnd || node.kind == Kind::kOr || node.as<Near>() != nullptr))
    return {};
  if (condition_.nodes.size() == kQueryPartsMax)
    return error(fmt::format("a query may have {} conditions and operators", kQueryPartsMax));
  condition_.nodes.push_back(std::move(node));
  return {};
}

Status QueryParser::add_all(uint32_t operands) {
  const bool is_near = index_.is_derived() && (options_.near.is_ordered || options_.near.slop != Near::kAnySlop);
  return is_near ? add(options_.near, operands) : add({Kind::kAnd, operands});
}

Result<bool> QueryParser::take_any(Scope scope) {
  uint32_t alternatives = 0;
  do {
    uint32_t required = 0;
    do {
      FLUX_TRY(const bool is_added, take_one(scope));
      required += is_added ? 1 : 0;
    } while (scope.has_only_words ? is_at_word() : !is_at_end() && !is_at('|') && !is_at(')') && !is_at("=>"));
    if (required == 0) continue;
    FLUX_RETURN_IF_ERROR(add_all(required));
    ++alternatives;
  } while (take_bar(scope));
  return alternatives == 0 ? false : as_operand(add({Kind::kOr, alternatives}));
}

bool QueryParser::take_bar(const Scope& scope) {
  const size_t begin = at_;
  return (take('|') && (!scope.has_only_words || is_at_word())) || (at_ = begin, false);
}

Result<bool> QueryParser::take_one(Scope scope) {
  if (scope.depth > kQueryDepthMax) return error(fmt::format("a query may be nested {} deep", kQueryDepthMax));
  const size_t first_node = condition_.nodes.size();
  ++scope.depth;
  scope.has_only_words = false;
  FLUX_TRY(const bool is_added, take_bare(scope));
  if (take_arrow('{')) FLUX_RETURN_IF_ERROR(take_attributes(first_node));
  return is_added;
}

Result<bool> QueryParser::take_bare(Scope scope) {
  if (!is_at_suffix() && take('*')) return as_operand(add({Kind::kAnd}));
  if (take('@')) return take_field(scope);
  if (take("ismissing(")) return as_operand(take_missing());
  if (take('-')) {
    FLUX_TRY(const bool is_added, take_one(scope));
    return is_added ? as_operand(add({Kind::kNor, 1})) : false;
  }
  if (take('(')) {
    FLUX_TRY(const bool is_added, take_any(scope));
    if (is_at("=>")) return error("KNN must end the query, outside of all parentheses");
    FLUX_RETURN_IF_ERROR(expect(')'));
    return is_added;
  }
  if (!index_.is_derived()) return error("expected @field:{tag}, @field:[min max] or *; the index has no TEXT field");
  if (!take('~')) return take_words(scope);
  scope.is_optional = true;
  FLUX_TRY(const bool is_added, take_one(scope));
  return as_operand(is_added ? add(Optional(), 1) : add({Kind::kAnd}));
}

Status QueryParser::take_missing() {
  FLUX_RETURN_IF_ERROR(expect('@'));
  FLUX_TRY(const size_t place, take_place());
  if (!index_.schema[place].indexes_missing) return error("ismissing needs a field with INDEXMISSING");
  FLUX_RETURN_IF_ERROR(expect(')'));
  FLUX_RETURN_IF_ERROR(add({Kind::kTerms, 0, {only(mark_term(place, Mark::kMayBeMissing))}}));
  FLUX_RETURN_IF_ERROR(add({Kind::kTerms, 0, {only(mark_term(place, Mark::kNotYetMissing))}}));
  FLUX_RETURN_IF_ERROR(add({Kind::kNor, 1}));
  return add({Kind::kAnd, 2});
}

Result<bool> QueryParser::take_field(const Scope& scope) {
  FLUX_TRY(const size_t place, take_place());
  const api::FieldKind kind = index_.schema[place].kind;
  if (kind == api::FieldKind::kText) return take_text_field(place, scope);
  if (kind == api::FieldKind::kGeo) return as_operand(take_circle(place));
  return as_operand(kind == api::FieldKind::kVector ? take_vector_range(place) : take_test(place));
}

// --- Tags and numbers ------------------------------------------------------------------------------------------------

Status QueryParser::take_test(size_t place) {
  const bool is_tag = index_.schema[place].kind == api::FieldKind::kTag;
  if (const bool is_negated = take("!="); is_negated || take("==")) {
    FLUX_TRY(const std::string term, take_operand(place));
    FLUX_RETURN_IF_ERROR(add({Kind::kTerms, 0, {only(term)}}));
    return is_negated ? add({Kind::kNor, 1}) : Status();
  }
  if (is_at('<') || is_at('>')) return is_tag ? error("the field is a TAG; it has no order") : take_order(place);
  if (!take(':')) return error("expected ':' or a comparison, as in @field:{tag} or @field>=1");
  if (!take(is_tag ? '{' : '['))
    return error(is_tag ? "the field is a TAG; expected '{'" : "the field is NUMERIC; expected '['");
  return is_tag ? take_tags(place) : take_range(place);
}

// REQUIRES: '<' or '>' is next.
Status QueryParser::take_order(size_t place) {
  const bool is_less = query_[at_++] == '<';
  const bool may_equal = take('=');
  FLUX_TRY(const std::string term, take_operand(place));
  const std::string border = is_less == may_equal ? api::after_prefix(term) : term;
  const api::KeyRange all = only(std::string(1, static_cast<char>(place)));
  return add({Kind::kTerms, 0, unite({is_less ? api::KeyRange{all.start, border} : api::KeyRange{border, all.end}})});
}

// Returns the term of the value after a comparison.
Result<std::string> QueryParser::take_operand(size_t place) {
  if (index_.schema[place].kind == api::FieldKind::kTag) {
    FLUX_TRY(const std::string text, take_tag_text(place, kEndsOfOperand, kEndsOfOperand));
    return tag_term(index_, place, trim(text));
  }
  FLUX_TRY(Bound bound, take_bound(place, kEndsOfOperand, kEndsOfOperand));
  if (bound.is_excluded) return error("a comparison takes a number without '('");
  return std::move(bound.term);
}

Result<std::string> QueryParser::take_tag_text(size_t place, std::string_view ends,
                                               std::string_view ends_of_parameter) {
  if (take('$')) return take_parameter(ends_of_parameter);
  if (index_.schema[place].indexes_empty && take("''")) return std::string();
  const bool is_quoted = take('"');
  std::string text = take_text(is_quoted ? "\"" : ends);
  if (is_quoted) FLUX_RETURN_IF_ERROR(expect('"'));
  if (!is_quoted && text.empty()) return error(is_at('*') ? "'*' can only end a tag" : "expected a tag");
  return text;
}

Status QueryParser::take_tags(size_t place) {
  std::vector<api::KeyRange> ranges;
  uint32_t parts = 0;
  do {
    const bool has_open_start = take('*');
    FLUX_TRY(const std::string text, take_tag_text(place, "|}*", kEndsOfParameter));
    const bool has_open_end = take('*');
    if ((has_open_start || has_open_end) && text.size() > kTagPrefixBytesMax && !index_.is_derived())
      return error(fmt::format("a prefix may have {} bytes", kTagPrefixBytesMax));
    if (has_open_start) {
      FLUX_RETURN_IF_ERROR(add(TagPart{tag_prefix(index_, place, has_open_end ? text : trim(text)), !has_open_end}));
      ++parts;
    } else {
      ranges.push_back(only(has_open_end ? tag_prefix(index_, place, text) : tag_term(index_, place, trim(text))));
    }
  } while (take('|'));
  FLUX_RETURN_IF_ERROR(expect('}'));
  FLUX_RETURN_IF_ERROR(add({Kind::kTerms, 0, unite(std::move(ranges))}));
  return add({Kind::kOr, parts + 1});
}

Result<QueryParser::Bound> QueryParser::take_bound(size_t place, std::string_view ends,
                                                   std::string_view ends_of_parameter) {
  const bool is_excluded = take('(');
  is_at_end();
  const size_t begin = at_;
  const bool is_negated = is_at("-$") && take('-');
  FLUX_TRY(const std::string text,
           take('$') ? take_parameter(ends_of_parameter) : Result<std::string>(take_text(ends)));
  const bool has_own_mark = !is_excluded && text.starts_with('(');  // in the value of a parameter
  const std::optional<double> number = parse_number(std::string_view(text).substr(has_own_mark ? 1 : 0));
  if (!number) return at_ = begin, error("expected a number");
  return Bound{number_term(place, is_negated ? -*number : *number), is_excluded || has_own_mark};
}

Status QueryParser::take_range(size_t place) {
  FLUX_TRY(const Bound low, take_bound(place, kEndsOfBound, kEndsOfParameter));
  take(',');
  FLUX_TRY(const Bound high, is_at(']') ? Result<Bound>(low) : take_bound(place, kEndsOfBound, kEndsOfParameter));
  FLUX_RETURN_IF_ERROR(expect(']'));
  return add({Kind::kTerms, 0,
              unite({{low.is_excluded ? api::after_prefix(low.term) : low.term,
                      high.is_excluded ? high.term : api::after_prefix(high.term)}})});
}

}  // namespace flux::index
