#include "index/words.h"

#include <absl/strings/ascii.h>
#include <utf8proc.h>

#include <algorithm>
#include <vector>

#include "base/check.h"

namespace flux::index {
namespace {

constexpr std::string_view kUsualStopWords[] = {
    "a",   "an",    "and",  "are",   "as",    "at",   "be",   "but", "by",  "for",  "if",
    "in",  "into",  "is",   "it",    "no",    "not",  "of",   "on",  "or",  "such", "that",
    "the", "their", "then", "there", "these", "they", "this", "to",  "was", "will", "with"};
static_assert(std::ranges::is_sorted(kUsualStopWords));
constexpr size_t kUsualStopWordBytesMax = 5;

// utf8proc sorts marks in quadratic time, so a text is folded in pieces. One ends where nothing combines, if it can.
constexpr size_t kPieceBytes = 256;
constexpr size_t kPieceBytesMax = 512;

struct Character {
  int32_t code = -1;  // of a malformed byte
  size_t bytes = 1;
};

const uint8_t* bytes_of(std::string_view text) { return reinterpret_cast<const uint8_t*>(text.data()); }

Character first_character(std::string_view text) {
  Character first{.code = *bytes_of(text)};
  if (first.code < 0x80) return first;
  const ptrdiff_t bytes = utf8proc_iterate(bytes_of(text), std::ssize(text), &first.code);
  return bytes > 0 ? Character{first.code, static_cast<size_t>(bytes)} : Character();
}

// Marks, the vowels and ends of Hangul, and the narrow marks of katakana.
bool may_combine(int32_t code) {
  const utf8proc_category_t category = utf8proc_category(code);
  return (category >= UTF8PROC_CATEGORY_MN && category <= UTF8PROC_CATEGORY_ME) || (code >= 0x1160 && code <= 0x11FF) ||
         (code >= 0x3131 && code <= 0x318E) || (code >= 0xFF9E && code <= 0xFFDC);
}

// The size of the next piece. It is 0 if the text begins with a malformed byte.
size_t piece_bytes(std::string_view text) {
  size_t size = 0;
  while (size < std::min(text.size(), kPieceBytesMax)) {
    const Character next = first_character(text.substr(size));
    if (next.code < 0 || (size >= kPieceBytes && !may_combine(next.code))) break;
    size += next.bytes;
  }
  return size;
}

bool is_ascii(std::string_view text) {
  return std::ranges::none_of(text, [](char byte) { return (byte & 0x80) != 0; });
}

void append_folded(std::string& out, std::string_view piece, std::vector<int32_t>& codes) {
  if (is_ascii(piece)) return void(out += absl::AsciiStrToLower({piece.data(), piece.size()}));
  // No character becomes more than six for each of its bytes.
  codes.resize(6 * piece.size() + 1);
  constexpr auto kOptions = static_cast<utf8proc_option_t>(UTF8PROC_STABLE | UTF8PROC_COMPAT | UTF8PROC_COMPOSE |
                                                           UTF8PROC_CASEFOLD | UTF8PROC_IGNORE);
  const ptrdiff_t count =
      utf8proc_decompose(bytes_of(piece), std::ssize(piece), codes.data(), std::ssize(codes), kOptions);
  FLUX_CHECK(count >= 0 && count < std::ssize(codes));
  const ptrdiff_t bytes = utf8proc_reencode(codes.data(), count, kOptions);
  out.append(reinterpret_cast<const char*>(codes.data()), static_cast<size_t>(bytes));
}

enum class Role : uint8_t { kSeparator, kPartOfWord, kWord };

Role role_of(int32_t code) {
  if (code < 0x80)
    return absl::ascii_isalnum(static_cast<uint8_t>(code)) || code == '_' ? Role::kPartOfWord : Role::kSeparator;
  const utf8proc_category_t category = utf8proc_category(code);
  if (category < UTF8PROC_CATEGORY_LU || category > UTF8PROC_CATEGORY_NO) return Role::kSeparator;
  constexpr std::pair<int32_t, int32_t> kScriptsWithoutSpaces[] = {
      {0x0E00, 0x0E7F}, {0x1100, 0x11FF}, {0x3005, 0x31FF},  {0x3400, 0x9FFF},
      {0xAC00, 0xD7FF}, {0xF900, 0xFAFF}, {0x20000, 0x3FFFF}};
  const auto has_it = [code](const auto& block) { return code >= block.first && code <= block.second; };
  return std::ranges::any_of(kScriptsWithoutSpaces, has_it) ? Role::kWord : Role::kPartOfWord;
}

}  // namespace

std::string fold_text(std::string_view text) {
  std::string folded;
  folded.reserve(text.size());
  for (std::vector<int32_t> codes; !text.empty();) {
    const size_t size = piece_bytes(text);
    size == 0 ? folded.push_back(' ') : append_folded(folded, text.substr(0, size), codes);
    text.remove_prefix(std::max<size_t>(size, 1));
  }
  return folded;
}

Tokenizer::Tokenizer(const api::IndexDefinition& index) {
  if (!index.stop_words) return;
  stop_words_.emplace();
  for (const std::string& word : *index.stop_words) stop_words_->insert(fold_text(word));
}

bool Tokenizer::is_stop_word(std::string_view word) const {
  if (stop_words_) return stop_words_->contains(absl::string_view(word.data(), word.size()));
  return word.size() <= kUsualStopWordBytesMax && std::ranges::binary_search(kUsualStopWords, word);
}

void Tokenizer::split(std::string_view text, absl::FunctionRef<void(const Token&)> take) const {
  std::string word;
  bool is_separated = true, was_character = false;
  const auto end_word = [&](bool is_character) {
    if (word.empty()) return;
    const Token token{.text = word,
                      .is_stop_word = is_stop_word(word),
                      .is_character = is_character,
                      .follows_separator = is_separated,
                      .skips_position = is_separated && is_character && was_character};
    take(token);
    if (!token.is_stop_word) is_separated = false, was_character = is_character;
    word.clear();
  };
  const std::string folded = fold_text(text);
  for (std::string_view rest = folded; !rest.empty();) {
    const bool is_escaped = rest.front() == '\\' && rest.size() > 1;
    if (is_escaped) rest.remove_prefix(1);
    const Character next = first_character(rest);
    const Role role = role_of(next.code);
    if (role == Role::kWord) {
      end_word(false);
      word = rest.substr(0, next.bytes);
      end_word(true);
    } else if (role == Role::kPartOfWord || is_escaped) {
      for (const char byte : rest.substr(0, next.bytes)) word.push_back(byte);
    } else {
      end_word(false);
      is_separated = true;
    }
    rest.remove_prefix(next.bytes);
  }
  end_word(false);
}

}  // namespace flux::index
