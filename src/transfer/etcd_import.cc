#include "transfer/etcd_import.h"

#include <fmt/format.h>
#include <openssl/sha.h>

#include <algorithm>
#include <set>
#include <thread>

#include "api/key_text.h"
#include "backup/meter.h"
#include "base/log.h"
#include "env/endpoints.h"
#include "server/etcd/options.h"
#include "server/etcd/snapshot_format.h"
#include "transfer/bolt_reader.h"
#include "transfer/destination.h"
#include "transfer/etcd_database.h"
#include "transfer/etcd_destination.h"
#include "transfer/etcd_source.h"
#include "transfer/events.h"
#include "transfer/mapped_file.h"

namespace flux::transfer {
namespace {

namespace etcd = types::etcd;

etcd::State state_of(const etcdpb::KeyValue& pair) {
  return {{pair.mod_revision(), 0},
          pair.create_revision(),
          pair.version(),
          pair.lease(),
          static_cast<uint32_t>(pair.value().size())};
}

// Walks the keys of the copy beside those of the source.
class EtcdComparison {
 public:
  explicit EtcdComparison(EtcdDestination& destination) : destination_(destination) {}

  Status take(const etcdpb::KeyValue& pair) {
    FLUX_RETURN_IF_ERROR(fill());
    if (next_ == entries_.size()) return differs(pair.key());
    const etcd::Entry& own = entries_[next_++];
    const bool is_same = own.key == pair.key() && own.value == pair.value() &&
                         own.state.created == pair.create_revision() && own.state.at.revision == pair.mod_revision() &&
                         own.state.version == pair.version() && own.state.lease == pair.lease();
    return is_same ? Status() : differs(std::min<std::string_view>(own.key, pair.key()));
  }
  Status end() {
    FLUX_RETURN_IF_ERROR(fill());
    return next_ == entries_.size() ? Status() : differs(entries_[next_].key);
  }

 private:
  static Status differs(std::string_view key) {
    return {ErrorCode::kDataLoss, fmt::format("the copy differs from the source at the key {}", api::key_text(key))};
  }
  Status fill() {
    while (next_ == entries_.size() && page_.resume) {
      FLUX_TRY(page_, destination_.keys_from(*page_.resume));
      entries_.clear(), next_ = 0;
      etcd::for_each_record<etcd::Entry>(page_.entries,
                                         [this](const etcd::Entry& entry) { entries_.push_back(entry); });
    }
    return {};
  }

  EtcdDestination& destination_;
  etcd::KeyPage page_{.resume = ""};
  std::vector<etcd::Entry> entries_;
  size_t next_ = 0;
};

class EtcdImport {
 public:
  EtcdImport(const tool::Common& common, EtcdSource& source, EtcdDestination& destination)
      : common_(common), source_(source), destination_(destination) {}

  Status run(bool cuts_over) {
    FLUX_TRY(const etcdpb::ResponseHeader source, source_.header());
    const std::optional<etcd::Import> open = destination_.head().import;
    if (open && open->source != source.cluster_id())
      return {ErrorCode::kPrecondition, "the store has an open import from another source; see --cancel"};
    if (open && open->is_copied) {
      destination_.resume();
    } else {
      FLUX_RETURN_IF_ERROR(copy(source));
    }
    received_ = destination_.head().revision;
    FLUX_RETURN_IF_ERROR(follow_until(source.revision()));
    if (cuts_over) return cut_over();
    tell(common_, "following",
         "The copy has caught up, and follows the source. Stop its clients, and run this command again with "
         "--cut-over.");
    Status ended = follow_until(etcd::kRevisionMax);
    const bool is_open = ended.code() == ErrorCode::kStaleRequest && !destination_.head().import &&
                         destination_.head().revision >= received_;
    return is_open ? tell(common_, "ended", "The import has ended."), Status() : ended;
  }

 private:
  // Watchers may begin at the source's revision, and then need its deletions. So its events come by the watch.
  Status copy(const etcdpb::ResponseHeader& source) {
    const Status status = copy_revision(source.cluster_id(), std::max<int64_t>(source.revision() - 1, 1));
    return status.code() == ErrorCode::kDataLoss ? copy_revision(source.cluster_id(), source.revision()) : status;
  }

  Status copy_revision(uint64_t cluster, int64_t revision) {
    FLUX_RETURN_IF_ERROR(destination_.begin(cluster, revision));
    backup::Meter meter("copying keys", 0);
    const auto take = [&](const etcdpb::RangeResponse& page) -> Status {
      for (const etcdpb::KeyValue& pair : page.kvs())
        FLUX_RETURN_IF_ERROR(destination_.add_key(pair.key(), state_of(pair), pair.value()));
      return meter.add(page.ByteSizeLong()), Status();
    };
    FLUX_RETURN_IF_ERROR(source_.list(revision, take));
    FLUX_RETURN_IF_ERROR(destination_.flush(revision));
    tell(common_, "copied", fmt::format("Copied {} keys of revision {}.", destination_.head().keys, revision));
    return {};
  }

