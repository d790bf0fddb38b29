#include "search/stemmer.h"

#include <libstemmer.h>

#include "base/check.h"

namespace flux::search {

Stemmer::Stemmer(const std::string& language)
    : snowball_(sb_stemmer_new(language == "chinese" ? "english" : language.c_str(), "UTF_8"), sb_stemmer_delete) {}

std::string Stemmer::stem_of(std::string_view word) {
  constexpr size_t kWordBytesMax = 256;  // anything longer is no word of a language
  if (snowball_ == nullptr || word.size() > kWordBytesMax) return std::string(word);
  const sb_symbol* const stem =
      sb_stemmer_stem(snowball_.get(), reinterpret_cast<const sb_symbol*>(word.data()), static_cast<int>(word.size()));
  FLUX_CHECK(stem != nullptr, "out of memory");
  return {reinterpret_cast<const char*>(stem), static_cast<size_t>(sb_stemmer_length(snowball_.get()))};
}

}  // namespace flux::search
