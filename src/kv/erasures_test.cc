// Goal: an erasure that is forgotten still counts, and other keys count as little as possible.
#include "kv/erasures.h"

#include <gtest/gtest.h>

#include <string>

namespace flux::kv {
namespace {

TEST(Erasures, only_a_later_record_of_the_same_key_counts) {
  Erasures erasures;
  erasures.note_erased("k", Version(5));
  EXPECT_TRUE(erasures.may_have_erased("k", Version(4)));
  EXPECT_FALSE(erasures.may_have_erased("k", Version(5)));
  EXPECT_FALSE(erasures.may_have_erased("other", Version(4)));
}

TEST(Erasures, a_key_counts_however_many_others_follow) {
  Erasures erasures;
  erasures.note_erased("k", Version(5));
  for (size_t i = 0; i < 3 * Erasures::kKeysMin; ++i) {
    erasures.note_erased(std::to_string(i), Version(1));
    ASSERT_TRUE(erasures.may_have_erased("k", Version(4))) << i;
  }
  EXPECT_FALSE(erasures.may_have_erased("k", Version(5)));
}

TEST(Erasures, a_range_counts_only_if_a_key_was_created_since) {
  Erasures erasures;
  erasures.note_created(Version(5));
  erasures.note_range_erased();
  EXPECT_TRUE(erasures.may_have_erased("k", Version(4)));
  EXPECT_FALSE(erasures.may_have_erased("k", Version(5)));
}

}  // namespace
}  // namespace flux::kv
