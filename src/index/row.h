// The row of a key has all that an index knows of it. It follows from the key's value alone, and not from the time.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/index.h"
#include "base/fields.h"
#include "types/store.h"

namespace flux::types {
class String;
}

namespace flux::index {

// A key beyond these limits counts as bad.
inline constexpr size_t kTermsPerKeyMax = 1'024;
inline constexpr size_t kDocumentBytesMax = 1_MiB;  // of a field, and see IndexDefinition::takes_large_documents

struct Row {
  struct Term {
    std::string bytes;
    WallMillis deadline = types::kNever;  // of the hash's field
    static void fields(auto& self, auto& io) { io(self.bytes, or_none(self.deadline, types::kNever)); }
    auto operator<=>(const Term&) const = default;
  };
  WallMillis deadline = types::kNever;
  bool is_bad = false;           // a value does not fit its field, so no query finds the key. It has only unique terms
  std::vector<Term> terms = {};  // ascending
  // How often each term occurs, so that a change of a few values need not read the others. Only of a document in parts
  // that is not bad.
  std::vector<uint64_t> counts = {};
  bool lacks_unique_terms = false;  // a value was too large to read, or they were too many. Not stored

  bool has(std::string_view term) const;
  static void fields(auto& self, auto& io) {
    io(or_none(self.deadline, types::kNever), self.is_bad, self.terms, appended(self.counts));
  }
  bool operator==(const Row& other) const {
    return deadline == other.deadline && is_bad == other.is_bad && terms == other.terms && counts == other.counts;
  }
};

// kCorruption unless the bytes are a row within the limits.
Result<Row> read_row(std::string_view bytes);

// Whether a key with this record can have a row.
inline bool has_type_of(const api::IndexDefinition& index, const types::Record& record) {
  return record.type == (index.source == api::IndexSource::kHash ? api::ValueType::kHash : api::ValueType::kString);
}

bool begins_like_document(const types::String& string);

// Nothing if the key has another type, or is a string that does not begin like a JSON object or array. Reads only parts
// from the store; errors are its own. REQUIRES: the index covers the key.
// Adds the bytes that it has scanned to `read_bytes`; all engines count the same.
Result<std::optional<Row>> row_of(const api::IndexDefinition& index, types::Store& store, std::string_view encoded_key,
                                  const types::Record& record, size_t* read_bytes = nullptr);
// The same with only the unique fields, which is enough for claims.
Result<std::optional<Row>> unique_row_of(const api::IndexDefinition& index, types::Store& store,
                                         std::string_view encoded_key, const types::Record& record);

// A JSON command has changed the parts of a document. The store has them as they are right after it.
struct DocumentChange {
  std::string_view encoded_key;
  const types::Record& old;
  const types::Record& record;  // with the same deadline
  std::string_view edits;
};
// Returns the same as row_of(), but reads mostly what has changed. Nothing if it cannot, or if a read fails.
std::optional<Row> row_after(const api::IndexDefinition& index, types::Store& store, const DocumentChange& change,
                             const Row& old, size_t& read_bytes);

// A claim names one value of a unique field. Transactions lock it like a key, in all groups of the keyspace.
//
//   claim  FF | the id of the index (4, big endian) | term
inline constexpr std::string_view kClaimPrefix = "\xFF";
inline bool is_claim(std::string_view key) { return key.starts_with(kClaimPrefix); }
inline std::string_view term_of(std::string_view claim) {
  return claim.substr(std::min(claim.size(), kClaimPrefix.size() + sizeof(api::IndexId)));
}
// The id of an index, as it begins claims and keys of the engine.
std::string id_bytes(api::IndexId id);
// Appends the claims of the values that the row has at this time.
void append_claims(const api::IndexDefinition& index, const Row& row, WallMillis now, std::vector<std::string>& claims);

}  // namespace flux::index
