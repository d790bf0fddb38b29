#include "transfer/snapshot.h"

#include <fmt/format.h>

#include "api/key_text.h"
#include "backup/loader.h"
#include "backup/meter.h"
#include "tool/output.h"

namespace flux::transfer {
namespace {

constexpr size_t kExamplesMax = 3;
constexpr size_t kExampleBytesMax = 60;

Result<rdb::Loss> skip_value(rdb::FileReader& reader) {
  return reader.read_value(kCheckLimits, [](const rdb::Piece&) { return true; });
}

Status pass_value(rdb::FileReader& reader, backup::Loader::PieceVisitor take) {
  const auto pass = [&](const rdb::Piece& piece) {
    return take(piece.type, piece.contents, piece.is_last, piece.is_document) || piece.is_last;
  };
  const Status read = reader.read_value(kPieceLimits, pass).status();
  return read.code() == ErrorCode::kCancelled ? skip_value(reader).status() : read;
}

}  // namespace

void Survey::add(const Survey& other) {
  for (const auto& [database, count] : other.keys) keys[database] += count;
  expired += other.expired;
  left_out += other.left_out;
  for (const auto& [what, lost] : other.losses) {
    losses[what].keys += lost.keys;
    if (losses[what].examples.empty()) losses[what].examples = lost.examples;
  }
  notes.insert(other.notes.begin(), other.notes.end());
  libraries.insert(other.libraries.begin(), other.libraries.end());
}

void Survey::add_loss(const std::string& what, std::string_view key) {
  Lost& lost = losses[what];
  if (lost.keys++ < kExamplesMax) lost.examples.push_back(api::key_text(key.substr(0, kExampleBytesMax)));
}

uint64_t Survey::key_count() const {
  uint64_t all = 0;
  for (const auto& [database, count] : keys) all += count;
  return all;
}

std::set<uint64_t> Survey::databases() const {
  std::set<uint64_t> all;
  for (const auto& [database, count] : keys) all.insert(database);
  return all;
}

std::string Survey::losses_text() const {
  std::string text;
  for (const auto& [what, lost] : losses) {
    text += fmt::format("\n  {}: {} ({}{})", what, tool::counted(lost.keys, "key"), fmt::join(lost.examples, ", "),
                        lost.keys > lost.examples.size() ? ", ..." : "");
  }
  return text;
}

Status Survey::check_whole() const {
  if (losses.empty()) return {};
  return {ErrorCode::kUnsupported,
          fmt::format("FluxKV has no place for:{}\nAdd --skip-unsupported to import the rest.", losses_text())};
}

Status Survey::check_needs_no_scan() const {
  if (!losses.contains(std::string(rdb::kUnreadDocument))) return {};
  return {ErrorCode::kPermissionDenied, "its snapshot has JSON documents that only their module can read"};
}

std::string Survey::rest_text() const {
  std::string text;
  if (expired > 0) text += fmt::format("\nLeft out: {} whose time is over.", tool::counted(expired, "key"));
  if (left_out > 0) text += fmt::format("\nLeft out: {} of other databases.", tool::counted(left_out, "key"));
  if (!losses.empty())
    text += "\nLeft out, or without the named part, because FluxKV has no place for it:" + losses_text();
  for (const std::string& note : notes) text += '\n' + note;
  return text;
}

boost::json::object Survey::facts(const DatabaseMap& map) const {
  boost::json::array coming, unsupported;
  for (const auto& [database, count] : keys) {
    coming.push_back({{"database", database}, {"keyspace", *map.keyspace_of(database)}, {"keys", count}});
  }
  for (const auto& [what, lost] : losses) {
    const boost::json::array examples(lost.examples.begin(), lost.examples.end());
    unsupported.push_back({{"what", what}, {"keys", lost.keys}, {"examples", examples}});
  }
  return {{"keys", key_count()},
          {"databases", coming},
          {"libraries", libraries.size()},
          {"expired", expired},
          {"of_other_databases", left_out},
          {"unsupported", unsupported}};
}

void Survey::show_dry_run(const tool::Common& common, const DatabaseMap& map) const {
  Rows rows = {{"DATABASE", "KEYSPACE", "KEYS"}};
  for (const auto& [database, count] : keys)
    rows.push_back({std::to_string(database), *map.keyspace_of(database), std::to_string(count)});
  if (common.format() != tool::Format::kJson) tool::print_table(rows);
  std::string text;
  for (const auto& [name, code] : libraries)
    text += fmt::format("\nThe library {} comes with its functions.", api::key_text(name));
  tell(common, "dry_run", (text + rest_text() + "\nNothing was written.").substr(1), facts(map));
}

Result<Snapshot> Snapshot::read(std::string path, const DatabaseMap& databases, WallMillis now) {
  Snapshot snapshot(std::move(path), databases, now);
  FLUX_TRY(snapshot.file_, MappedFile::open(snapshot.path_));
  if (Status status = snapshot.look_at_all(); !status.ok()) return std::move(status).with(snapshot.path_);
  return snapshot;
}

Status Snapshot::look_at_all() {
  backup::Meter meter("checking " + path_, file_->bytes().size());
  size_t offset = 0;
  FLUX_TRY(rdb::FileReader reader, rdb::FileReader::open(file_->bytes(), [&](size_t bytes) {
             file_->note_read(bytes);
             meter.set(offset, file_->bytes().size());
           }));
  for (;; offset = reader.offset()) {
    FLUX_TRY(const rdb::Item item, reader.next());
    if (item.kind == rdb::Item::Kind::kEnd) break;
    if (item.kind == rdb::Item::Kind::kKey) FLUX_RETURN_IF_ERROR(look_at_key(reader, item));
    if (item.kind == rdb::Item::Kind::kLibrary) survey_.libraries[library_name(item.text)] = item.text;
    if (item.kind != rdb::Item::Kind::kModuleData) continue;
    survey_.notes.insert(fmt::format(
        "The data of the module type {} that is in no key, such as indexes of searches, stays behind.", item.text));
  }
  if (reader.is_aof_base()) {
    survey_.notes.insert(path_ + " is the base of an append-only file. The writes in the files beside it stay behind.");
  }
  checksum_ = reader.checksum();
  database_of_stream_ = reader.database_of_stream();
  return {};
}

Status Snapshot::look_at_key(rdb::FileReader& reader, const rdb::Item& key) {
  bool has_piece = false;
  FLUX_TRY(const rdb::Loss loss, reader.read_value(kCheckLimits, [&](const rdb::Piece&) { return has_piece = true; }));
  comes_.push_back(false);
  if (!survey_.keys.contains(key.database) && !databases_->keyspace_of(key.database))
    return ++survey_.left_out, Status();
  if (key.deadline && *key.deadline <= now_) return ++survey_.expired, Status();
  if (!loss.what.empty()) survey_.add_loss(loss.what, key.text);
  // Redis, too, skips a collection without elements.
  comes_.back() = has_piece && !loss.is_whole;
  if (comes_.back()) ++survey_.keys[key.database];
  return {};
}

Status Snapshot::load(Destination& destination, uint64_t skipped, absl::FunctionRef<Status(uint64_t)> note) const {
  backup::Meter meter("loading " + path_, file_->bytes().size());
  size_t offset = 0;
  FLUX_TRY(rdb::FileReader reader,
           rdb::FileReader::open(file_->bytes(), [&](size_t bytes) { file_->note_read(bytes); }));
  const auto show_progress = [&](size_t) { meter.set(reader.offset(), file_->bytes().size()); };
  backup::Loader loader(destination.target(), api::Load::Mode::kKeep, show_progress);
  std::map<uint64_t, api::KeyspaceRef> keyspaces;
  for (const auto& [database, count] : survey_.keys) {
    FLUX_TRY(keyspaces[database], destination.keyspace_of(database));
  }
  const auto pieces = [&](backup::Loader::PieceVisitor take) { return pass_value(reader, take); };
  for (uint64_t next = 0; next < comes_.size();) {
    FLUX_TRY(const rdb::Item item, reader.next());
    if (item.kind == rdb::Item::Kind::kEnd) return Status(ErrorCode::kCorruption, path_ + " has changed meanwhile");
    if (item.kind != rdb::Item::Kind::kKey) continue;
    const bool comes = comes_[next] && next >= skipped;
    ++next;
    const std::string_view place(reinterpret_cast<const char*>(&next), sizeof(next));
    FLUX_RETURN_IF_ERROR(comes ? loader.add(keyspaces[item.database], item.text, item.deadline, place, pieces)
                               : skip_value(reader).status());
    if (reader.offset() < offset + 256_KiB) continue;
    offset = reader.offset();
    FLUX_RETURN_IF_ERROR(note(std::max(skipped, Decoder(loader.loaded_through()).u64())));
  }
  return loader.drain();
}

}  // namespace flux::transfer
