#include "transfer/etcd_database.h"

#include <absl/container/flat_hash_set.h>
#include <etcd/services.pb.h>
#include <fmt/core.h>

#include "api/key_text.h"
#include "server/access/secret.h"
#include "server/etcd/passwords.h"

namespace flux::transfer {
namespace {

using types::etcd::DatedEvent;
using types::etcd::Moment;

constexpr size_t kEventKeyBytes = 17;
// The places from here on, in a revision, are for the puts that stand in for compacted ones.
constexpr uint32_t kFirstStandIn = uint32_t{1} << 31;

Status malformed(std::string_view what) { return {ErrorCode::kCorruption, fmt::format("{} in it is malformed", what)}; }

Result<Moment> moment_in(std::string_view key) {
  Decoder in(key);
  const uint64_t revision = std::byteswap(in.u64());
  const bool has_separator = in.u8() == '_';
  const uint64_t sub = std::byteswap(in.u64());
  const bool has_end = in.remaining() == 0 || (in.remaining() == 1 && in.u8() == 't');
  if (!in.ok() || !has_separator || !has_end || revision >= types::etcd::kRevisionMax || sub >= kFirstStandIn)
    return malformed("a revision");
  return Moment{static_cast<int64_t>(revision), static_cast<uint32_t>(sub)};
}

bool parse_record(std::string_view bytes, google::protobuf::MessageLite& record) {
  return bytes.size() <= INT32_MAX && record.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
}

}  // namespace

std::string database_number_of(uint64_t number) {
  std::string bytes;
  Encoder(bytes).u64(std::byteswap(number));
  return bytes;
}

std::string database_key_of(Moment at, bool is_deletion) {
  return database_number_of(static_cast<uint64_t>(at.revision)) + '_' + database_number_of(at.sub) +
         (is_deletion ? "t" : "");
}

Result<EtcdDatabase> EtcdDatabase::read(std::string_view file) {
  FLUX_TRY(bolt::Reader reader, bolt::Reader::open(file));
  if (!reader.has_bucket(etcd_bucket::kEvents) || !reader.has_bucket(etcd_bucket::kMeta))
    return Status(ErrorCode::kCorruption, "it is a database of bbolt, but none of etcd");
  EtcdDatabase database(std::move(reader));
  FLUX_RETURN_IF_ERROR(database.read_compaction());
  FLUX_RETURN_IF_ERROR(database.read_leases());
  FLUX_RETURN_IF_ERROR(database.read_keys());
  FLUX_RETURN_IF_ERROR(database.read_rules());
  return database;
}

Status EtcdDatabase::read_compaction() {
  return reader_.visit(etcd_bucket::kMeta, [this](std::string_view key, std::string_view value) -> Status {
    if (!std::ranges::contains(etcd_bucket::kCompactionKeys, key)) return {};
    FLUX_TRY(const Moment at, moment_in(value));
    return revision_ = compacted_ = std::max(compacted_, at.revision), Status();
  });
}

Status EtcdDatabase::read_leases() {
  return reader_.visit(etcd_bucket::kLeases, [this](std::string_view, std::string_view value) {
    etcdpb::StoredLease lease;
    if (!parse_record(value, lease) || lease.id() == 0 || lease.ttl() > types::etcd::kLeaseSecondsMax)
      return malformed("a lease");
    return leases_[lease.id()] = lease.ttl(), Status();
  });
}

Status EtcdDatabase::visit_stored(Visit visit) const {
  etcdpb::KeyValue pair;
  return reader_.visit(etcd_bucket::kEvents, [&](std::string_view key, std::string_view value) -> Status {
    FLUX_TRY(const Moment at, moment_in(key));
    if (!parse_record(value, pair) || at.revision < 1) return malformed("a key");
    if (key.size() > kEventKeyBytes || pair.key().empty()) return visit({.at = at, .event = {.key = pair.key()}});
    if (pair.mod_revision() != at.revision || pair.version() < 1 || pair.version() >= types::etcd::kRevisionMax)
      return malformed("a key");
    return visit({.at = at,
                  .event = {.key = pair.key(),
                            .created = pair.create_revision(),
                            .version = pair.version(),
                            .lease = pair.lease(),
                            .value = pair.value()}});
  });
}

Status EtcdDatabase::read_keys() {
  absl::flat_hash_map<std::string, int64_t> leased;
  FLUX_RETURN_IF_ERROR(visit_stored([&](const DatedEvent& each) -> Status {
    // A restore that bumps the revision leaves an event without a key.
    revision_ = std::max(revision_, each.at.revision);
    const std::string key(each.event.key);
    if (key.size() > types::etcd::kKeyBytesMax || each.event.value.size() > types::etcd::kValueBytesMax) {
      return {ErrorCode::kTooLarge, fmt::format("the key {}... has more than 31 KiB, or its value more than 10 MiB",
                                                api::key_text(key.substr(0, 64)))};
    }
    each.event.lease != 0 ? void(leased[key] = each.event.lease) : void(leased.erase(key));
    if (each.at.revision <= base_revision())
      each.event.is_deletion() ? void(base_.erase(key)) : void(base_[key] = each.at);
    return {};
  }));
  for (const auto& [key, lease] : leased) {
    if (!leases_.contains(lease)) orphans_.insert(key);
  }
  // These keys would never end.
  for (const auto& [key, lease] : leased) leases_.try_emplace(lease, server::etcd::kLeaseSecondsMin);
  return {};
}

Status EtcdDatabase::visit_events(Visit visit) const {
  absl::flat_hash_set<std::string> put_at_compaction;
  uint32_t stand_ins = kFirstStandIn;
  return visit_stored([&](const DatedEvent& each) -> Status {
    if (each.event.key.empty()) return {};
    if (each.at.revision > compacted_) return visit(each);
    const std::string key(each.event.key);
    const auto base = base_.find(key);
    if (each.at.revision <= base_revision())
      return base != base_.end() && base->second == each.at ? visit(each) : Status();
    // A watcher may begin at the compaction, and gets its deletions. A store keeps one only after a put, which no read
    // can reach.
    const bool has_put = !put_at_compaction.insert(key).second || base != base_.end();
    if (each.event.is_deletion() && !has_put) {
      FLUX_RETURN_IF_ERROR(visit(
          {.at = {base_revision(), stand_ins++}, .event = {.key = key, .created = base_revision(), .version = 1}}));
    }
    return visit(each);
  });
}

Status EtcdDatabase::read_rules() {
  server::etcd::Rules rules;
  FLUX_RETURN_IF_ERROR(reader_.visit(etcd_bucket::kLogins, [&](std::string_view key, std::string_view value) {
    if (key == etcd_bucket::kEnabledKey) rules.is_enabled = value != std::string_view("\0", 1);
    return Status();
  }));
  FLUX_RETURN_IF_ERROR(reader_.visit(etcd_bucket::kUsers, [&](std::string_view name, std::string_view value) {
    etcdpb::StoredUser user;
    if (!parse_record(value, user)) return malformed("a user");
    const bool has_password = !user.options().no_password() && server::etcd::is_bcrypt_hash(user.password());
    rules.users[std::string(name)] = {has_password ? user.password() : "", {user.roles().begin(), user.roles().end()}};
    return Status();
  }));
  FLUX_RETURN_IF_ERROR(reader_.visit(etcd_bucket::kRoles, [&](std::string_view name, std::string_view value) {
    etcdpb::StoredRole role;
    if (!parse_record(value, role)) return malformed("a role");
    std::vector<server::etcd::Permission>& permissions = rules.roles[std::string(name)];
    for (const etcdpb::Permission& each : role.keypermission()) {
      if (etcdpb::Permission::Type_IsValid(each.permtype()))
        permissions.push_back({each.key(), each.range_end(), static_cast<server::etcd::Use>(each.permtype())});
    }
    return Status();
  }));
  if (!rules.is_enabled && rules.users.empty() && rules.roles.empty()) return {};
  rules.secret = server::access::random_hex(64);
  if (write_fields(rules).size() > types::etcd::kRulesBytesMax)
    return {ErrorCode::kTooLarge, "its users and roles have more than 4 MiB"};
  return rules_ = std::move(rules), Status();
}

}  // namespace flux::transfer
