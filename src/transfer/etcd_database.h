// The contents of etcd's database, as a store takes them (docs/formats/etcd.md).
#pragma once

#include <absl/container/flat_hash_map.h>

#include "server/etcd/rules.h"
#include "transfer/bolt_reader.h"

namespace flux::transfer {

namespace etcd_bucket {
inline constexpr const char *kEvents = "key", *kMeta = "meta", *kLeases = "lease";
inline constexpr const char *kLogins = "auth", *kUsers = "authUsers", *kRoles = "authRoles";
inline constexpr std::string_view kCompactionKeys[] = {"finishedCompactRev", "scheduledCompactRev"};
inline constexpr std::string_view kEnabledKey = "authEnabled";
}  // namespace etcd_bucket

// The key of an event in its bucket, and the value of a compaction.
std::string database_key_of(types::etcd::Moment at, bool is_deletion = false);
// Big endian.
std::string database_number_of(uint64_t number);

class EtcdDatabase {
 public:
  // Checks all of the file, which must outlive the result, and may have any bytes. kCorruption; kTooLarge if a store
  // cannot take a key or a value.
  static Result<EtcdDatabase> read(std::string_view file);

  int64_t revision() const { return revision_; }
  int64_t compacted() const { return compacted_; }
  // Up to this revision, the events are only the last put of each key.
  int64_t base_revision() const { return std::max<int64_t>(compacted_ - 1, 1); }
  // The seconds of each lease, by its id.
  const std::map<int64_t, int64_t>& leases() const { return leases_; }
  // The keys whose lease the file lacks. leases() gives those leases the shortest time.
  const std::set<std::string>& orphans() const { return orphans_; }
  // nullopt: there is no user and no role.
  const std::optional<server::etcd::Rules>& rules() const { return rules_; }

  using Visit = absl::FunctionRef<Status(const types::etcd::DatedEvent&)>;
  Status visit_events(Visit visit) const;

 private:
  explicit EtcdDatabase(bolt::Reader reader) : reader_(std::move(reader)) {}
  // Visits the events as they are stored, also those that a compaction has not erased yet.
  Status visit_stored(Visit visit) const;
  Status read_compaction();
  Status read_leases();
  Status read_keys();
  Status read_rules();

  bolt::Reader reader_;
  int64_t revision_ = 1;
  int64_t compacted_ = 1;
  absl::flat_hash_map<std::string, types::etcd::Moment> base_;  // the puts that hold at base_revision()
  std::map<int64_t, int64_t> leases_;
  std::set<std::string> orphans_;
  std::optional<server::etcd::Rules> rules_;
};

}  // namespace flux::transfer
