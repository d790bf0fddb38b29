// Terms in their order, each with the documents that have it.
//
// Many threads may read at once, while none writes.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/function_ref.h>

#include <map>
#include <span>
#include <string>
#include <string_view>

#include "base/codec.h"
#include "search/bitmap.h"

namespace flux::search {

// The documents of one term, in varints. Only phrases read positions, so these are apart.
//
//   entry      the gap from the last document, times 2, plus 1 if the count is 1 | otherwise the count
//   positions  their size in bytes | the gaps between them
class Postings {
 public:
  // Calls `visit` with each document and the number of its positions.
  void for_each(auto visit) const {
    DocId doc = 0;
    for (Decoder in(entries_); in.remaining() > 0;) {
      const uint64_t gap = in.varint();
      doc += static_cast<DocId>(gap / 2);
      visit(doc, static_cast<uint32_t>(gap % 2 == 1 ? 1 : in.varint()));
    }
  }
  // The same with the gaps between the positions as a third argument. They are empty for tags.
  void for_each_with_positions(auto visit) const {
    Decoder positions(positions_);
    for_each([&](DocId doc, uint32_t count) { visit(doc, count, positions.bytes()); });
  }
  // At least the number of documents.
  size_t size_max() const { return entries_.size(); }

 private:
  friend class Dictionary;
  void add(DocId doc, uint32_t count, std::string_view gaps);

  std::string entries_;
  std::string positions_;
  DocId last_ = 0;
};

class Dictionary {
 public:
  // Entries stay in place until renumber() erases them.
  using Terms = std::map<std::string, Postings, std::less<>>;
  using Entry = Terms::value_type;

  const Terms& terms() const { return terms_; }
  // Null if there is no such term.
  const Postings* find(std::string_view term) const;
  // The bool says whether the term is new.
  std::pair<Entry*, bool> find_or_add(std::string_view term);
  // REQUIRES: the term has only earlier documents; the positions ascend; all its documents have some, or none has.
  void add(Entry& entry, DocId doc, std::span<const uint32_t> positions = {});

  // Erases the terms that have no document left, and passes each to `forget` before.
  void renumber(Renumbering numbers, absl::FunctionRef<void(const Entry&)> forget);
  size_t bytes() const { return bytes_; }

 private:
  static size_t bytes_of(const Entry& entry);

  Terms terms_;
  absl::flat_hash_map<std::string_view, Entry*> by_term_;  // the keys point into terms_
  size_t bytes_ = 0;
};

}  // namespace flux::search
