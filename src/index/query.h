// Parses the query language of RediSearch.
//
//   query       any ('=>[KNN' count '@' field '$' parameter option* ']' attributes?)?
//   any         all ('|' all)*
//   all         (one attributes?)+
//   one         ('-' | '~') one | '(' any ')' | '*' | 'ismissing(@' field ')' | '@' field test |
//               '@' field ('|' field)* ':' one | words
//   test        ':{' tag ('|' tag)* '}' | ':[' bound bound? ']' | ('==' | '!=') (value | word) | ('<' | '>') '='? value
//   |
//               ':[' value value value unit ']' | ':[VECTOR_RANGE' value '$' parameter ']'
//   tag         '*'? word '*'?
//   word        text | '"' text '"' | '$' parameter
//   words       '*'? (text | '$' parameter) '*'? | '%'+ text '%'+ | '"' text '"' | "'" text "'"
//   bound       '('? value
//   value       number | '-'? '$' parameter
//   attributes  '=>{' ('$' name ':' (text | '$' parameter) ';')* '}'
//
// An index with rows has only tags and numbers.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "api/index.h"
#include "index/condition.h"

namespace flux::index {

inline constexpr size_t kQueryBytesMax = 1_MiB;  // also of all values of its parameters, each time that it uses them
inline constexpr size_t kQueryDepthMax = 128;
inline constexpr size_t kQueryPartsMax = 4'096;  // conditions and operators

using Parameters = std::map<std::string, std::string, std::less<>>;

// How the words and vectors of a query are read.
struct WordOptions {
  bool is_verbatim = false;  // a word does not stand for others with its stem
  bool keeps_stop_words = false;
  bool is_first_dialect = false;                              // `@f:a b` means `@f:(a b)`
  bool has_json_vectors = false;                              // a vector is an array of numbers, and not their bytes
  Near near = {.slop = Near::kAnySlop, .is_ordered = false};  // holds wherever all of several operands must
};

// kInvalidArgument, with the offset of the error.
Result<Condition> parse_query(const api::IndexDefinition& index, std::string_view query, const Parameters& parameters,
                              const WordOptions& options = {});

}  // namespace flux::index
