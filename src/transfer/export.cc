// The command `fluxctl export`: takes a backup, replays it, and writes its keys.
#include <fmt/format.h>
#include <unistd.h>
#include <filesystem>

#include "admin/changes.h"
#include "api/key_text.h"
#include "api/system_keys.h"
#include "backup/agent.h"
#include "backup/replay.h"
#include "backup/stores/directory_store.h"
#include "backup/user_keys.h"
#include "base/entropy.h"
#include "base/glob.h"
#include "env/posix/posix_fs.h"
#include "env/posix/replaced_file.h"
#include "kv/snapshot_store.h"
#include "rdb/file_writer.h"
#include "tool/output.h"
#include "transfer/destination.h"
#include "transfer/dialects.h"
#include "transfer/etcd_export.h"
#include "transfer/events.h"
#include "transfer/libraries.h"
#include "transfer/mapped_file.h"
#include "transfer/transfer.h"
#include "types/byte_string.h"
#include "types/json.h"
#include "types/stream_contents.h"

namespace flux::transfer {
namespace {

constexpr size_t kExportedPieceBytes = 256_KiB;
constexpr uint64_t kUsualDatabases = 16;
constexpr std::string_view kScratchPrefix = "fluxkv-export-";
// Marks a scratch directory whose export has taken the lock, and tells it from a directory of the user.
constexpr const char* kScratchMark = "scratch-of-export";

// An export that was killed has left a copy of the data.
void remove_abandoned_scratch(env::Fs& fs, const std::string& parent) {
  std::error_code error;
  for (std::filesystem::directory_iterator it(parent, error); it != end(it); it.increment(error)) {
    const std::filesystem::path& dir = it->path();
    if (!dir.filename().string().starts_with(kScratchPrefix) || !exists(dir / kScratchMark, error)) continue;
    if (const auto lock = fs.lock_dir(dir); lock.ok()) remove_all(dir, error);
  }
}

// The databases of the keyspaces that are exported.
Result<std::map<KeyspaceId, uint64_t>> choose_keyspaces(
    const ctrl::State& state, const DatabaseMap& databases,
    absl::FunctionRef<Result<bool>(const ctrl::Keyspace&)> has_keys) {
  for (const auto& [database, name] : databases.chosen()) {
    FLUX_RETURN_IF_ERROR(api::check_not_reserved(name));
    if (state.config().keyspace(name) == nullptr)
      return Status(ErrorCode::kNotFound, "there is no keyspace " + api::key_text(name));
  }
  std::map<KeyspaceId, uint64_t> chosen;
  for (const auto& [id, keyspace] : state.config().keyspaces) {
    if (api::is_reserved(keyspace.name)) continue;
    const std::optional<uint64_t> database = databases.database_of(keyspace.name);
    if (database && state.upkeep.imports.contains(id)) {
      return Status(ErrorCode::kPrecondition,
                    fmt::format("keyspace {} is incomplete, because its import has not ended", keyspace.name));
    }
    if (database) chosen[id] = *database;
    if (database || !databases.chosen().empty()) continue;
    FLUX_TRY(const bool is_used, has_keys(keyspace));
    if (!is_used) continue;
    return invalid_argument(
        fmt::format("keyspace {0} has keys, and Redis has numbers for its databases; name all that the "
                    "file shall have, such as --db 0 --db 1={0}",
                    keyspace.name));
  }
  return chosen;
}

// Spares the user a backup that would end in a refusal.
Status check_keyspaces(const backup::Target& target, const DatabaseMap& databases, Micros patience) {
  FLUX_TRY(const ctrl::State state, target.state(patience));
  const auto has_keys = [&](const ctrl::Keyspace& keyspace) -> Result<bool> {
    FLUX_TRY(const uint64_t keys, backup::count_user_keys(target, keyspace));
    return keys > 0;
  };
  return choose_keyspaces(state, databases, has_keys).status();
}

// The etcd stores that have data, for which the file has no place.
Result<std::vector<std::string>> omitted_stores(const backup::Replay& replay) {
  std::vector<std::string> names;
  for (const auto& [id, keyspace] : replay.state().config().keyspaces) {
    if (!api::is_reserved(keyspace.name)) continue;
    FLUX_TRY(const bool has_keys, backup::has_user_keys(replay, keyspace));
    if (has_keys) names.push_back(keyspace.name);
  }
  return names;
}

// A backup has one cut through all groups, in which each transaction is whole.
Status back_up(const tool::Common& common, backup::Connection& connection, const backup::Repository& repository) {
  FLUX_TRY(const auto agent, backup::Agent::start(connection, repository, {}));
  Result<Micros> pause = Micros(0);
  while (pause.ok() && !agent->is_done()) {
    connection.sleep(*pause);
    pause = agent->step();
  }
  // The backup will be gone, so it must not count as the newest one.
  const std::string body = serialize(admin::body_of({.request = api::ForgetBackups{repository.id().value()}}));
  if (const Status forgotten = tool::ask(common, "POST", "/cluster/backup/forget", body).status();
      !forgotten.ok() && pause.ok()) {
    log::warn("{} -> 'fluxctl backup status' lists this export as a backup", forgotten.message());
  }
  return pause.status();
}

// The records of producers are the last ones of a stream.
bool ends_with_producer(std::string_view contents) {
  std::string_view last;
  for (Decoder records(contents); records.ok() && records.remaining() > 0;) last = records.bytes();
  const Result<types::StreamRecord> record = read_fields<types::StreamRecord>(last, "a record of a stream");
  return record.ok() && (std::holds_alternative<types::StreamProducing>(*record) ||
                         std::holds_alternative<types::StreamProduced>(*record));
}

struct Written {
  uint64_t keys = 0;
  uint64_t with_producers = 0;  // streams
  uint64_t documents = 0;
  uint64_t json_as_strings = 0;
  uint64_t refused_documents = 0;  // that the module would not load
  std::string first_refused;

