#include "transfer/etcd_export.h"

#include <etcd/services.pb.h>
#include <fmt/format.h>
#include <openssl/sha.h>
#include <sys/stat.h>

#include <filesystem>

#include "api/key_text.h"
#include "backup/meter.h"
#include "backup/target.h"
#include "base/progress.h"
#include "env/posix/posix_fs.h"
#include "env/posix/replaced_file.h"
#include "server/etcd/passwords.h"
#include "tool/output.h"
#include "transfer/bolt_writer.h"
#include "transfer/destination.h"
#include "transfer/etcd_database.h"
#include "transfer/events.h"
#include "transfer/mapped_file.h"
#include "types/etcd/sending.h"

namespace flux::transfer {
namespace {

namespace store = types::etcd;

// Reads a store at the revision that it has at first, and holds the history for that.
class StoreReader {
 public:
  StoreReader(const backup::Target& target, KeyspaceId keyspace, bool can_hold)
      : target_(target), keyspace_(keyspace), can_hold_(can_hold) {}

  // Returns the head as of the beginning.
  Result<store::Head> begin() {
    FLUX_RETURN_IF_ERROR(send(store::ReadHead()).status());
    first_ = head_;
    FLUX_RETURN_IF_ERROR(hold());
    return first_;
  }
  void end() {
    if (held_at_) std::ignore = send(store::Hold{holder_});
  }

  template <typename Request>
  Result<typename Request::Answer> read(const Request& request) {
    if (head_.tick - held_at_.value_or(head_.tick) > store::Hold::kTicks / 4) FLUX_RETURN_IF_ERROR(hold());
    FLUX_TRY(const std::string body, send(request));
    return read_fields<typename Request::Answer>(body, "the answer of an etcd store");
  }

 private:
  Status hold() {
    if (!can_hold_) return {};
    FLUX_RETURN_IF_ERROR(send(store::Hold{holder_, std::max(first_.compacted, first_.horizon)}).status());
    return held_at_ = head_.tick, Status();
  }

  Result<std::string> send(const auto& request) {
    const store::Encoded command = store::Encoded::of({}, request);
    FLUX_TRY(const std::string answer, target_.ask_store({keyspace_, command.number, command.arguments}));
    FLUX_TRY(const store::Reply reply, store::read_reply(answer));
    head_ = reply.head;
    if (reply.refusal == store::Refusal::kImporting)
      return Status(ErrorCode::kPrecondition, "the store is incomplete, because its import has not ended");
    if (reply.refusal != store::Refusal::kNone)
      return Status(ErrorCode::kUnavailable, "the store was compacted or replaced meanwhile; run the export again");
    return std::string(reply.body);
  }

  const backup::Target& target_;
  const KeyspaceId keyspace_;
  const bool can_hold_;
  const uint64_t holder_ = random_id();
  store::Head first_, head_;
  std::optional<uint64_t> held_at_;
};

class StoreExport {
 public:
  StoreExport(StoreReader& reader, const store::Head& head, env::File& file)
      : reader_(reader), head_(head), writer_(file), meter_("writing keys", head.bytes) {}

  // Returns the size of the file.
  Result<uint64_t> run() {
    FLUX_RETURN_IF_ERROR(write_rules());
    FLUX_RETURN_IF_ERROR(read_leases());
    FLUX_RETURN_IF_ERROR(write_compacted_keys());
    FLUX_RETURN_IF_ERROR(write_history());
    FLUX_RETURN_IF_ERROR(writer_.end_bucket(etcd_bucket::kEvents));
    FLUX_RETURN_IF_ERROR(write_leases());
    for (const std::string_view key : etcd_bucket::kCompactionKeys) {
      if (head_.compacted > 1) FLUX_RETURN_IF_ERROR(writer_.add(key, database_key_of({head_.compacted})));
    }
    FLUX_RETURN_IF_ERROR(writer_.end_bucket(etcd_bucket::kMeta));
    for (const char* const empty : {"alarm", "cluster", "members", "members_removed"})
      FLUX_RETURN_IF_ERROR(writer_.end_bucket(empty));
    return writer_.finish();
  }

  size_t leases() const { return leases_.size(); }
  const std::vector<std::string>& users_without_password() const { return without_password_; }

