// The keys of a write, as far as the order of a lane depends on them.
#pragma once

#include <absl/container/inlined_vector.h>

#include <functional>
#include <span>

#include "api/command_scope.h"
#include "api/keyspace.h"

namespace flux::node {

struct WrittenKeys {
  WrittenKeys(api::KeyspaceRef keyspace, std::span<const api::Command> commands) {
    for (const api::Command& command : commands) {
      const api::CommandScope scope = api::scope_of(command);
      has_range = has_range || scope.kind == api::CommandScope::Kind::kRange;
      for (const api::KeyAccess& each : scope.keys()) {
        const size_t hash = std::hash<std::string_view>()(each.key) + keyspace.id.value();
        if (hashes.empty() || hashes.back() != hash) hashes.push_back(hash);
      }
    }
  }
  // Whether a group may serve some of the keys and not the others.
  bool is_wide() const { return has_range || hashes.size() > 1; }
  // The same, in little time. It may be true although is_wide() is not.
  static bool may_be_wide(std::span<const api::Command> commands) {
    return commands.size() != 1 || !(api::fits_run(commands[0]) || api::scope_of(commands[0]).key_count == 1);
  }

  absl::InlinedVector<size_t, 10> hashes;
  bool has_range = false;
};

}  // namespace flux::node
