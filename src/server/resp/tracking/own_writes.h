// Recognises the changes that one connection has made itself, by the versions in the answers to its writes. When in
// doubt a change counts as foreign, which costs only an invalidation too many.
//
// Owned by the connection.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <deque>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "api/kv_service.h"

namespace flux::server::resp {

class OwnWrites {
 public:
  // The request with the number `slot` may change the key.
  void add(uint64_t slot, KeyspaceId keyspace, std::string_view key);
  // The request is a program with these commands.
  void on_program(uint64_t slot, std::span<const api::Command> commands);
  void on_answer(uint64_t slot, const api::WriteReply& answer);

  // Whether the change is known to be foreign. If a write of the key is still under way, end_before() decides.
  bool is_foreign(KeyspaceId keyspace, std::string_view key, Version version);
  // The last write whose end decides about a change.
  std::optional<uint64_t> last_deciding() const;
  // Call it when the requests before `slot` have ended. Returns the keys of changes that have turned out to be foreign.
  std::vector<std::string> end_before(uint64_t slot);

 private:
  using KeyId = size_t;
  using Change = std::pair<KeyId, uint64_t>;  // with the version
  struct Write {
    std::vector<KeyId> keys;
    size_t proof = SIZE_MAX;  // the result that is `applied` only if the request has a version of its own; or the last
    std::vector<std::pair<std::string, Change>> undecided;
  };

  std::map<uint64_t, Write> writes_;  // under way, by slot
  absl::flat_hash_map<KeyId, uint64_t> last_slot_of_;
  size_t key_count_ = 0;        // in writes_
  size_t undecided_bytes_ = 0;  // likewise
  absl::flat_hash_set<Change> made_;
  std::deque<Change> made_in_order_;
};

}  // namespace flux::server::resp
