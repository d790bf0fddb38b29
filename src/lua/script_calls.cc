#include "lua/script_calls.h"

#include <algorithm>
#include <set>

#include "base/text.h"

namespace flux::lua {
namespace {

bool is_in_word(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_';
}

// The words, strings and symbols of a text, without its comments.
class Tokens {
 public:
  enum class Kind { kEnd, kWord, kString, kSymbol };
  struct Token {
    Kind kind = Kind::kEnd;
    std::string_view text;  // of a string: between its quotes
    size_t closed_at = 0;   // of an opening bracket; 0 for all others
  };

  explicit Tokens(std::string_view text) : rest_(text) {
    std::vector<size_t> open;
    while (!rest_.empty()) {
      const std::optional<Token> token = take_token();
      if (!token) continue;
      tokens_.push_back(*token);
      if (token->kind != Kind::kSymbol) continue;
      if (token->text.find_first_of("([{") == 0) open.push_back(size() - 1);
      if (token->text.find_first_of(")]}") != 0 || open.empty()) continue;
      tokens_[open.back()].closed_at = size() - 1;
      open.pop_back();
    }
  }

  size_t size() const { return tokens_.size(); }
  // Any index is allowed, also one that has wrapped around below 0.
  Token operator[](size_t at) const { return at < size() ? tokens_[at] : Token(); }
  bool is(size_t at, std::string_view text) const {
    return (*this)[at].kind != Kind::kString && (*this)[at].text == text;
  }
  bool is_word(size_t at) const { return (*this)[at].kind == Kind::kWord; }
  // The next token; after an opening bracket, the one behind its partner.
  size_t after(size_t at) const { return std::max(at, (*this)[at].closed_at) + 1; }

 private:
  std::string_view take(size_t bytes) {
    const std::string_view taken = rest_.substr(0, bytes);
    rest_.remove_prefix(taken.size());
    return taken;
  }
  // As in [==[ text ]==].
  std::optional<std::string_view> take_long_string() {
    const size_t second = rest_.starts_with('[') ? rest_.find_first_not_of('=', 1) : std::string_view::npos;
    if (second == std::string_view::npos || rest_[second] != '[') return std::nullopt;
    take(second + 1);
    const std::string_view text = take(rest_.find("]" + std::string(second - 1, '=') + "]"));
    take(second + 1);
    return text;
  }
  std::optional<Token> take_token() {
    if (rest_.starts_with("--")) {
      take(2);
      if (!take_long_string()) take(rest_.find_first_of("\r\n"));
      return std::nullopt;
    }
    if (const std::optional<std::string_view> text = take_long_string()) return Token{Kind::kString, *text};
    const char first = rest_.front();
    if (first == '"' || first == '\'') {
      size_t end = 1;
      while (end < rest_.size() && rest_[end] != first) end += rest_[end] == '\\' ? 2u : 1u;
      return Token{Kind::kString, take(end + 1).substr(1, end - 1)};
    }
    if (is_in_word(first)) {
      return Token{Kind::kWord, take(static_cast<size_t>(std::ranges::find_if_not(rest_, is_in_word) - rest_.begin()))};
    }
    const bool is_double =
        rest_.starts_with("..") || (rest_.substr(1, 1) == "=" && rest_.substr(0, 1).find_first_of("=~<>") == 0);
    const std::string_view symbol = take(is_double ? 2 : 1);
    return first > ' ' ? std::optional(Token{Kind::kSymbol, symbol}) : std::nullopt;
  }

  std::string_view rest_;
  std::vector<Token> tokens_;
};

// The variables that hold nothing but elements of KEYS. Scopes are ignored: one other value spoils a name everywhere.
class KeyVariables {
 public:
  explicit KeyVariables(const Tokens& tokens) : tokens_(tokens) {
    for (size_t at = 0; at < tokens.size(); ++at) {
      if (tokens.is(at, "=")) note_assignment(at);
      if (tokens.is(at, "in")) note_loop(at);
      if (tokens.is(at, "function")) note_parameters(at);
    }
  }

  // Whether the tokens from `begin` to before `end` are declared keys.
  bool is_declared(size_t begin, size_t end) const {
    if (end == begin + 1) return tokens_.is_word(begin) && holds_key(tokens_[begin].text);
    if (tokens_.after(begin + 1) != end) return false;
    if (tokens_.is(begin, "KEYS")) return tokens_.is(begin + 1, "[");
    return tokens_.is(begin, "unpack") && tokens_.is(begin + 2, "KEYS") && end == begin + 4;
  }

