// The definitions of secondary indexes (docs/design/0034-indexes.md). Value types.
#pragma once

#include <algorithm>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "api/keyspace.h"
#include "base/cluster_version.h"
#include "base/fields.h"
#include "base/status.h"

namespace flux::api {

inline constexpr size_t kIndexesMax = 64;
inline constexpr size_t kIndexFieldsMax = 32;
inline constexpr size_t kIndexPrefixesMax = 64;
inline constexpr size_t kIndexNameBytesMax = 255;  // also of a field's name and path, and of a prefix
inline constexpr size_t kStopWordsMax = 4'096;
inline constexpr uint32_t kDimensionsMax = 32'768;
inline constexpr uint32_t kGraphLinksMax = 512;
inline constexpr uint32_t kGraphBreadthMax = 1'000'000;

// Random, so that an index which is created again under its old name is another one. Never 0.
using IndexId = uint32_t;

// Stored: never change or reuse a number.
enum class IndexSource : uint8_t { kHash = 1, kJson = 2 };
constexpr IndexSource last_of(IndexSource) { return IndexSource::kJson; }
enum class FieldKind : uint8_t { kTag = 1, kNumeric = 2, kText = 3, kVector = 4, kGeo = 5 };
constexpr FieldKind last_of(FieldKind) { return FieldKind::kGeo; }
enum class ElementType : uint8_t { kFloat32 = 1, kFloat64 = 2, kFloat16 = 3, kBfloat16 = 4, kInt8 = 5, kUint8 = 6 };
constexpr ElementType last_of(ElementType) { return ElementType::kUint8; }
// The distances are the squared length of the difference, 1 - the product, and 1 - the cosine.
enum class DistanceMetric : uint8_t { kL2 = 1, kInnerProduct = 2, kCosine = 3 };
constexpr DistanceMetric last_of(DistanceMetric) { return DistanceMetric::kCosine; }

struct VectorOptions {
  ElementType type = ElementType::kFloat32;
  uint32_t dimensions = 0;
  DistanceMetric metric = DistanceMetric::kL2;
  bool has_graph = false;  // HNSW, and not FLAT. The other members are about the graph
  uint32_t links = 16;     // M
  uint32_t ef_construction = 200;
  uint32_t ef_runtime = 64;

  static void fields(auto& self, auto& io) {
    io(self.type, self.dimensions, self.metric, self.has_graph, self.links, self.ef_construction, self.ef_runtime);
  }
  bool operator==(const VectorOptions&) const = default;
};

struct IndexField {
  std::string name;  // in queries
  std::string path;  // the field of a hash, or a JSON path
  FieldKind kind = FieldKind::kTag;
  std::string separator = {};  // of tags: one byte, or none
  bool is_case_sensitive = false;
  bool is_unique = false;
  bool indexes_missing = false;  // a search can find the keys that lack the field
  bool indexes_empty = false;    // the empty tag or text is a value
  // Only a derived index has the other members.
  bool has_no_stems = false;
  bool is_sortable = false;      // only to be shown, like `has_suffix_trie`
  bool is_unnormalized = false;  // a text is sorted by its bytes
  bool has_suffix_trie = false;
  double weight = 1;  // of a text
  VectorOptions vector = {};

  static void fields(auto& self, auto& io) {
    io(self.name, self.path, self.kind, self.separator,
       flags(self.is_case_sensitive, self.is_unique, self.indexes_missing, self.indexes_empty, self.has_no_stems,
             self.is_sortable, self.is_unnormalized, self.has_suffix_trie));
    if (self.kind == FieldKind::kText) io(self.weight);
    if (self.kind == FieldKind::kVector) io(self.vector);
  }
  bool operator==(const IndexField&) const = default;
};

struct IndexDefinition {
  IndexId id = 0;
  KeyspaceRef keyspace = {};
  std::string name = {};  // unique in its keyspace
  IndexSource source = IndexSource::kHash;
  std::vector<std::string> prefixes = {};  // the empty one stands for all keys
  std::vector<IndexField> schema = {};
  // At the controller: nobody has yet compared the values that its unique fields had before.
  bool is_unchecked = false;
  // Indexes of cluster version 3 leave out a JSON document above 1 MiB.
  bool takes_large_documents = false;
  // Only a derived index has these two. Without stop words, it has the usual English ones.
  std::string language = "english";
  std::optional<std::vector<std::string>> stop_words = {};

  // A derived index has no rows: each replica makes it in memory, from its keys (docs/design/0043-search.md).
  bool is_derived() const {
    return std::ranges::any_of(schema, [](const IndexField& field) { return field.kind > FieldKind::kNumeric; });
  }
  bool has_prefix_of(std::string_view key) const {
    return std::ranges::any_of(prefixes, [key](const std::string& prefix) { return key.starts_with(prefix); });
  }
  bool covers(std::string_view encoded_key) const {
    return keyspace_at(encoded_key) == keyspace && has_prefix_of(decoded_key(encoded_key));
  }
  bool has_unique_field() const { return std::ranges::any_of(schema, &IndexField::is_unique); }
  // The place of a field in the schema. kInvalidArgument: there is none of this name.
  Result<size_t> place_of(std::string_view field) const;
  // kInvalidArgument or kTooLarge unless the names and numbers are within their limits.
  Status check() const;
  // The first cluster version that can store this definition.
  ClusterVersion version_needed() const;

  static void fields(auto& self, auto& io) {
    io(self.id, self.keyspace.id, self.keyspace.kind, self.name, self.source, self.prefixes, self.schema,
       flags(self.is_unchecked, self.takes_large_documents));
    if (self.is_derived()) io(self.language, self.stop_words);
  }
  bool operator==(const IndexDefinition&) const = default;
};

using IndexDefinitions = std::map<IndexId, IndexDefinition>;

struct CheckedIndex {
  IndexId id = 0;
};
// Creates an index, whose id the node chooses, drops the one with this id, or clears its `is_unchecked`.
using IndexChange = std::variant<IndexDefinition, IndexId, CheckedIndex>;

}  // namespace flux::api