  void add(const Written& more) {
    keys += more.keys;
    with_producers += more.with_producers;
    documents += more.documents;
    json_as_strings += more.json_as_strings;
    if (refused_documents == 0) first_refused = more.first_refused;
    refused_documents += more.refused_documents;
  }
};

// Earlier releases did not mark documents. A counter or a flag is JSON, too, so only objects and arrays count there.
Result<bool> holds_json(const engine::Snapshot& snapshot, std::string_view encoded_key, const kv::Record& record) {
  if (record.is_document) return true;
  if (!record.is_string() || types::size_of_string(record) > api::kValueBytesMax) return false;
  kv::SnapshotStore store(snapshot);
  std::string buffer;
  FLUX_TRY(const std::string_view text, types::whole_string(store, encoded_key, record, buffer));
  const size_t first = text.find_first_not_of(" \t\r\n");
  return first != std::string_view::npos && (text[first] == '{' || text[first] == '[') && types::json::check(text).ok();
}

Result<bool> would_module_load(const engine::Snapshot& snapshot, std::string_view encoded_key,
                               const kv::Record& record) {
  kv::SnapshotStore store(snapshot);
  std::string buffer;
  FLUX_TRY(const std::string_view text, types::whole_string(store, encoded_key, record, buffer));
  return is_document_for_modules(text);
}

Result<Written> write_slice(rdb::FileWriter& writer, const backup::Slice& slice, uint64_t database, WallMillis now,
                            std::span<const std::string> documents) {
  Written written;
  const auto it = slice.snapshot->iterate(engine::Family::kData, slice.range.start, slice.range.end);
  for (; it->valid(); it->next()) {
    FLUX_TRY(const kv::Record record, kv::read_record(it->value()));
    if (record.expired_at(now)) continue;
    bool has_producers = false;
    const auto for_each_piece = [&](rdb::PieceVisitor visit) {
      if (record.is_packed_string()) return visit({.contents = record.value}), Status();
      return kv::export_pieces(
          *slice.snapshot, it->key(), record, kExportedPieceBytes, [&](std::string_view contents, bool is_last) {
            has_producers = has_producers || (record.type == api::ValueType::kStream && ends_with_producer(contents));
            return visit({record.type, contents, is_last});
          });
    };
    const std::string_view key = api::decoded_key(it->key());
    FLUX_TRY(const bool is_json, holds_json(*slice.snapshot, it->key(), record));
    const bool is_wanted =
        is_json && std::ranges::any_of(documents, [key](const std::string& each) { return glob_match(each, key); });
    // One document that the module refuses would keep the server from loading the file.
    FLUX_TRY(const bool is_document,
             is_wanted ? would_module_load(*slice.snapshot, it->key(), record) : Result<bool>(false));
    if (is_wanted && !is_document && written.refused_documents == 0) written.first_refused = key.substr(0, 128);
    if (is_json) ++(is_document ? written.documents : is_wanted ? written.refused_documents : written.json_as_strings);
    const Status added = writer.add_key(database, key, record.deadline, {record.type, for_each_piece, is_document});
    if (added.code() == ErrorCode::kUnsupported) {
      return invalid_argument(
          fmt::format("fields of the hash {} have deadlines, which Redis and Valkey store differently; "
                      "add --for redis or --for valkey",
                      api::key_text(key)));
    }
    FLUX_RETURN_IF_ERROR(added);
    ++written.keys;
    written.with_producers += has_producers ? 1 : 0;
  }
  FLUX_RETURN_IF_ERROR(it->status());
  return written;
}

class Export {
 public:
  Export(const tool::Common& common, const ExportOptions& options)
      : common_(common), options_(options), connection_(connect_to_cluster(common)) {}

