// Goal: a text has the same words however it is spelled, and any bytes have some.
#include "index/words.h"

#include <gtest/gtest.h>

#include "base/rng.h"
#include "base/text.h"

namespace flux::index {
namespace {

// A skipped position shows as a dot.
std::string words_of(std::string_view text, const api::IndexDefinition& index = {}) {
  std::string words;
  Tokenizer(index).split(text, [&](const Token& token) {
    if (!token.is_stop_word) words.append(token.skips_position ? ". " : "").append(token.text).append(" ");
  });
  return words;
}

TEST(Words, are_runs_of_letters_and_digits) {
  EXPECT_EQ(words_of("The quick-Fox,\nof no_1 isn't"), "quick fox no_1 isn t ");
  EXPECT_EQ(words_of("a\\.b.c\\ d\\"), "a.b c d ");
  EXPECT_EQ(words_of("one\xFFtwo\xE2\x82three…four"), "one two three four ");
  EXPECT_EQ(words_of("the Über", {.stop_words = {{"ÜBER"}}}), "the ");
}

TEST(Words, are_folded) {
  EXPECT_EQ(words_of("ＦＵＬＬ Straße ﬁn ΟΔΟΣ Cafe\u0301 co\u00ADop हिन्दी"), "full strasse fin οδοσ café coop हिन्दी ");
}

TEST(Words, are_single_characters_in_scripts_without_spaces) {
  EXPECT_EQ(words_of("KV数据，库v2 ｶﾞ 한글"), "kv 数 据 . 库 v2 ガ . 한 글 ");
}

TEST(Words, do_not_depend_on_the_place_in_a_long_text) {
  for (size_t spaces = 240; spaces < 270; ++spaces)
    EXPECT_EQ(words_of(std::string(spaces, ' ') + "e\u0323\u0302 \u1112\u1161\u11AB"), "ệ 한 ") << spaces;
}

TEST(Words, any_bytes_fold_to_utf8) {
  Rng rng(1);
  const std::string_view pieces[] = {"\xFF", "\xC3", "\xA4", "ﷺ",       "\u0301",      "\u0323",
                                     "ΐ",    "㌖",   "a",    {"\0", 1}, "\xED\xA0\x80"};
  for (int round = 0; round < 300; ++round) {
    std::string text;
    const std::string_view usual = pieces[rng.below(std::size(pieces))];
    for (uint64_t left = rng.below(600); left > 0; --left)
      text += rng.chance(0.99) ? usual : pieces[rng.below(std::size(pieces))];
    ASSERT_TRUE(is_utf8(fold_text(text)));
  }
}

}  // namespace
}  // namespace flux::index
