// The trial of any bytes, for the fuzzer of JSON and the seeded test.
#pragma once

#include <string_view>

#include "base/check.h"
#include "types/json.h"
#include "types/json_path.h"
#include "types/json_regex.h"

namespace flux::types::json::testing {

// The first line is a path, and also a pattern; the rest is a document. Each must be refused or work: a document that
// is laid out or changed stays JSON. Returns whether the path has matched.
inline bool try_path_and_document(std::string_view input) {
  const std::string_view line = input.substr(0, input.find('\n')), text = input.substr(line.size());
  Budget of_pattern(100'000), budget(100'000);
  if (const Result<Regex> regex = Regex::compile(line, of_pattern); regex.ok()) regex->is_in(text, of_pattern);

  const Result<JsonPath> path = JsonPath::parse(line);
  const Input value = Input::read(text, budget);
  if (!budget.ok()) return false;
  FLUX_CHECK(value.text == compact(*check(text)));
  const std::string spaced = lay_out(value.text, {"\t", "\n", " "}, SIZE_MAX, budget);
  FLUX_CHECK(!budget.ok() || compact(*check(spaced)) == value.text);
  if (!path.ok()) return false;

  Document document(*check(text), budget);
  const Matches matches = find(document, path->steps);
  if (matches.empty()) return false;
  Node copy{matches.front()->text};
  const bool is_equal = document.equal(*matches.front(), copy, Numbers::kByValueAndType);
  FLUX_CHECK(!budget.ok() || is_equal);
  document.merge(*matches.front(), value);
  const std::string changed = document.write(document.root());
  FLUX_CHECK(!budget.ok() || check(changed).ok());
  return true;
}

}  // namespace flux::types::json::testing