  // `dir` is for the backup and its replay.
  Status run(const std::string& dir, const std::string& partial) {
    const MonoTime began = connection_->now();
    FLUX_TRY(const DatabaseMap databases, DatabaseMap::parse(options_.databases));
    const Status checked = check_keyspaces(backup::Target(*connection_), databases, common_.timeout());
    // The refusal names the right of a restore, whose route this is. The right of a backup opens it, too.
    if (checked.code() == ErrorCode::kPermissionDenied)
      return {checked.code(), "the user has no permission to export; it needs +flux.backup +info +function|list"};
    FLUX_RETURN_IF_ERROR(checked);
    FLUX_TRY(const auto node, connect_to_node(common_));
    FLUX_TRY(const Libraries libraries, list_libraries(*node));
    std::ignore = fs_.remove(partial);
    FLUX_TRY(const auto file, fs_.open(partial, env::OpenMode::kCreate));

    const std::shared_ptr<backup::Store> store = backup::make_directory_store(dir + "/backup");
    FLUX_RETURN_IF_ERROR(backup::Repository::create(*store, api::RepositoryId(random_id()), std::nullopt));
    FLUX_TRY(const auto repository, backup::Repository::open(store, std::nullopt));
    FLUX_RETURN_IF_ERROR(back_up(common_, *connection_, *repository));
    FLUX_TRY(const backup::Inventory inventory, backup::read_inventory(*repository));
    FLUX_TRY(const backup::CutPlace cut, backup::find_cut(*repository, inventory, std::nullopt, std::nullopt));
    FLUX_TRY(const auto replay, backup::Replay::run(*repository, inventory, {.cut = cut.link}, {.scratch = dir}));
    const auto has_keys = [&](const ctrl::Keyspace& keyspace) { return backup::has_user_keys(*replay, keyspace); };
    FLUX_TRY(chosen_, choose_keyspaces(replay->state(), databases, has_keys));
    FLUX_TRY(const std::vector<std::string> stores, omitted_stores(*replay));

    FLUX_TRY(const Written all, write(*replay, libraries, *file));
    env::take_over_access(partial, options_.file);
    FLUX_RETURN_IF_ERROR(file->sync());
    FLUX_RETURN_IF_ERROR(fs_.rename(partial, options_.file));
    FLUX_RETURN_IF_ERROR(fs_.sync_dir(std::filesystem::absolute(options_.file).parent_path()));
    std::string text = fmt::format("Exported {} as of {}: {}, in {}.", tool::counted(all.keys, "key"),
                                   date_time_text(cut.time), human_bytes(static_cast<double>(bytes_)),
                                   human_duration(std::chrono::duration<double>(connection_->now() - began).count()));
    if (database_max_ >= kUsualDatabases)
      text += fmt::format("\nThe server needs the setting 'databases {}'.", database_max_ + 1);
    if (all.documents > 0)
      text +=
          fmt::format("\nThe server needs its module for JSON, to load {}.", tool::counted(all.documents, "document"));
    if (all.json_as_strings > 0) {
      text += fmt::format(
          "\nThe file has {} with a JSON object or array. JSON commands of the server refuse a string; --json PATTERN "
          "writes such keys as documents.",
          tool::counted(all.json_as_strings, "string"));
    }
    if (all.refused_documents > 0) {
      text += fmt::format(
          "\nThe file has {} as strings, such as {}: the module refuses half of a surrogate pair, and a number that no "
          "double can hold.",
          tool::counted(all.refused_documents, "document"), api::key_text(all.first_refused));
    }
    const uint64_t without_idmp = options_.dialect == rdb::Dialect::kRedis86 ? 0 : all.with_producers;
    if (without_idmp > 0) {
      text += fmt::format(
          "\nThe file lacks the IDMP names and settings of {}: a producer's retry adds a second entry. "
          "--for redis-8.6 keeps them.",
          tool::counted(without_idmp, "stream"));
    }
    for (const std::string& name : stores)
      text += fmt::format(
          "\nThe file lacks the etcd store {}; --store exports that, and 'fluxkv backup create' saves all.", name);
    tell(common_, "exported", text,
         {{"keys", all.keys},
          {"bytes", bytes_},
          {"as_of_ms", cut.time.value()},
          {"documents", all.documents},
          {"json_as_strings", all.json_as_strings},
          {"refused_documents", all.refused_documents},
          {"streams_without_idmp", without_idmp},
          {"omitted_stores", boost::json::array(stores.begin(), stores.end())}});
    return {};
  }

