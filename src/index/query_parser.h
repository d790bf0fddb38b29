// The parser of query.h. Its structure, tags and numbers are in query_parser.cc, its words in query_words.cc, and its
// places, vectors and attributes in query_vectors.cc.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "index/query.h"
#include "index/words.h"

namespace flux::index {

class QueryParser {
 public:
  QueryParser(const api::IndexDefinition& index, std::string_view query, const Parameters& parameters,
              const WordOptions& options)
      : index_(index), query_(query), parameters_(parameters), options_(options) {}

  Result<Condition> parse() &&;

 private:
  using Kind = Condition::Kind;
  // What the operators around a part of the query say about it.
  struct Scope {
    size_t depth = 0;
    Places places = 0;  // of its words
    bool is_optional = false;
    bool has_only_words = false;  // anything else ends it
  };

  // --- Scanning. All but take_text() skip spaces first. ---
  Status error(std::string_view what) const;
  bool is_at_end();
  bool is_at(char symbol) { return !is_at_end() && query_[at_] == symbol; }
  bool is_at(std::string_view word) { return !is_at_end() && query_.substr(at_).starts_with(word); }
  bool take(char symbol) { return is_at(symbol) && (++at_, true); }
  bool take(std::string_view word) { return is_at(word) && (at_ += word.size(), true); }
  // Takes "=>" and a bracket, or nothing.
  bool take_arrow(char bracket);
  Status expect(char symbol);
  // Takes the text before the next of the `ends` that no backslash precedes.
  std::string take_text(std::string_view ends);
  Result<std::string> take_parameter(std::string_view ends);
  Result<size_t> take_place();

  // --- Structure. A bool says whether an operand was added: stop words add none. ---
  Status add(Condition::Node node);
  Status add(DerivedTest test, uint32_t operands = 0) { return add({Kind::kDerived, operands, {}, std::move(test)}); }
  Status add_all(uint32_t operands);
  Result<bool> take_any(Scope scope);
  bool take_bar(const Scope& scope);
  Result<bool> take_one(Scope scope);
  Result<bool> take_bare(Scope scope);
  Status take_missing();
  Result<bool> take_field(const Scope& scope);

  // --- Tags and numbers ---
  struct Bound {
    std::string term;
    bool is_excluded = false;
  };
  Status take_test(size_t place);
  Status take_order(size_t place);
  Result<std::string> take_operand(size_t place);
  Result<std::string> take_tag_text(size_t place, std::string_view ends, std::string_view ends_of_parameter);
  Status take_tags(size_t place);
  Result<Bound> take_bound(size_t place, std::string_view ends, std::string_view ends_of_parameter);
  Status take_range(size_t place);

  // --- Words ---
  // The signs around some words.
  struct Marks {
    bool is_quoted = false;
    bool has_open_start = false;
    bool has_open_end = false;
    uint32_t edits = 0;
  };
  bool is_at_word();
  bool is_at_suffix();
  Result<bool> take_text_field(size_t place, Scope scope);
  Result<bool> take_words(const Scope& scope);
  Result<bool> take_phrase(size_t end, const Scope& scope);
  std::string_view take_escaped_words();
  Result<bool> add_words(std::string_view text, const Marks& marks, const Scope& scope);
  Word::Form form_of(const Token& token, const Marks& marks) const;
  Status add_phrase(std::span<const Word> words);
  Status add_pairs(std::span<const Word> words);

  // --- Places, vectors and attributes ---
  Result<std::string> take_value();
  Result<double> take_number(std::string_view what, double least, double most);
  Result<uint32_t> take_count(std::string_view what, uint32_t least, uint32_t most);
  Status take_circle(size_t place);
  Result<Origin> take_origin(size_t place);
  Status take_vector_range(size_t place);
  Status take_nearest();
  // They are about the nodes from `first_node` on.
  Status take_attributes(size_t first_node);
  Status take_attribute(std::string_view name, size_t first_node);
  Status take_vector_option(std::string_view name);

  const api::IndexDefinition& index_;
  const std::string_view query_;
  const Parameters& parameters_;
  const WordOptions options_;
  std::optional<Tokenizer> tokenizer_;  // made for the first word
  size_t at_ = 0;
  size_t parameter_bytes_ = 0;
  Condition condition_;
};

}  // namespace flux::index
