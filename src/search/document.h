// Reads the values that a derived index wants of one key, from its hash or its JSON.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "index/group_reads.h"
#include "types/store.h"

namespace flux::search {

struct FieldValues {
  bool is_missing = true;
  std::vector<std::string> texts = {};  // the texts, or the terms of the tags
  std::vector<double> numbers = {};     // the numbers, the elements of the vector, or longitudes and latitudes in turn
};

struct Document {
  std::vector<FieldValues> fields = {};  // in the order of the schema
  bool is_bad = false;                   // a value does not fit its field, so no query finds the key
  WallMillis deadline = types::kNever;   // at which the key or one of these fields expires
};

// Nothing if the key has expired at `now`, has another type, or is a string that does not begin like a JSON object or
// array. Reads only parts from the store; errors are its own. With `only`, the other fields count as missing.
Result<std::optional<Document>> read_document(const api::IndexDefinition& index, types::Store& store,
                                              std::string_view encoded_key, const types::Record& record, WallMillis now,
                                              std::optional<size_t> only = {});

// Returns the parts that the document has of the wanted ones, or all of it if none is wanted. REQUIRES: read_document()
// finds a document that is not bad.
Result<std::vector<index::Part>> read_parts(types::Store& store, std::string_view encoded_key,
                                            const types::Record& record, WallMillis now,
                                            std::span<const index::Part> wanted);

// The keys as the index has last seen them. An index keeps no true vector and no whole text, so it reads them here.
class Source {
 public:
  // The field of a key that is gone is missing.
  virtual Result<FieldValues> read(std::string_view encoded_key, size_t place) = 0;

 protected:
  ~Source() = default;
};

}  // namespace flux::search
