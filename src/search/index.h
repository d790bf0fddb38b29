// All that one replica derives in memory from its keys, for an index with a TEXT, VECTOR or GEO field
// (docs/design/0043-search.md).
//
// A key whose values change gets a new number. Its old one is dead, and stays in the fields until tidy() renumbers.
//
// Many threads may read at once, while none writes.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "index/ranges.h"
#include "search/column.h"
#include "search/document.h"
#include "search/text_field.h"
#include "search/vector_field.h"

namespace flux::search {

// The values of one field in all documents. Each kind uses some of the members.
struct Field {
  Column<uint64_t> heads = {};  // the ordered bits of numbers; the heads of the lowest and highest tag or text
  Column<index::Point> points = {};
  std::unique_ptr<TextField> text = {};
  std::unique_ptr<VectorField> vectors = {};
  uint64_t served_length = 0;  // of the texts of all visible documents
};

class Index {
 public:
  // No key is served at first. REQUIRES: the definition passes its check.
  explicit Index(api::IndexDefinition definition);

  // --- Changing ---
  // Adds a key, or replaces it. Without a document, it erases the key.
  void put(std::string_view encoded_key, const std::optional<Document>& document);
  // Only served keys are found, counted and due.
  void serve(index::Ranges encoded_keys);
  bool needs_tidying() const;
  // If so, tidy() renumbers the documents, and leaves the graphs alone.
  bool is_compaction_due() const { return dead_count_ * 4 > keys_.size(); }
  // Does a slice of the work that makes the index smaller and faster. No answer depends on it, except for the choice of
  // neighbours. The source may be newer than the index.
  Status tidy(Source& source);
  // Null unless the field is a VECTOR.
  VectorField* vectors_at(size_t place) { return fields_[place].vectors.get(); }

  // --- Keys. Views are valid until the next change. ---
  // Returns the first keys in a range, served or not.
  std::vector<std::string> keys_in(const api::KeyRange& range, size_t count_max) const;
  bool has(std::string_view encoded_key) const { return entries_.contains(encoded_key); }
  // Whether put() would change nothing.
  bool agrees_with(std::string_view encoded_key, const std::optional<Document>& document) const;
  // The first deadline. The index keeps no time: when the deadline has passed, put() the key again before a search.
  using Due = std::pair<WallMillis, std::string_view>;
  std::optional<Due> first_due() const { return due_.empty() ? std::nullopt : std::optional(*due_.begin()); }
  size_t count() const { return visible_count_; }
  size_t bad_count() const { return bad_count_; }
  size_t bytes() const;
  // The share of the bytes that will stay when the dead documents are gone.
  double live_share() const { return 1 - static_cast<double>(dead_count_) / static_cast<double>(keys_.size() + 1); }

  // --- For searches ---
  const api::IndexDefinition& definition() const { return definition_; }
  // The documents that are live, served and not bad.
  const Bitmap& visible() const { return visible_; }
  size_t numbers() const { return keys_.size(); }
  // REQUIRES: the document is live.
  std::string_view encoded_key_of(DocId doc) const { return keys_[doc]->first; }
  // The number of its words, by the weights of their fields.
  float length_of(DocId doc) const { return lengths_[doc]; }
  const Field& field(size_t place) const { return fields_[place]; }
  // The tags of all fields, and the terms for missing fields and empty texts.
  const Dictionary& terms() const { return terms_; }

 private:
  struct Entry {
    DocId doc = kNoNumber;  // a bad key has none
    bool is_served = false;
    WallMillis deadline = types::kNever;
    Nodes::Digest digest = {};  // of its values
  };
  using Entries = std::map<std::string, Entry, std::less<>>;

  // These two add a key to the counts and sets of the served ones, and take it off.
  void show(Entries::value_type& key);
  void hide(Entries::value_type& key);
  void retire(Entry& entry);
  void add_fields(DocId doc, const Document& document);
  void add_field(DocId doc, size_t place, const FieldValues& values, std::vector<std::string>& terms);
  void compact();

  const api::IndexDefinition definition_;
  const index::Tokenizer tokenizer_{definition_};
  Entries entries_;
  std::vector<Entries::value_type*> keys_;  // by number; null if it is dead
  std::vector<float> lengths_;              // by number
  size_t dead_count_ = 0;
  size_t key_bytes_ = 0;
  std::vector<Field> fields_;
  Dictionary terms_;

  index::Ranges served_;
  Bitmap visible_;
  size_t visible_count_ = 0;
  size_t bad_count_ = 0;
  std::set<Due> due_;  // points into entries_
};

}  // namespace flux::search