 private:
  bool holds_key(std::string_view name) const { return keys_.contains(name) && !others_.contains(name); }
  void note(size_t name, bool is_key) { (is_key ? keys_ : others_).insert(tokens_[name].text); }
  // The first of the names, with commas between them, that end before `end`.
  size_t first_name(size_t end) const {
    size_t at = end - 1;
    while (tokens_.is(at - 1, ",") && tokens_.is_word(at - 2)) at -= 2;
    return at;
  }
  // Whether an expression that has come to `at` goes no further.
  bool ends_at(size_t at) const {
    if (tokens_.is_word(at)) return !tokens_.is(at, "and") && !tokens_.is(at, "or");
    return at >= tokens_.size() || tokens_.is(at, ",") || tokens_.is(at, ";");
  }

  // It follows the values as long as they are like ARGV[1] or tonumber(x).
  void note_assignment(size_t sign) {
    size_t value = sign + 1;
    bool is_followed = true;
    for (size_t name = first_name(sign); name < sign; name += 2) {
      const size_t end = tokens_.after(value + 1);
      is_followed = is_followed && tokens_.is_word(value) && tokens_[value + 1].closed_at != 0 && ends_at(end);
      note(name, is_followed && tokens_.is(value, "KEYS"));
      is_followed = is_followed && tokens_.is(end, ",");
      value = end + 1;
    }
  }
  void note_loop(size_t in) {
    const bool is_over_keys = (tokens_.is(in + 1, "ipairs") || tokens_.is(in + 1, "pairs")) &&
                              tokens_.is(in + 3, "KEYS") && tokens_.is(in + 4, ")");
    const size_t first = first_name(in);
    for (size_t name = first; name < in; name += 2) note(name, is_over_keys && name == first + 2);
  }
  void note_parameters(size_t function) {
    size_t at = function + 1;
    if (tokens_.is_word(at)) ++at;
    while (tokens_.is(at, ".") || tokens_.is(at, ":")) at += 2;
    for (; (tokens_.is(at, "(") || tokens_.is(at, ",")) && tokens_.is_word(at + 1); at += 2) note(at + 1, false);
  }

  const Tokens& tokens_;
  std::set<std::string_view> keys_;
  std::set<std::string_view> others_;
};

// Spares most scripts the cost of their tokens.
bool may_name_database(std::string_view text) {
  for (size_t at = 0; at < text.size(); ++at) {
    if (text[at] != '\'' && text[at] != '"' && text[at] != '[') continue;
    for (const std::string_view command : {"select", "move", "copy"}) {
      if (lower(text.substr(at + 1, command.size())) == command) return true;
    }
  }
  return false;
}

}  // namespace

std::optional<std::vector<VisibleCall>> find_calls(std::string_view text) {
  constexpr std::string_view kHidingCalls[] = {"_G", "load", "loadstring"};
  const Tokens tokens(text);
  const KeyVariables variables(tokens);
  std::vector<VisibleCall> calls;
  for (size_t at = 0; at < tokens.size(); ++at) {
    if (std::ranges::any_of(kHidingCalls, [&](std::string_view name) { return tokens.is(at, name); })) return {};
    if (!tokens.is(at, "redis") && !tokens.is(at, "server")) continue;
    if (!tokens.is(at + 1, ".")) return {};
    if (!tokens.is(at + 2, "call") && !tokens.is(at + 2, "pcall")) continue;
    const size_t close = tokens[at + 3].closed_at;
    size_t end = at + 5;
    if (close < end || tokens[at + 4].kind != Tokens::Kind::kString || (end < close && !tokens.is(end, ","))) return {};
    calls.push_back({.command = tokens[at + 4].text});
    while (end < close) {
      const size_t begin = ++end;
      while (end < close && !tokens.is(end, ",")) end = tokens.after(end);
      calls.back().is_declared.push_back(variables.is_declared(begin, end));
    }
  }
  return calls;
}

std::vector<std::string_view> find_selections(std::string_view text) {
  if (!may_name_database(text)) return {};
  const Tokens tokens(text);
  std::vector<std::string_view> selections;
  for (size_t at = 1; at < tokens.size(); ++at) {
    const size_t close = tokens[at - 1].closed_at;
    if (tokens[at].kind != Tokens::Kind::kString || close == 0) continue;
    const std::string command = lower(tokens[at].text);
    size_t number = 0;  // of the argument behind the comma
    for (size_t comma = at; comma < close; comma = tokens.after(comma)) {
      if (!tokens.is(comma, ",")) continue;
      ++number;
      const bool is_database = (command == "select" && number == 1) || (command == "move" && number == 2) ||
                               (command == "copy" && number > 3 && lower(tokens[comma - 1].text) == "db");
      if (!is_database) continue;
      const Tokens::Token argument = tokens[comma + 1];
      const bool is_literal = argument.kind == Tokens::Kind::kString || argument.text.find_first_of("0123456789") == 0;
      selections.push_back(is_literal && (comma + 2 == close || tokens.is(comma + 2, ",")) ? argument.text : "");
    }
  }
  return selections;
}

}  // namespace flux::lua