 private:
  Status write_event(store::Moment at, const store::Event& event) {
    etcdpb::KeyValue pair;
    const std::string key(event.key);
    pair.set_key(key);
    if (!event.is_deletion()) {
      pair.set_create_revision(event.created), pair.set_mod_revision(at.revision), pair.set_version(event.version);
      pair.set_lease(event.lease), pair.set_value(std::string(event.value));
    }
    event.lease != 0 ? void(leased_[key] = event.lease) : void(leased_.erase(key));
    meter_.add(key.size() + event.value.size());
    return writer_.add(database_key_of(at, event.is_deletion()), pair.SerializeAsString());
  }

  // The file has them in the order of their puts.
  Status write_compacted_keys() {
    constexpr size_t kValuesAtOnce = 1'000;
    if (head_.compacted <= 1) return {};
    std::vector<std::pair<store::State, std::string>> keys;
    for (std::optional<std::string> from = std::string(store::Range::kNoEnd); from;) {
      FLUX_TRY(const store::KeyPage page, reader_.read(store::ReadKeys{.range = {*from, store::Range::kNoEnd},
                                                                       .before = store::Moment::after(head_.compacted),
                                                                       .values = false,
                                                                       .counts = false}));
      store::for_each_record<store::Entry>(page.entries, [&](const store::Entry& entry) {
        if (entry.state.at.revision < head_.compacted) keys.emplace_back(entry.state, entry.key);
      });
      from = page.resume;
    }
    std::ranges::sort(keys, {}, [](const auto& each) { return each.first.at; });
    for (size_t next = 0; next < keys.size();) {
      store::ReadValues read;
      for (size_t i = next; i < std::min(next + kValuesAtOnce, keys.size()); ++i) read.puts.push_back(keys[i].first.at);
      FLUX_TRY(const std::vector<std::string> values, reader_.read(read));
      for (const std::string& value : values) {
        const auto& [state, key] = keys[next++];
        FLUX_RETURN_IF_ERROR(write_event(state.at, {key, state.created, state.version, state.lease, {}, value}));
      }
    }
    return {};
  }

  Status write_history() {
    const store::Moment until = store::Moment::after(head_.revision);
    for (store::Moment from{std::max<int64_t>(head_.compacted, 1)}; from < until;) {
      FLUX_TRY(const store::EventPage page,
               reader_.read(store::ReadEvents{store::Range::all(), from, until, true, false}));
      Status written;
      store::for_each_record<store::DatedEvent>(page.events, [&](const store::DatedEvent& each) {
        if (written.ok()) written = write_event(each.at, each.event);
      });
      FLUX_RETURN_IF_ERROR(written);
      if (page.next <= from) return {ErrorCode::kUnavailable, "the store was replaced meanwhile; run the export again"};
      from = page.next;
    }
    return {};
  }

  Status read_leases() {
    for (store::ReadLeases read;;) {
      FLUX_TRY(const std::vector<store::LeaseInfo> page, reader_.read(read));
      if (page.empty()) return {};
      for (const store::LeaseInfo& lease : page) leases_[static_cast<uint64_t>(lease.id)] = lease.seconds;
      read.after = page.back().id;
    }
  }

  Status write_leases() {
    // The keys of a lease that has ended since would never end.
    for (const auto& [key, id] : leased_)
      leases_.try_emplace(static_cast<uint64_t>(id), server::etcd::kLeaseSecondsMin);
    for (const auto& [id, seconds] : leases_) {
      etcdpb::StoredLease lease;
      lease.set_id(static_cast<int64_t>(id)), lease.set_ttl(seconds);
      FLUX_RETURN_IF_ERROR(writer_.add(database_number_of(id), lease.SerializeAsString()));
    }
    return writer_.end_bucket(etcd_bucket::kLeases);
  }

  Status write_rules() {
    using server::etcd::Rules;
    FLUX_TRY(const std::string stored, reader_.read(store::ReadRules()));
    FLUX_TRY(const Rules rules, stored.empty() ? Rules() : read_fields<Rules>(stored, "the users of an etcd store"));
    FLUX_RETURN_IF_ERROR(writer_.add(etcd_bucket::kEnabledKey, std::string(1, rules.is_enabled ? '\1' : '\0')));
    FLUX_RETURN_IF_ERROR(writer_.add("authRevision", database_number_of(1)));
    FLUX_RETURN_IF_ERROR(writer_.end_bucket(etcd_bucket::kLogins));
    for (const auto& [name, user] : rules.users) FLUX_RETURN_IF_ERROR(write_user(name, user, rules.is_enabled));
    FLUX_RETURN_IF_ERROR(writer_.end_bucket(etcd_bucket::kUsers));
    for (const auto& [name, permissions] : rules.roles) {
      etcdpb::StoredRole role;
      role.set_name(name);
      for (const server::etcd::Permission& each : permissions) {
        etcdpb::Permission& permission = *role.add_keypermission();
        permission.set_permtype(static_cast<etcdpb::Permission::Type>(each.use));
        permission.set_key(each.key), permission.set_range_end(each.end);
      }
      FLUX_RETURN_IF_ERROR(writer_.add(name, role.SerializeAsString()));
    }
    return writer_.end_bucket(etcd_bucket::kRoles);
  }

