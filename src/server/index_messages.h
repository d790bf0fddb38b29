// The questions of clients about secondary indexes, and the answers. Both also travel between a gateway and a node.
#pragma once

#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "index/group_reads.h"
#include "index/query.h"
#include "search/pipeline.h"

namespace flux::server {

// The first word of a RelayRequest whose second word is an IndexCall.
inline constexpr std::string_view kRelayedIndexCall = "flux.index";
inline constexpr uint64_t kSearchOffsetMax = 1'000'000;

// As in api::IndexDefinition. Only a derived index keeps them.
struct WordsOfIndex {
  std::string language = {};  // empty: English
  std::optional<std::vector<std::string>> stop_words = {};
  bool empty() const { return language.empty() && !stop_words; }
  static void fields(auto& self, auto& io) { io(self.language, self.stop_words); }
};
// Answers when the index is built, or after a second. With a unique field it answers only when all values are known to
// differ; otherwise it drops the index again, and fails with kPrecondition.
struct CreateIndex {
  api::IndexSource source = api::IndexSource::kHash;
  std::vector<std::string> prefixes = {};  // none: all keys
  std::vector<api::IndexField> schema = {};
  WordsOfIndex words = {};
  static void fields(auto& self, auto& io) { io(self.source, self.prefixes, self.schema, appended(self.words)); }
};
struct DropIndex {
  bool deletes_keys = false;
  static void fields(auto& self, auto& io) { io(self.deletes_keys); }
};
// Returns those that the user may search.
struct ListIndexes {
  static void fields(auto&, auto&) {}
};
// Counts the keys, and says how far the index is built.
struct DescribeIndex {
  static void fields(auto&, auto&) {}
};
// How the words of a query are read, and whether matches are scored. See index::WordOptions.
struct TextOptions {
  bool wants_scores = false;
  bool is_verbatim = false;
  bool keeps_stop_words = false;
  bool is_first_dialect = false;
  bool is_ordered = false;
  bool has_json_vectors = false;
  std::optional<uint64_t> slop = {};
  std::string language = {};  // empty: that of the index
  bool operator==(const TextOptions&) const = default;
  bool empty() const { return *this == TextOptions(); }
  static void fields(auto& self, auto& io) {
    io(flags(self.wants_scores, self.is_verbatim, self.keeps_stop_words, self.is_first_dialect, self.is_ordered,
             self.has_json_vectors),
       self.slop, self.language);
  }
};
struct SearchIndex {
  std::string query = "*";
  index::Parameters parameters = {};
  std::vector<std::string> filters = {};  // further queries that must hold
  std::string sort_by = {};               // empty: by distance or by score, and then by key
  bool is_descending = false;
  std::string cursor = {};  // of the page before
  uint64_t offset = 0;
  uint64_t limit = 10;
  bool wants_documents = true;
  std::vector<index::Part> parts = {};  // as in index::Lookup, but a text may also be the name of a field of the index
  TextOptions text = {};
  static void fields(auto& self, auto& io) {
    io(self.query, self.parameters, self.filters, self.sort_by, self.cursor, self.offset, self.limit, self.parts,
       flags(self.is_descending, self.wants_documents), appended(self.text));
  }
};
// Compares the next part of an index with the keys.
struct VerifyIndex {
  std::string cursor = {};
  static void fields(auto& self, auto& io) { io(self.cursor); }
};

struct CursorOptions {
  uint64_t count = 1'000;      // of the rows of one read
  uint64_t idle_ms = 300'000;  // also the most
  static void fields(auto& self, auto& io) { io(self.count, self.idle_ms); }
};
// Answers with rows: matches without keys. The rank of a row has a byte for each part, which may be kMissingCell.
struct AggregateIndex {
  std::string query = "*";
  index::Parameters parameters = {};
  TextOptions text = {};
  std::vector<index::Part> loads = {};  // as the parts of a search, and "__key"
  bool loads_all = false;
  std::vector<search::Step> steps = {};
  std::optional<CursorOptions> cursor = {};  // none: all rows come at once
  static void fields(auto& self, auto& io) {
    io(self.query, self.parameters, self.text, self.loads, self.loads_all, self.steps, self.cursor);
  }
};
inline constexpr char kMissingCell = 1;
struct ReadCursor {
  uint64_t id = 0;
  uint64_t count = 0;  // 0: that of the cursor
  bool deletes = false;
  static void fields(auto& self, auto& io) { io(self.id, self.count, self.deletes); }
};

struct IndexCall {
  std::string keyspace;  // empty: the default one
  std::string name;      // of the index
  std::variant<CreateIndex, DropIndex, ListIndexes, DescribeIndex, SearchIndex, VerifyIndex, AggregateIndex, ReadCursor>
      what;
  static void fields(auto& self, auto& io) { io(self.keyspace, self.name, self.what); }
};

struct IndexAnswer {
  std::vector<api::IndexDefinition> indexes = {};  // the one of the call, or the list
  // The merged answer of all groups, without their ranges. A search has a cursor if there may be more matches.
  index::GroupAnswer found = {};
  static void fields(auto& self, auto& io) { io(self.indexes, self.found); }
};

// The errors for an index that exists already, and for one that does not exist, as RediSearch words them.
inline constexpr std::string_view kIndexExists = "Index already exists";
inline constexpr std::string_view kUnknownIndex = "Unknown index name";
inline constexpr std::string_view kUnknownCursor = "Cursor not found";

}  // namespace flux::server