  Status follow_until(int64_t revision) {
    etcd::Moment last;
    while (received_ < revision) {
      const Result<std::optional<etcdpb::WatchResponse>> response = source_.next_events(received_ + 1);
      if (response.status().code() == ErrorCode::kUnavailable) {
        log::warn("{} -> watching again", response.status().message());
        last = {};
        continue;
      }
      FLUX_RETURN_IF_ERROR(response.status());
      const etcdpb::WatchResponse& events =
          response->has_value() ? **response : etcdpb::WatchResponse::default_instance();
      for (const etcdpb::Event& event : events.events()) {
        const etcdpb::KeyValue& pair = event.kv();
        last = pair.mod_revision() == last.revision ? last.next() : etcd::Moment{pair.mod_revision(), 0};
        FLUX_RETURN_IF_ERROR(destination_.add_event({.at = last,
                                                     .event = {.key = pair.key(),
                                                               .created = pair.create_revision(),
                                                               .version = pair.version(),
                                                               .lease = pair.lease(),
                                                               .value = pair.value()}}));
      }
      if (events.fragment() || (!response->has_value() && last.revision > received_)) continue;
      received_ = std::max(received_, last.revision);
      FLUX_RETURN_IF_ERROR(destination_.flush(received_));
    }
    return {};
  }

