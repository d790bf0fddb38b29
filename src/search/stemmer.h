// Snowball's stems of words. Not thread-safe.
#pragma once

#include <memory>
#include <string>
#include <string_view>

struct sb_stemmer;

namespace flux::search {

class Stemmer {
 public:
  // Chinese has no stems, so the other words among it count as English.
  explicit Stemmer(const std::string& language);
  // REQUIRES: the word is folded.
  std::string stem_of(std::string_view word);

 private:
  std::unique_ptr<sb_stemmer, void (*)(sb_stemmer*)> snowball_;  // null if the library lacks the language
};

}  // namespace flux::search