  Status write_user(const std::string& name, const server::etcd::User& user, bool has_logins) {
    const bool loses_password = !user.hash.empty() && !server::etcd::is_bcrypt_hash(user.hash);
    if (loses_password && has_logins && name == server::etcd::kRoot) {
      return {ErrorCode::kPrecondition,
              "etcd cannot check the password of root, so nobody could log in there. In a cluster of version 4, set "
              "one of less than 72 bytes with 'etcdctl user passwd root', and export again"};
    }
    if (loses_password) without_password_.push_back(api::key_text(name));
    etcdpb::StoredUser stored;
    stored.set_name(name);
    if (!loses_password) stored.set_password(user.hash);
    stored.mutable_options()->set_no_password(user.hash.empty());
    for (const std::string& role : user.roles) stored.add_roles(role);
    return writer_.add(name, stored.SerializeAsString());
  }

  StoreReader& reader_;
  const store::Head head_;
  bolt::Writer writer_;
  backup::Meter meter_;
  absl::flat_hash_map<std::string, int64_t> leased_;  // as of the last event that is written
  std::map<uint64_t, int64_t> leases_;
  std::vector<std::string> without_password_;
};

Status append_checksum(const std::string& path, env::File& file) {
  FLUX_TRY(const auto mapped, MappedFile::open(path));
  std::string sum(SHA256_DIGEST_LENGTH, '\0');
  SHA256(reinterpret_cast<const unsigned char*>(mapped->bytes().data()), mapped->bytes().size(),
         reinterpret_cast<unsigned char*>(sum.data()));
  return file.write_at(mapped->bytes().size(), sum);
}

}  // namespace

Status export_etcd_store(const tool::Common& common, const ExportOptions& options, const std::string& partial) {
  const auto connection = connect_to_cluster(common);
  const backup::Target target(*connection);
  FLUX_TRY(const ctrl::State state, target.state(common.timeout()));
  const ctrl::Keyspace* const keyspace = state.config().keyspace(options.store);
  if (keyspace == nullptr) return {ErrorCode::kNotFound, "there is no etcd store " + options.store};
  env::PosixFs fs;
  std::ignore = fs.remove(partial);
  FLUX_TRY(const auto file, fs.open(partial, env::OpenMode::kCreate));
  ::chmod(partial.c_str(), S_IRUSR | S_IWUSR);  // a store has secrets

  StoreReader reader(target, keyspace->id, state.version >= kVersion4);
  FLUX_TRY(const store::Head head, reader.begin());
  StoreExport work(reader, head, *file);
  const Result<uint64_t> size = work.run();
  reader.end();
  FLUX_RETURN_IF_ERROR(size.status());
  FLUX_RETURN_IF_ERROR(append_checksum(partial, *file));
  env::take_over_access(partial, options.file);
  FLUX_RETURN_IF_ERROR(file->sync());
  FLUX_RETURN_IF_ERROR(fs.rename(partial, options.file));
  FLUX_RETURN_IF_ERROR(fs.sync_dir(std::filesystem::absolute(options.file).parent_path()));
  std::string text =
      fmt::format("Exported {} and {} at revision {}: {}.", tool::counted(head.keys, "key"),
                  tool::counted(work.leases(), "lease"), head.revision, human_bytes(static_cast<double>(*size)));
  if (!work.users_without_password().empty()) {
    text += fmt::format(
        "\netcd cannot check the passwords of these users, who have none there until 'etcdctl user "
        "passwd': {}.",
        fmt::join(work.users_without_password(), ", "));
  }
  tell(common, "exported", text, {{"keys", head.keys}, {"bytes", *size}, {"revision", head.revision}});
  return {};
}

}  // namespace flux::transfer
