// Estimates how many bytes a request will copy when it is applied, so that a leader can end an entry by its effect and
// not only by its size (docs/design/0022-work.md). The state machine has limits of its own, in case this is too low.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/function_ref.h>

#include <span>
#include <string>
#include <string_view>

#include "api/command_scope.h"
#include "api/keyspace.h"
#include "api/limits.h"
#include "kv/state_machine.h"
#include "node/replica/growth.h"
#include "node/replica/requests.h"

namespace flux::node {

// A request of several commands with this much work may reach a limit halfway. So its leader tries it first.
inline constexpr size_t kTriedWorkMin = api::kValueBytesMax / 2;

class WorkEstimate {
 public:
  explicit WorkEstimate(kv::StateMachine& state_machine)
      : state_machine_(state_machine), engine_(state_machine.engine()) {}

  // Call it for each request that is gathered, in order.
  ExpectedWork of(api::KeyspaceRef keyspace, std::span<const api::Command> commands);
  // The same for the writes and the firm reads of a mixed run. The estimate ends above api::kEntryWorkTarget as soon
  // as it gets there, or `is_late`.
  size_t of_mixed_run(const api::WriteRequest& run, absl::FunctionRef<bool()> is_late);
  Growth& growth() { return growth_; }
  // Adds the bytes that will come from a disk, where even DEL reads a whole value.
  void add_reads(size_t commands, ExpectedWork& work) const {
    const size_t each = engine_.disk_bytes_per_key();
    if (each < 4_KiB) return;
    work.bytes = static_cast<uint32_t>(std::min<size_t>(work.bytes + each * commands, api::kEntryWrittenBytesMax));
  }
  // All gathered requests are applied, so the engine has the sizes.
  void forget() {
    if (!grown_.empty()) grown_.clear();
    growth_.clear();
  }

 private:
  size_t work_of(const api::Command& command, bool is_alone);
  size_t work_of(const api::Operation& operation, const api::CommandScope& scope);
  size_t answer_bytes_of(const api::Look& look);
  size_t bytes_of_fields(std::string_view key, std::string_view names);
  // The bytes of so many elements of a key, which may repeat. UINT64_MAX: of the whole value.
  size_t bytes_of_elements(std::string_view key, uint64_t elements);
  // The size that the value will have. `with_parts`: also if a collection has its elements outside its head.
  size_t size_of(std::string_view key, bool with_parts = false);
  // The work of a change to a string, which has `size` bytes afterwards. Above a size only `parts` are written.
  size_t work_of_change(std::string_view key, size_t size, size_t parts, size_t size_min = 4_KiB);
  // Returns `size`. Small values are too many to note, and too small to matter unless they keep growing.
  size_t note_size(std::string_view key, size_t size, size_t size_min = 4_KiB);
  size_t hash_of(std::string_view key);

  const kv::StateMachine& state_machine_;
  engine::Engine& engine_;
  absl::flat_hash_map<size_t, size_t> grown_;  // the sizes after requests that are not applied yet, by hash of the key
  Growth growth_;
  api::KeyspaceRef keyspace_;  // of the current request
  std::string key_;            // encoded by hash_of()
};

}  // namespace flux::node
