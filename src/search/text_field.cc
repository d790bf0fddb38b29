#include "search/text_field.h"

#include <algorithm>
#include <numeric>
#include <ranges>

#include "api/keyspace.h"

namespace flux::search {
namespace {

// No phrase spans two elements of an array, and neither does a search with a usual slop.
constexpr uint32_t kPositionsBetweenTexts = 100;

// The distances of Levenshtein between a word that grows, and each beginning of a wanted one. Only the beginnings of
// nearly its own length can be similar, so a character costs the same however long the words are.
class EditDistances {
 public:
  EditDistances(std::string_view wanted, size_t edits) : edits_(edits) {
    while (!wanted.empty()) wanted_.push_back(take_character(wanted));
    row_.resize(wanted_.size() + 1);
  }
  static uint32_t take_character(std::string_view& text) {
    const std::string_view bytes = text.substr(0, index::character_bytes(text));
    text.remove_prefix(bytes.size());
    return std::ranges::fold_left(bytes, 0U,
                                  [](uint32_t sum, char byte) { return sum << 8 | static_cast<uint8_t>(byte); });
  }

  void begin_word() {
    length_ = 0;
    std::ranges::iota(row_ | std::views::take(edits_ + 1), size_t{0});
  }
  // Returns whether the word can still be similar.
  bool append(uint32_t character) {
    ++length_;
    const size_t first = length_ - std::min(length_, edits_), last = std::min(length_ + edits_, wanted_.size());
    if (first > last) return false;
    size_t diagonal = first > 0 ? row_[first - 1] : 0, left = edits_ + 1, least = left;
    for (size_t i = first; i <= last; ++i) {
      const size_t above = i < length_ + edits_ ? row_[i] : edits_ + 1;
      const size_t replaced = i > 0 ? diagonal + (wanted_[i - 1] == character ? 0 : 1) : length_;
      row_[i] = left = std::min({replaced, above + 1, left + 1});
      diagonal = above;
      least = std::min(least, left);
    }
    return least <= edits_;
  }
  // REQUIRES: the last append() has returned true.
  bool is_similar() const { return wanted_.size() <= length_ + edits_ && row_.back() <= edits_; }

 private:
  const size_t edits_;
  std::vector<uint32_t> wanted_;
  std::vector<size_t> row_;
  size_t length_ = 0;  // of the word
};

}  // namespace

TextField::TextField(const api::IndexDefinition& index, const api::IndexField& field) {
  if (!field.has_no_stems) stemmer_.emplace(index.language);
}

void TextField::add(DocId doc, std::span<const std::string> texts, const index::Tokenizer& tokenizer) {
  std::vector<std::pair<Dictionary::Entry*, uint32_t>> words;
  uint32_t position = 0;
  for (const std::string& text : texts) {
    tokenizer.split(text, [&](const index::Token& token) {
      if (token.is_stop_word) return;
      const auto [entry, is_new] = words_.find_or_add(token.text);
      if (is_new && stemmer_) by_stem_[stemmer_->stem_of(token.text)].push_back(&entry->second);
      words.emplace_back(entry, position += token.skips_position ? 2 : 1);
    });
    position += kPositionsBetweenTexts;
  }
  lengths_.resize(doc + 1);
  lengths_[doc] = static_cast<uint32_t>(words.size());
  std::ranges::sort(words);
  std::vector<uint32_t> positions;
  for (size_t i = 0; i < words.size(); ++i) {
    positions.push_back(words[i].second);
    if (i + 1 < words.size() && words[i + 1].first == words[i].first) continue;
    words_.add(*words[i].first, doc, positions);
    positions.clear();
  }
}

std::vector<const Postings*> TextField::expand(const index::Word& word, const std::string& stem,
                                               types::WorkMeter& meter) const {
  using Form = index::Word::Form;
  std::vector<const Postings*> found;
  if (word.form == Form::kFuzzy) return find_similar(word, meter);
  if (word.form == Form::kStem && stemmer_) {
    if (const auto words = by_stem_.find(stem); words != by_stem_.end()) found.assign_range(words->second);
  } else if (word.form <= Form::kStem) {
    if (const Postings* const postings = words_.find(word.text)) found.push_back(postings);
  } else if (word.form == Form::kPrefix) {
    for (auto at = words_.terms().lower_bound(word.text);
         at != words_.terms().end() && at->first.starts_with(word.text) && meter.count(); ++at)
      found.push_back(&at->second);
  } else {
    for (auto at = words_.terms().begin(); at != words_.terms().end() && meter.count(); ++at) {
      if (word.form == Form::kSuffix ? at->first.ends_with(word.text) : at->first.contains(word.text))
        found.push_back(&at->second);
    }
  }
  return found;
}

// When the beginning of a word is too different, this skips all words that share it.
std::vector<const Postings*> TextField::find_similar(const index::Word& word, types::WorkMeter& meter) const {
  std::vector<const Postings*> found;
  EditDistances distances(word.text, word.edits);
  for (auto at = words_.terms().begin(); at != words_.terms().end() && !meter.has_stopped();) {
    std::string_view rest = at->first;
    bool has_hope = true;
    distances.begin_word();
    while (has_hope && !rest.empty() && meter.count()) has_hope = distances.append(EditDistances::take_character(rest));
    if (has_hope && distances.is_similar()) found.push_back(&at->second);
    at = has_hope ? std::next(at)
                  : words_.terms().lower_bound(api::after_prefix({at->first.data(), at->first.size() - rest.size()}));
  }
  return found;
}

void TextField::renumber(Renumbering numbers) {
  words_.renumber(numbers, [this](const Dictionary::Entry& entry) {
    if (!stemmer_) return;
    const auto words = by_stem_.find(stemmer_->stem_of(entry.first));
    words->second.erase(std::ranges::find(words->second, &entry.second));
    if (words->second.empty()) by_stem_.erase(words);
  });
  by_stem_.rehash(0);
  search::renumber(lengths_, numbers);
}

size_t TextField::bytes() const {
  return words_.bytes() + by_stem_.capacity() * sizeof(*by_stem_.begin()) + lengths_.size() * sizeof(uint32_t);
}

}  // namespace flux::search