  // Leases of the stopped clients may end meanwhile, so it takes a few rounds.
  Status cut_over() {
    constexpr int kCutOverRounds = 5;
    constexpr Millis kQuietTime{3'000};  // etcd cannot be closed, so only time shows a client that still writes
    for (int round = 0; round < kCutOverRounds; ++round) {
      FLUX_TRY(const std::set<int64_t> copied_leases, copy_leases());
      FLUX_TRY(const etcdpb::ResponseHeader before, source_.header());
      FLUX_RETURN_IF_ERROR(follow_until(before.revision()));
      if (destination_.head().revision < before.revision()) continue;
      const int64_t revision = destination_.head().revision;
      std::set<int64_t> leases_of_keys;
      const Status same = compare(revision, leases_of_keys);
      std::this_thread::sleep_for(kQuietTime);
      FLUX_TRY(const server::etcd::Rules rules, source_.rules());
      FLUX_TRY(const std::set<int64_t> living_leases, source_.lease_ids());
      FLUX_RETURN_IF_ERROR(drop_ended_leases(copied_leases, living_leases));
      // Nothing that takes long may follow this last look.
      FLUX_TRY(const etcdpb::ResponseHeader after, source_.header());
      if (after.revision() != revision) continue;
      FLUX_RETURN_IF_ERROR(same);
      if (std::ranges::includes(copied_leases, living_leases) && std::ranges::includes(living_leases, leases_of_keys))
        return open(revision, rules);
    }
    return {ErrorCode::kPrecondition,
            "the source still changes; stop its clients, and run this command again. The store stays closed"};
  }

  Status compare(int64_t revision, std::set<int64_t>& leases) {
    EtcdComparison comparison(destination_);
    backup::Meter meter("comparing keys", 0);
    const auto take = [&](const etcdpb::RangeResponse& page) -> Status {
      for (const etcdpb::KeyValue& pair : page.kvs()) {
        FLUX_RETURN_IF_ERROR(comparison.take(pair));
        if (pair.lease() != 0) leases.insert(pair.lease());
      }
      return meter.add(page.ByteSizeLong()), Status();
    };
    FLUX_RETURN_IF_ERROR(source_.list(revision, take));
    return comparison.end();
  }

  // Returns the leases that the copy has then, also from earlier rounds and runs.
  Result<std::set<int64_t>> copy_leases() {
    FLUX_TRY(const std::vector<etcd::LeaseInfo> leases, source_.leases());
    FLUX_TRY(auto seconds, destination_.leases());
    for (const etcd::LeaseInfo& lease : leases) {
      if (std::exchange(seconds[lease.id], lease.seconds) != lease.seconds)
        FLUX_RETURN_IF_ERROR(destination_.add_lease(lease.id, lease.seconds));
    }
    std::set<int64_t> ids;
    for (const auto& each : seconds) ids.insert(each.first);
    return ids;
  }

  // The holder of such a lease could renew it in the copy, and would never learn that its keys are gone.
  Status drop_ended_leases(const std::set<int64_t>& copied, const std::set<int64_t>& living) {
    for (const int64_t id : copied) {
      if (!living.contains(id)) FLUX_RETURN_IF_ERROR(destination_.drop_empty_lease(id));
    }
    return {};
  }

  Status open(int64_t revision, const server::etcd::Rules& rules) {
    FLUX_RETURN_IF_ERROR(destination_.set_rules(write_fields(rules)));
    FLUX_RETURN_IF_ERROR(
        destination_.end({.revision = revision, .compacted = std::min(destination_.head().horizon + 1, revision)}));
    std::vector<std::string> users;
    for (const auto& [name, user] : rules.users) {
      if (user.hash.empty()) users.push_back(api::key_text(name));
    }
    if (!users.empty())
      tell(common_, "note",
           fmt::format("etcd reveals no passwords, so these users have none until 'etcdctl user passwd': {}.",
                       fmt::join(users, ", ")));
    tell(common_, "opened",
         fmt::format("The store equals the source and is open: {} keys and {} leases at revision {}.",
                     destination_.head().keys, destination_.head().leases, revision));
    return {};
  }

  const tool::Common& common_;
  EtcdSource& source_;
  EtcdDestination& destination_;
  int64_t received_ = 0;  // this program has sent all events up to this revision
};

// Returns a file without its checksum, if that is right. The files of etcd and of FluxKV end alike.
Result<std::string_view> body_of(std::string_view file) {
  using server::etcd::kSnapshotMagic;
  if (!file.starts_with(kSnapshotMagic) && !bolt::is_database(file))
    return invalid_argument("it is no file of 'etcdctl snapshot save'");
  const std::string_view body = file.substr(0, file.size() - std::min<size_t>(file.size(), SHA256_DIGEST_LENGTH));
  std::string sum(SHA256_DIGEST_LENGTH, '\0');
  SHA256(reinterpret_cast<const unsigned char*>(body.data()), body.size(),
         reinterpret_cast<unsigned char*>(sum.data()));
  if (file.ends_with(sum) && body.size() >= kSnapshotMagic.size()) return body;
  if (file.size() % server::etcd::kSnapshotAlignment != 0 || file.starts_with(kSnapshotMagic))
    return Status(ErrorCode::kCorruption, "it is damaged or incomplete");
  return Status(ErrorCode::kCorruption,
                "it has no checksum, so it is incomplete, or from the data directory of etcd, where it may lack the "
                "last writes. Make a file with 'etcdctl snapshot save'");
}

Status load_database(const EtcdDatabase& database, MappedFile& file, EtcdDestination& destination) {
  FLUX_RETURN_IF_ERROR(destination.begin(0, database.base_revision()));
  if (database.rules()) FLUX_RETURN_IF_ERROR(destination.set_rules(write_fields(*database.rules())));
  backup::Meter meter("loading keys", file.bytes().size());
  FLUX_RETURN_IF_ERROR(database.visit_events([&](const etcd::DatedEvent& each) {
    const size_t bytes = each.event.key.size() + each.event.value.size();
    return meter.add(bytes), file.note_read(bytes), destination.add_event(each);
  }));
  FLUX_RETURN_IF_ERROR(destination.flush(database.revision()));
  for (const auto& [id, seconds] : database.leases()) FLUX_RETURN_IF_ERROR(destination.add_lease(id, seconds));
  return destination.end({.revision = database.revision(), .compacted = database.compacted()});
}

Status load_sections(std::string_view bytes, EtcdDestination& destination) {
  using server::etcd::Section;
  Decoder sections(bytes);
  Section kind{};
  std::string_view section;
  const auto next = [&] { kind = static_cast<Section>(sections.u8()), section = sections.bytes(); };
  next();
  FLUX_TRY(const int64_t revision, read_fields<int64_t>(section, "the revision of a snapshot"));
  FLUX_RETURN_IF_ERROR(destination.begin(0, revision));
  if (next(); !section.empty()) FLUX_RETURN_IF_ERROR(destination.set_rules(section));
  backup::Meter meter("loading keys", bytes.size());
  std::map<int64_t, int64_t> leases;
  for (next(); kind == Section::kKeys; next()) {
    Status added;
    const bool is_whole = etcd::for_each_record<etcd::Entry>(section, [&](const etcd::Entry& entry) {
      if (added.ok()) added = destination.add_key(entry.key, entry.state, entry.value.value_or(""));
      if (entry.state.lease != 0) leases[entry.state.lease] = server::etcd::kLeaseSecondsMin;
    });
    FLUX_RETURN_IF_ERROR(added);
    if (!is_whole) sections.fail();
    meter.add(section.size());
  }
  for (; kind == Section::kLeases; next()) {
    FLUX_TRY(const auto some, read_fields<std::vector<etcd::LeaseInfo>>(section, "the leases of a snapshot"));
    for (const etcd::LeaseInfo& lease : some) leases[lease.id] = lease.seconds;
  }
  if (kind != Section::kEnd) return {ErrorCode::kCorruption, "the snapshot is malformed"};
  FLUX_RETURN_IF_ERROR(destination.flush(revision));
  for (const auto& [id, seconds] : leases) FLUX_RETURN_IF_ERROR(destination.add_lease(id, seconds));
  return destination.end({.revision = revision, .compacted = revision, .jumps = true});
}

}  // namespace

Status import_etcd(const tool::Common& common, const ImportOptions& options, const std::string& keyspace,
                   rpc::Transport transport) {
  const std::string_view place = std::string_view(options.source).substr(kEtcdScheme.size());
  const size_t at = place.rfind('@');
  const std::string_view user = at == std::string_view::npos ? "" : place.substr(0, at);
  if (user.find(':') != std::string_view::npos)
    return invalid_argument("give the password of the source with --source-password-file");
  FLUX_TRY(const env::Address address, env::parse_endpoint(place.substr(at + 1)));
  EtcdSource source(transport, address, std::string(user), options.source_password);
  FLUX_RETURN_IF_ERROR(source.header().status());
  const auto connection = connect_to_cluster(common);
  const backup::Target target(*connection);
  FLUX_TRY(EtcdDestination destination, EtcdDestination::open(target, keyspace));
  Status status = EtcdImport(common, source, destination).run(options.cuts_over);
  if (status.code() != ErrorCode::kDataLoss) return status;
  return {status.code(),
          status.message() + ". The store stays closed; begin again after 'fluxctl import --store NAME --cancel'"};
}

bool is_etcd_snapshot(const std::string& file) {
  const auto mapped = MappedFile::open(file);
  return mapped.ok() &&
         ((*mapped)->bytes().starts_with(server::etcd::kSnapshotMagic) || bolt::is_database((*mapped)->bytes()));
}

Status import_etcd_snapshot(const tool::Common& common, const std::string& file, const std::string& keyspace) {
  FLUX_TRY(const auto mapped, MappedFile::open(file));
  const Result<std::string_view> body = body_of(mapped->bytes());
  if (!body.ok()) return body.status().with(file);
  std::optional<EtcdDatabase> database;
  if (!body->starts_with(server::etcd::kSnapshotMagic)) {
    Result<EtcdDatabase> read = EtcdDatabase::read(*body);
    if (!read.ok()) return read.status().with(file);
    database = *std::move(read);
  }
  const auto connection = connect_to_cluster(common);
  const backup::Target target(*connection);
  if (database && database->rules()) {
    // Older nodes cannot check the passwords of etcd.
    FLUX_TRY(const ctrl::State state, target.state());
    FLUX_RETURN_IF_ERROR(check_version_reached(kVersion4, state.version));
  }
  FLUX_TRY(EtcdDestination destination, EtcdDestination::open(target, keyspace));
  if (destination.head().import && destination.head().import->source != 0)
    return {ErrorCode::kPrecondition, "the store has an open import from another source; see --cancel"};
  FLUX_RETURN_IF_ERROR(database ? load_database(*database, *mapped, destination)
                                : load_sections(body->substr(server::etcd::kSnapshotMagic.size()), destination));
  if (database && !database->orphans().empty()) {
    tell(common, "note",
         fmt::format("The file lacks the leases of {} keys, which therefore end in a few seconds. The first is {}.",
                     database->orphans().size(), api::key_text(*database->orphans().begin())));
  }
  if (database)
    tell(common, "note",
         "If etcd has taken writes after this snapshot, run 'fluxctl etcd bump' before its clients come.");
  tell(common, "opened",
       fmt::format("The store is open: {} keys and {} leases at revision {}.", destination.head().keys,
                   destination.head().leases, destination.head().revision));
  return {};
}

Status cancel_etcd_import(const tool::Common& common, const std::string& keyspace) {
  const auto connection = connect_to_cluster(common);
  const backup::Target target(*connection);
  FLUX_TRY(const ctrl::State state, target.state(common.timeout()));
  if (state.config().keyspace(keyspace) == nullptr) return {ErrorCode::kNotFound, "there is no etcd store " + keyspace};
  FLUX_TRY(EtcdDestination destination, EtcdDestination::open(target, keyspace));
  FLUX_RETURN_IF_ERROR(destination.cancel());
  tell(common, "cancelled", "The import is cancelled.");
  return {};
}

}  // namespace flux::transfer
