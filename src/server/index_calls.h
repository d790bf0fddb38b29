// The calls of clients about secondary indexes, at any door (docs/guides/indexes.md). A node asks all groups and merges
// their answers. A gateway relays the call to a node.
#pragma once

#include <absl/functional/any_invocable.h>

#include <string>
#include <variant>
#include <vector>

#include "api/traffic.h"
#include "index/group_reads.h"
#include "index/query.h"
#include "server/access/principal.h"
#include "server/loop_services.h"

namespace flux::server {

// The first word of a RelayRequest whose second word is an IndexCall.
inline constexpr std::string_view kRelayedIndexCall = "flux.index";
inline constexpr uint64_t kSearchOffsetMax = 1'000'000;

// Answers when the index is built, or after a second. With a unique field it answers only when all values are known to
// differ; otherwise it drops the index again, and fails with kPrecondition.
struct CreateIndex {
  api::IndexSource source = api::IndexSource::kHash;
  std::vector<std::string> prefixes = {};  // none: all keys
  std::vector<api::IndexField> schema = {};
  static void fields(auto& self, auto& io) { io(self.source, self.prefixes, self.schema); }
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
struct SearchIndex {
  std::string query = "*";
  index::Parameters parameters = {};
  std::vector<std::string> filters = {};  // further queries that must hold
  std::string sort_by = {};               // empty: by key
  bool is_descending = false;
  std::string cursor = {};  // of the page before
  uint64_t offset = 0;
  uint64_t limit = 10;
  bool wants_documents = true;
  std::vector<index::Part> parts = {};  // as in index::Lookup, but a text may also be the name of a field of the index
  static void fields(auto& self, auto& io) {
    io(self.query, self.parameters, self.filters, self.sort_by, self.cursor, self.offset, self.limit, self.parts,
       flags(self.is_descending, self.wants_documents));
  }
};
// Compares the next part of an index with the keys.
struct VerifyIndex {
  std::string cursor = {};
  static void fields(auto& self, auto& io) { io(self.cursor); }
};

struct IndexCall {
  std::string keyspace;  // empty: the default one
  std::string name;      // of the index
  std::variant<CreateIndex, DropIndex, ListIndexes, DescribeIndex, SearchIndex, VerifyIndex> what;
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

// Judges the call as the command FT.* that does the same, for all keys with the prefixes of the index. `done` may run
// inside the call. With `traffic`, the call first waits for the rate of its keyspace.
using IndexDone = absl::AnyInvocable<void(Result<IndexAnswer>)>;
void call_index(env::Loop& loop, api::KvService& kv, api::AdminService& admin, const access::Principal& principal,
                IndexCall call, IndexDone done, api::TrafficGate* traffic = nullptr);
// The same for a door that leaves the rate to its services.
void call_index(const LoopServices& services, const access::Principal& principal, IndexCall call, IndexDone done);

}  // namespace flux::server
