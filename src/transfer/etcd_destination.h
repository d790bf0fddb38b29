// The etcd store into which an import writes. It refuses its clients from begin() until end().
#pragma once

#include <map>

#include "backup/target.h"
#include "types/etcd/sending.h"

namespace flux::transfer {

class EtcdDestination {
 public:
  // Creates the keyspace if there is none. The target must outlive the result.
  static Result<EtcdDestination> open(const backup::Target& target, const std::string& keyspace);

  // As of the last answer.
  const types::etcd::Head& head() const { return head_; }
  Status refresh();

  // Begins an import of the keys of a revision. It replaces one that has not ended.
  Status begin(uint64_t source, int64_t revision);
  // Goes on with the import that the store has. REQUIRES: it has one.
  void resume() { import_ = head_.import->id; }
  Status cancel();

  // Adds a key to those of the first revision. They must come in the same order each time.
  Status add_key(std::string_view key, const types::etcd::State& state, std::string_view value);
  Status add_event(const types::etcd::DatedEvent& event);
  // Sends what was added. The store then has everything up to `through`, if that is set.
  Status flush(std::optional<int64_t> through);
  // Replaces a lease with the same id.
  Status add_lease(int64_t id, int64_t seconds);
  // Leaves a lease that has keys, because their deletion would take a revision that the source lacks.
  Status drop_empty_lease(int64_t id);
  // The seconds of all leases, by their ids.
  Result<std::map<int64_t, int64_t>> leases();
  Status set_rules(std::string_view rules);
  Result<types::etcd::KeyPage> keys_from(std::string_view key);
  Status end(const types::etcd::EndImport& end);

 private:
  EtcdDestination(const backup::Target& target, KeyspaceId keyspace, uint64_t timeline)
      : target_(&target), keyspace_(keyspace), timeline_(timeline) {}
  // Returns the body of the answer, and sets refusal_.
  Result<std::string> ask(const auto& request);
  Status check(const Result<std::string>& answer) const;

  const backup::Target* target_;
  KeyspaceId keyspace_;
  uint64_t timeline_;
  uint64_t import_ = 0;
  types::etcd::Head head_;
  types::etcd::Refusal refusal_ = types::etcd::Refusal::kNone;
  std::string events_;
  uint32_t keys_ = 0;
};

}  // namespace flux::transfer