 private:
  Result<Written> write(const backup::Replay& replay, const Libraries& libraries, env::File& file) {
    backup::Meter meter("writing " + options_.file, 0);
    rdb::FileWriter writer(options_.dialect, [&](std::string_view bytes) {
      meter.add(bytes.size());
      return file.write_at(std::exchange(bytes_, bytes_ + bytes.size()), bytes);
    });
    for (const auto& [name, code] : libraries) writer.add_library(code);
    Written all;
    for (const backup::Slice& slice : replay.slices()) {
      const auto database = chosen_.find(api::keyspace_at(slice.range.start).value_or(api::KeyspaceRef{.id = {}}).id);
      if (database == chosen_.end()) continue;
      FLUX_TRY(const Written written,
               write_slice(writer, slice, database->second, replay.cut().time, options_.documents));
      all.add(written);
      if (written.keys > 0) database_max_ = std::max(database_max_, database->second);
    }
    FLUX_RETURN_IF_ERROR(writer.finish());
    return all;
  }

  const tool::Common& common_;
  const ExportOptions& options_;
  const std::unique_ptr<backup::Connection> connection_;
  env::PosixFs fs_;
  std::map<KeyspaceId, uint64_t> chosen_;
  uint64_t bytes_ = 0;
  uint64_t database_max_ = 0;
};

}  // namespace

Status export_file(const tool::Common& common, const ExportOptions& options) {
  std::error_code error;
  const std::filesystem::file_status present = std::filesystem::status(options.file, error);
  if (options.file == "-") return invalid_argument("name a file; an export cannot go to standard output");
  if (exists(present) && !is_regular_file(present)) return invalid_argument(options.file + " is no regular file");
  if (exists(present) && !options.replaces && !std::filesystem::is_empty(options.file, error)) {
    return {ErrorCode::kAlreadyExists, options.file + " exists; add --replace to replace it"};
  }
  if (exists(present) && options.replaces)
    fmt::print(stderr, "The target is the file {}, and the source is the cluster at {}.\n", options.file,
               common.endpoints);
  const std::string parent =
      options.scratch.empty() ? std::filesystem::absolute(options.file, error).parent_path().string() : options.scratch;
  env::PosixFs fs;
  remove_abandoned_scratch(fs, parent);
  std::string dir = fmt::format("{}/{}XXXXXX", parent, kScratchPrefix);
  if (::mkdtemp(dir.data()) == nullptr) return file_error(parent);
  if (options.on_directory) options.on_directory(dir);
  // On a file system without locks, the directory gets no mark.
  const auto lock = fs.lock_dir(dir);
  if (lock.ok()) std::ignore = env::write_file_atomically(fs, dir, kScratchMark, {});
  // In the scratch directory it is deleted with the rest, but a rename needs the same file system.
  const std::string partial = options.scratch.empty() ? dir + "/dump.rdb" : options.file + ".partial";
  Status status =
      options.store.empty() ? Export(common, options).run(dir, partial) : export_etcd_store(common, options, partial);
  std::filesystem::remove(partial, error);
  std::filesystem::remove_all(dir, error);
  return status;
}

}  // namespace flux::transfer
