// The words of a query.
#include <algorithm>

#include "index/query_parser.h"
#include "index/terms.h"

namespace flux::index {
namespace {

// Other punctuation separates words, as it does in a document.
constexpr std::string_view kEndsOfWords = " \t\r\n|()\"{}[]@~%*";
constexpr std::string_view kEndsOfParameterWithWords = " \t\r\n|()\"{}[]@~%*=";
constexpr uint32_t kEditsMax = 3;

// The place of the next such quote that no backslash precedes, or the end of the text.
size_t find_quote(std::string_view text, size_t from, char quote) {
  while (from < text.size() && text[from] != quote) from += text[from] == '\\' ? 2U : 1U;
  return std::min(from, text.size());
}

}  // namespace

bool QueryParser::is_at_word() {
  return !is_at_end() && !kEndsOfWords.contains(query_[at_]) && !is_at('-') && !is_at("=>") && !is_at("ismissing(");
}

bool QueryParser::is_at_suffix() {
  if (!index_.is_derived() || !is_at('*')) return false;
  const size_t star = at_++;
  const bool has_word = is_at_word() && at_ == star + 1;
  return at_ = star, has_word;
}

Result<bool> QueryParser::take_text_field(size_t place, Scope scope) {
  scope.places = Places{1} << place;
  while (take('|')) {
    take('@');
    FLUX_TRY(place, take_place());
    if (index_.schema[place].kind != api::FieldKind::kText) return error("only TEXT fields can be joined by '|'");
    scope.places |= Places{1} << place;
  }
  if (!take(':') || is_at('{') || is_at('[')) return error("the field is TEXT; expected @field:word");
  scope.has_only_words = options_.is_first_dialect && is_at_word();
  return scope.has_only_words ? take_any(scope) : take_one(scope);
}

Result<bool> QueryParser::take_words(const Scope& scope) {
  if (is_at('"') || is_at('\'')) {
    const size_t end = find_quote(query_, at_ + 1, query_[at_]);
    if (end < query_.size()) return take_phrase(end, scope);
    if (is_at('"')) return error("this phrase has no end");
  }
  if (is_at("w'")) return error("patterns of the form w'...' are not supported");
  Marks marks;
  while (take('%')) {
    if (++marks.edits > kEditsMax) return error("a fuzzy word may have three '%' on each side");
  }
  marks.has_open_start = marks.edits == 0 && take('*');
  const bool is_parameter = take('$');
  FLUX_TRY(const std::string text, is_parameter ? take_parameter(kEndsOfParameterWithWords)
                                                : Result<std::string>(std::string(take_escaped_words())));
  if (text.empty() && !is_parameter) return error("expected a word");
  marks.has_open_end = marks.edits == 0 && query_.substr(at_).starts_with('*') && take('*');
  for (uint32_t i = 0; i < marks.edits; ++i) FLUX_RETURN_IF_ERROR(expect('%'));
  return add_words(text, marks, scope);
}

std::string_view QueryParser::take_escaped_words() {
  const size_t begin = at_;
  while (at_ < query_.size() && !kEndsOfWords.contains(query_[at_]) && !query_.substr(at_).starts_with("=>"))
    at_ += query_[at_] == '\\' && at_ + 1 < query_.size() ? 2U : 1U;
  return query_.substr(begin, at_ - begin);
}

// `end`: the place of the second quote.
Result<bool> QueryParser::take_phrase(size_t end, const Scope& scope) {
  const std::string_view text = query_.substr(at_ + 1, end - at_ - 1);
  // The first dialect has phrases only in double quotes. Redis OM puts all other words into single ones.
  const bool is_quoted = query_[at_] == '"' || !options_.is_first_dialect;
  at_ = end + 1;
  if (!text.empty()) return add_words(text, {.is_quoted = is_quoted}, scope);
  std::vector<api::KeyRange> empty_texts;
  for (size_t place = 0; place < index_.schema.size(); ++place) {
    if ((scope.places >> place & 1) == 0 || !index_.schema[place].indexes_empty) continue;
    empty_texts.push_back({bytes_term(place, ""), api::after_prefix(bytes_term(place, ""))});
  }
  if (empty_texts.empty()) return error("a search for the empty text needs a field with INDEXEMPTY");
  FLUX_RETURN_IF_ERROR(add({Kind::kTerms, 0, unite(std::move(empty_texts))}));
  return true;
}

Word::Form QueryParser::form_of(const Token& token, const Marks& marks) const {
  if (token.is_character) return Word::Form::kExact;
  if (marks.edits > 0) return Word::Form::kFuzzy;
  return marks.is_quoted || options_.is_verbatim ? Word::Form::kExact : Word::Form::kStem;
}

// The words between two separators are a phrase.
Result<bool> QueryParser::add_words(std::string_view text, const Marks& marks, const Scope& scope) {
  using Form = Word::Form;
  std::vector<Word> words;
  std::vector<Token> tokens;  // without their texts
  if (!tokenizer_) tokenizer_.emplace(index_);
  tokenizer_->split(text, [&](const Token& token) {
    if (words.size() > kQueryPartsMax) return;
    words.push_back({scope.places, std::string(token.text), form_of(token, marks), marks.edits, token.skips_position});
    tokens.emplace_back(token).text = {};
  });
  if (words.size() > kQueryPartsMax) return error("the query has too many words");
  if (!words.empty() && marks.has_open_start) words.front().form = Form::kSuffix;
  if (!words.empty() && marks.has_open_end)
    words.back().form = words.back().form == Form::kSuffix ? Form::kInfix : Form::kPrefix;

  std::vector<std::vector<Word>> phrases;
  for (size_t i = 0; i < words.size(); ++i) {
    if (tokens[i].is_stop_word && words[i].form <= Form::kStem && !options_.keeps_stop_words) continue;
    if (phrases.empty() || (tokens[i].follows_separator && !marks.is_quoted)) phrases.emplace_back();
    phrases.back().push_back(std::move(words[i]));
  }
  if (phrases.empty()) return false;
  if (scope.places == 0) return error("the index has no TEXT field");
  for (const std::vector<Word>& phrase : phrases)
    FLUX_RETURN_IF_ERROR(scope.is_optional && !marks.is_quoted && phrase.size() > 2 ? add_pairs(phrase)
                                                                                    : add_phrase(phrase));
  const auto count = static_cast<uint32_t>(phrases.size());
  FLUX_RETURN_IF_ERROR(scope.is_optional ? add({Kind::kOr, count}) : add_all(count));
  return true;
}

Status QueryParser::add_phrase(std::span<const Word> words) {
  for (const Word& word : words) FLUX_RETURN_IF_ERROR(add(word));
  return add(Near(), static_cast<uint32_t>(words.size()));
}

// No document has a whole question in Chinese, but a good one has many of its pairs of characters.
Status QueryParser::add_pairs(std::span<const Word> words) {
  for (size_t i = 0; i + 1 < words.size(); ++i) FLUX_RETURN_IF_ERROR(add_phrase(words.subspan(i, 2)));
  return add({Kind::kOr, static_cast<uint32_t>(words.size() - 1)});
}

}  // namespace flux::index
