// The values of one field, in the order of their documents. A document may have any number of them.
#pragma once

#include <algorithm>
#include <span>
#include <vector>

#include "search/bitmap.h"

namespace flux::search {

template <typename Value>
class Column {
 public:
  // REQUIRES: no later document has a value.
  void add(DocId doc, const Value& value) { docs_.push_back(doc), values_.push_back(value); }

  std::span<const Value> values_of(DocId doc) const {
    const auto first = std::ranges::lower_bound(docs_, doc);
    const auto end = std::find_if(first, docs_.end(), [doc](DocId each) { return each != doc; });
    return {values_.begin() + (first - docs_.begin()), values_.begin() + (end - docs_.begin())};
  }
  // Adds the documents that have a wanted value.
  void find(auto is_wanted, Bitmap& found) const {
    for (size_t i = 0; i < values_.size(); ++i) {
      if (is_wanted(values_[i])) found.add(docs_[i]);
    }
  }

  void renumber(Renumbering numbers) {
    Column kept;
    for (size_t i = 0; i < docs_.size(); ++i) {
      if (numbers[docs_[i]] != kNoNumber) kept.add(numbers[docs_[i]], values_[i]);
    }
    *this = std::move(kept);
  }
  size_t size() const { return docs_.size(); }
  size_t bytes() const { return size() * (sizeof(DocId) + sizeof(Value)); }

 private:
  std::vector<DocId> docs_;
  std::vector<Value> values_;
};

}  // namespace flux::search
