// Splits texts into words, in documents and in queries alike. Nothing of this is stored.
//
// A word is a run of letters, marks, digits and '_'. A backslash keeps the next character in the word. Each character
// of Han, kana, Hangul and Thai is a word by itself, because only a dictionary could tell where their words end.
#pragma once

#include <absl/container/flat_hash_set.h>
#include <absl/functional/function_ref.h>

#include <optional>
#include <string>
#include <string_view>

#include "api/index.h"

namespace flux::index {

// Applies NFKC and folds the case. The result is UTF-8: a malformed byte becomes a space.
std::string fold_text(std::string_view text);
// The size of the first character. REQUIRES: the text is UTF-8, and not empty.
inline size_t character_bytes(std::string_view text) {
  return static_cast<size_t>(std::max(std::countl_one(static_cast<uint8_t>(text.front())), 1));
}

struct Token {
  std::string_view text;  // folded
  bool is_stop_word = false;
  bool is_character = false;  // of a script without spaces
  // These two are about the way from the last token that is no stop word.
  bool follows_separator = false;
  bool skips_position = false;  // both are characters, and the separator breaks their phrase
};

// Thread-safe.
class Tokenizer {
 public:
  explicit Tokenizer(const api::IndexDefinition& index);
  // The text of a token is valid only during the call.
  void split(std::string_view text, absl::FunctionRef<void(const Token&)> take) const;

 private:
  bool is_stop_word(std::string_view word) const;

  std::optional<absl::flat_hash_set<std::string>> stop_words_;  // none: the usual ones
};

}  // namespace flux::index
