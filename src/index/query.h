// Parses the part of RediSearch's query language that tags and numbers have.
//
//   query    all ('|' all)*
//   all      one+
//   one      '-' one | '(' query ')' | '*' | 'ismissing(@' field ')' | '@' field test
//   test     ':{' tag ('|' tag)* '}' | ':[' bound bound? ']' | ('==' | '!=') (value | word) | ('<' | '>') '='? value
//   tag      text '*'? | '"' text '"' | '$' parameter
//   word     text | '"' text '"' | '$' parameter
//   bound    '('? value
//   value    number | '-'? '$' parameter
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "api/index.h"
#include "index/condition.h"

namespace flux::index {

inline constexpr size_t kQueryBytesMax = 1_MiB;  // also of all values of its parameters, each time that it uses them
inline constexpr size_t kQueryDepthMax = 128;
inline constexpr size_t kQueryPartsMax = 4'096;  // conditions and operators

using Parameters = std::map<std::string, std::string, std::less<>>;

// kInvalidArgument, with the offset of the error.
Result<Condition> parse_query(const api::IndexDefinition& index, std::string_view query, const Parameters& parameters);

}  // namespace flux::index
