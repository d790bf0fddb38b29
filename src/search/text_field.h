// The words of one TEXT field in all documents.
//
// Many threads may read at once, while none writes.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/inlined_vector.h>

#include <optional>
#include <span>
#include <string>
#include <vector>

#include "index/derived_tests.h"
#include "index/words.h"
#include "search/dictionary.h"
#include "search/stemmer.h"
#include "types/work_meter.h"

namespace flux::search {

class TextField {
 public:
  TextField(const api::IndexDefinition& index, const api::IndexField& field);

  // REQUIRES: the document is later than all others.
  void add(DocId doc, std::span<const std::string> texts, const index::Tokenizer& tokenizer);
  // The number of words, without stop words.
  uint32_t length_of(DocId doc) const { return doc < lengths_.size() ? lengths_[doc] : 0; }
  // Returns all words that the word of a query stands for. `stem` is its own, if it has the form kStem.
  std::vector<const Postings*> expand(const index::Word& word, const std::string& stem, types::WorkMeter& meter) const;

  void renumber(Renumbering numbers);
  size_t bytes() const;

 private:
  std::vector<const Postings*> find_similar(const index::Word& word, types::WorkMeter& meter) const;

  std::optional<Stemmer> stemmer_;  // none with NOSTEM. Only for writing
  Dictionary words_;
  absl::flat_hash_map<std::string, absl::InlinedVector<const Postings*, 2>> by_stem_;
  std::vector<uint32_t> lengths_;
};

}  // namespace flux::search
