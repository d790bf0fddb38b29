#include "transfer/keys_ahead.h"

#include "base/fields.h"
#include "base/types.h"

namespace flux::transfer {
namespace {

// Beyond a few million keys, a new snapshot is the cheaper way.
constexpr uint64_t kAheadBytesMax = 64_MiB;
constexpr uint64_t kAheadSlackBytes = 1_MiB;

}  // namespace

Status KeysAhead::open(const std::string& dir, uint64_t applied) {
  dir_ = dir;
  offsets_.clear();
  furthest_ = 0;
  const Result<std::string> bytes = env::read_file(fs_, dir_ + "/ahead", UINT32_MAX);
  if (bytes.status().code() != ErrorCode::kNotFound) FLUX_RETURN_IF_ERROR(bytes.status());
  // The process may have ended within the last record, or before the journal had reached it.
  for (Decoder in(bytes.ok() ? std::string_view(*bytes) : ""); in.remaining() > 0;) {
    const Result<Record> record = read_fields<Record>(in.bytes(), "a record of fetched keys");
    if (!record.ok() || record->applied > applied) break;
    remember(*record);
  }
  return compact(applied);
}

Status KeysAhead::add(uint64_t applied, std::vector<Entry> entries) {
  if (compacted_bytes_ > kAheadBytesMax) return {ErrorCode::kStaleRequest, "too many of its keys had to be fetched"};
  const Record record{applied, std::move(entries)};
  std::string bytes;
  Encoder(bytes).bytes(write_fields(record));
  FLUX_RETURN_IF_ERROR(file_->write_at(file_bytes_, bytes));
  file_bytes_ += bytes.size();
  remember(record);
  return {};
}

Status KeysAhead::release(uint64_t applied) {
  return file_bytes_ > 2 * compacted_bytes_ + kAheadSlackBytes ? compact(applied) : Status();
}

bool KeysAhead::has(uint64_t database, const std::string& key, uint64_t offset) const {
  const auto found = offsets_.find({database, key});
  return found != offsets_.end() && offset < found->second;
}

KeysByDatabase KeysAhead::all_at(uint64_t offset) const {
  KeysByDatabase keys;
  for (const auto& [key, end] : offsets_) {
    if (offset < end) keys[key.first].insert(key.second);
  }
  return keys;
}

void KeysAhead::remember(const Record& record) {
  for (const Entry& entry : record.entries) {
    offsets_[{entry.database, entry.key}] = entry.offset;
    furthest_ = std::max(furthest_, entry.offset);
  }
}

Status KeysAhead::compact(uint64_t applied) {
  std::erase_if(offsets_, [&](const auto& each) { return each.second <= applied; });
  Record all{applied, {}};
  for (const auto& [key, offset] : offsets_) all.entries.push_back({key.first, key.second, offset});
  std::string bytes;
  Encoder(bytes).bytes(write_fields(all));
  FLUX_RETURN_IF_ERROR(env::write_file_atomically(fs_, dir_, "ahead", bytes));
  FLUX_TRY(file_, fs_.open(dir_ + "/ahead", env::OpenMode::kReadWrite));
  file_bytes_ = compacted_bytes_ = bytes.size();
  return {};
}

}  // namespace flux::transfer
