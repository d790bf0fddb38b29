#include "node/storage/snapshot_store.h"

#include <fmt/core.h>

#include <algorithm>
#include <charconv>

#include "base/log.h"
#include "base/probe.h"
#include "engine/snapshot_file.h"
#include "kv/record_format.h"

namespace flux::node {
namespace {

constexpr std::string_view kSuffix = ".snap";
// Complete snapshots kept per group: the newest, and one to fall back on if that one rots.
constexpr size_t kKept = 2;
// An older snapshot is not kept if it has this much more than twice the newest: who deletes data expects free space.
constexpr uint64_t kShrunkBytes = 16_MiB;

std::string name_of(EntryId last) {
  return fmt::format("{:016x}-{:016x}{}", last.index.value(), last.term.value(), kSuffix);
}

// Returns the entry in the name of a snapshot file, or nothing if the file is no snapshot.
std::optional<EntryId> parse_name(std::string_view name, std::string_view suffix) {
  if (name.size() != 33 + suffix.size() || !name.ends_with(suffix) || name[16] != '-') return std::nullopt;
  const auto number = [&](size_t at) -> std::optional<uint64_t> {
    uint64_t value = 0;
    const auto [end, error] = std::from_chars(name.data() + at, name.data() + at + 16, value, 16);
    if (error != std::errc() || end != name.data() + at + 16) return std::nullopt;
    return value;
  };
  const auto index = number(0);
  const auto term = number(17);
  if (!index || !term) return std::nullopt;
  return EntryId{.index = Index(*index), .term = Term(*term)};
}

Status replaced() { return {ErrorCode::kPrecondition, "the snapshot was replaced by another"}; }

Result<raft::SnapshotMeta> decode_meta(const std::string& bytes) {
  Decoder decoder(bytes);
  raft::SnapshotMeta meta = raft::decode_snapshot_meta(decoder);
  FLUX_RETURN_IF_ERROR(decoder.finish("a snapshot's meta data"));
  FLUX_RETURN_IF_ERROR(meta.membership.validate());
  return meta;
}

}  // namespace

std::string SnapshotStore::group_dir(GroupId group) const { return fmt::format("{}/group-{}", dir_, group); }

std::string SnapshotStore::path_of(GroupId group, EntryId last) const { return group_dir(group) + "/" + name_of(last); }

Status SnapshotStore::remove_incomplete(GroupId group) {
  const std::string dir = group_dir(group);
  FLUX_TRY(const bool exists, fs_.exists(dir));
  if (!exists) return {};
  FLUX_TRY(const std::vector<std::string> names, fs_.list(dir));
  for (const std::string& name : names) {
    if (!name.ends_with(".tmp") && !name.ends_with(".incoming")) continue;
    FLUX_PROBE("a crash left a snapshot half done");
    FLUX_RETURN_IF_ERROR(fs_.remove(dir + "/" + name));
  }
  return {};
}

Result<uint64_t> SnapshotStore::restore(GroupId group, engine::Engine& engine) {
  const std::string dir = group_dir(group);
  FLUX_RETURN_IF_ERROR(remove_incomplete(group));
  FLUX_RETURN_IF_ERROR(fs_.create_dirs(dir));
  FLUX_RETURN_IF_ERROR(fs_.sync_dir(dir_));
  FLUX_TRY(std::vector<std::string> names, fs_.list(dir));
  // The last process may have ended because this sync failed. Then files that are visible may not be durable, but the
  // log would be cut as if they were.
  FLUX_RETURN_IF_ERROR(fs_.sync_dir(dir));
  Index applied;
  engine::PinnedValue value;
  FLUX_TRY(const bool exists, engine.get(engine::Family::kMeta, kv::kAppliedKey, value));
  if (exists) {
    FLUX_TRY(const kv::Applied stored, kv::decode_applied(value.view()));
    applied = stored.id.index;
  }
  for (auto name = names.rbegin(); name != names.rend(); ++name) {  // newest first: names sort by index
    const std::optional<EntryId> last = parse_name(*name, kSuffix);
    if (!last) continue;
    if (last->index <= applied) break;
    Result<uint64_t> loaded = load(dir + "/" + *name, engine);
    if (loaded.status().code() != ErrorCode::kCorruption) return loaded;
    FLUX_PROBE("a snapshot cannot be read, and an older one is tried");
    log::error("{} -> trying an older snapshot", loaded.status().to_string());
  }
  return uint64_t{0};
}

Result<SavedSnapshot> SnapshotStore::save(GroupId group, const engine::SnapshotSource& snapshot,
                                          const raft::SnapshotMeta& meta) {
  std::string encoded;
  Encoder encoder(encoded);
  raft::encode(encoder, meta);
  FLUX_RETURN_IF_ERROR(engine::save_snapshot(snapshot, fs_, group_dir(group), name_of(meta.last), encoded).status());
  forget_older(group);
  discard_overtaken(group, meta.last);
  FLUX_TRY(const std::unique_ptr<env::File> file, fs_.open(path_of(group, meta.last), env::OpenMode::kRead));
  FLUX_TRY(const uint64_t bytes, file->size());
  log::info("group {}: saved snapshot {} of {} bytes", group, meta.last, bytes);
  return SavedSnapshot{.meta = meta, .path = path_of(group, meta.last), .bytes = bytes};
}

Status SnapshotStore::remove(GroupId group) {
  {
    const std::lock_guard lock(mutex_);
    incoming_.erase(group);
  }
  const std::string dir = group_dir(group);
  FLUX_TRY(const bool exists, fs_.exists(dir));
  if (!exists) return {};
  FLUX_TRY(const std::vector<std::string> names, fs_.list(dir));
  for (const std::string& name : names) FLUX_RETURN_IF_ERROR(fs_.remove(dir + "/" + name));
  return fs_.sync_dir(dir);
}

Result<std::optional<SavedSnapshot>> SnapshotStore::newest(GroupId group) {
  const std::string dir = group_dir(group);
  FLUX_TRY(const std::vector<std::string> names, fs_.list(dir));
  for (auto name = names.rbegin(); name != names.rend(); ++name) {
    if (!parse_name(*name, kSuffix)) continue;
    const std::string path = dir + "/" + *name;
    Result<std::unique_ptr<engine::SnapshotReader>> reader = engine::SnapshotReader::open(fs_, path);
    if (reader.status().code() == ErrorCode::kCorruption) {
      log::error("{} -> trying an older snapshot", reader.status().to_string());
      continue;
    }
    if (!reader.ok()) return reader.status();
    FLUX_TRY(const raft::SnapshotMeta meta, decode_meta((*reader)->meta()));
    FLUX_TRY(const std::unique_ptr<env::File> file, fs_.open(path, env::OpenMode::kRead));
    FLUX_TRY(const uint64_t bytes, file->size());
    return std::optional<SavedSnapshot>(SavedSnapshot{.meta = meta, .path = path, .bytes = bytes});
  }
  return std::optional<SavedSnapshot>();
}

Result<std::string> SnapshotStore::newest_path(GroupId group) {
  FLUX_TRY(const std::vector<std::string> names, fs_.list(group_dir(group)));
  for (auto name = names.rbegin(); name != names.rend(); ++name) {
    if (parse_name(*name, kSuffix)) return group_dir(group) + "/" + *name;
  }
  return Status(ErrorCode::kNotFound, "the group has no snapshot");
}

Status SnapshotStore::drop_fallback(GroupId group) {
  FLUX_TRY(const std::vector<std::string> names, fs_.list(group_dir(group)));
  const auto is_snapshot = [](const std::string& name) { return parse_name(name, kSuffix).has_value(); };
  if (std::ranges::count_if(names, is_snapshot) < 2) return {};
  // The name of the newest one must be durable before the older one goes.
  FLUX_RETURN_IF_ERROR(fs_.sync_dir(group_dir(group)));
  FLUX_TRY(const std::optional<SavedSnapshot> kept, newest(group));
  return kept ? keep_only(group, kept->meta.last) : Status();
}

Status SnapshotStore::keep_only(GroupId group, EntryId last) {
  const std::string dir = group_dir(group);
  FLUX_TRY(const std::vector<std::string> names, fs_.list(dir));
  for (const std::string& name : names) {
    if (parse_name(name, kSuffix).value_or(last) != last) FLUX_RETURN_IF_ERROR(fs_.remove(dir + "/" + name));
  }
  return fs_.sync_dir(dir);
}

void SnapshotStore::forget_older(GroupId group) {
  const std::string dir = group_dir(group);
  const Result<std::vector<std::string>> names = fs_.list(dir);
  if (!names.ok()) return;
  const auto size_of = [this](const std::string& path) -> uint64_t {
    const Result<std::unique_ptr<env::File>> file = fs_.open(path, env::OpenMode::kRead);
    const Result<uint64_t> bytes = file.ok() ? (*file)->size() : file.status();
    return bytes.ok() ? *bytes : 0;
  };
  size_t seen = 0;
  uint64_t newest_bytes = 0;
  for (auto name = names->rbegin(); name != names->rend(); ++name) {
    if (!parse_name(*name, kSuffix)) continue;
    const std::string path = dir + "/" + *name;
    if (++seen == 1) newest_bytes = size_of(path);
    if (seen == 1 || (seen <= kKept && size_of(path) < kShrunkBytes + 2 * newest_bytes)) continue;
    if (Status status = fs_.remove(path); !status.ok()) log::warn("{}", status.to_string());
  }
}

Result<uint64_t> SnapshotStore::open_incoming(NodeId from, const SnapshotOpen& open) {
  const std::lock_guard lock(mutex_);
  const auto it = incoming_.find(open.group);
  if (it != incoming_.end()) {
    Incoming& under_way = it->second;
    // The same file was announced before. The sender, or another peer that has the file, continues where the transfer
    // stopped. A repair, which has term 0, wants only the state of a trusted node, and Raft must not get that file.
    const bool has_same_purpose = (open.term == Term(0)) == (under_way.term == Term(0));
    if (under_way.last == open.last && under_way.bytes_total == open.bytes && has_same_purpose) {
      if (open.term >= under_way.term) {
        under_way.from = from;
        under_way.term = open.term;
      }
      if (under_way.bytes_here > 0) FLUX_PROBE("a snapshot transfer continues where it stopped");
      // The file is complete, but the replica did not take it when it was offered. Ask for the last byte again, because
      // its arrival repeats the offer.
      under_way.offered_again = under_way.bytes_here > 0 && under_way.bytes_here == under_way.bytes_total;
      return under_way.offered_again ? under_way.bytes_total - 1 : under_way.bytes_here;
    }
    // A newer snapshot from the leader of an older term may never be completed, so it gives way.
    if (under_way.last.index > open.last.index && open.term <= under_way.term) {
      return Status(ErrorCode::kPrecondition, "a newer snapshot is being received already");
    }
    FLUX_PROBE("a newer snapshot begins to arrive");
    under_way.file.reset();
    FLUX_RETURN_IF_ERROR(fs_.remove(incoming_path(open.group, under_way.last)));
    incoming_.erase(it);
  }
  FLUX_TRY(const uint64_t free, fs_.free_bytes(dir_));
  if (free < open.bytes) {
    return Status(ErrorCode::kNoSpace,
                  fmt::format("a snapshot of {} bytes does not fit into the {} free bytes", open.bytes, free));
  }
  const std::string path = incoming_path(open.group, open.last);
  FLUX_TRY(const bool stale, fs_.exists(path));
  if (stale) FLUX_RETURN_IF_ERROR(fs_.remove(path));
  FLUX_TRY(std::unique_ptr<env::File> file, fs_.open(path, env::OpenMode::kCreate));
  incoming_[open.group] = {.last = open.last,
                           .from = from,
                           .term = open.term,
                           .bytes_total = open.bytes,
                           .bytes_here = 0,
                           .file = std::move(file)};
  return uint64_t{0};
}

Result<bool> SnapshotStore::receive(const SnapshotChunk& chunk) {
  const std::lock_guard lock(mutex_);
  const auto it = incoming_.find(chunk.group);
  if (it == incoming_.end() || it->second.last != chunk.last) {
    return Status(ErrorCode::kPrecondition, "no such snapshot is being received; announce it first");
  }
  Incoming& under_way = it->second;
  const uint64_t end = chunk.offset + chunk.bytes.size();
  if (end <= under_way.bytes_here) {
    // These bytes are here already. Do not write them again: the file may have been synced and verified since, and the
    // new bytes might not be durable when it is adopted.
    return end == under_way.bytes_total && std::exchange(under_way.offered_again, false);
  }
  if (chunk.offset != under_way.bytes_here || chunk.bytes.size() > under_way.bytes_total - chunk.offset) {
    return Status(ErrorCode::kPrecondition, fmt::format("chunk at byte {} instead of {}; announce the snapshot again",
                                                        chunk.offset, under_way.bytes_here));
  }
  FLUX_RETURN_IF_ERROR(under_way.file->write_at(chunk.offset, chunk.bytes));
  under_way.bytes_here += chunk.bytes.size();
  return under_way.bytes_here == under_way.bytes_total;
}

Result<ReceivedSnapshot> SnapshotStore::verify_incoming(GroupId group, EntryId last) {
  const auto verify = [&]() -> Result<ReceivedSnapshot> {
    ReceivedSnapshot received;
    std::shared_ptr<env::File> file;
    {
      const std::lock_guard lock(mutex_);
      const auto it = incoming_.find(group);
      if (it == incoming_.end() || it->second.last != last) return replaced();
      file = it->second.file;
      received.from = it->second.from;
      received.term = it->second.term;
    }
    FLUX_RETURN_IF_ERROR(file->sync());
    FLUX_TRY(const std::unique_ptr<engine::SnapshotReader> reader,
             engine::SnapshotReader::open(fs_, incoming_path(group, last)));
    FLUX_TRY(received.meta, decode_meta(reader->meta()));
    if (received.meta.last != last) {
      return Status(ErrorCode::kCorruption,
                    fmt::format("the file is a snapshot of {} instead of {}", received.meta.last, last));
    }
    const std::lock_guard lock(mutex_);
    const auto it = incoming_.find(group);
    if (it == incoming_.end() || it->second.file != file) return replaced();
    it->second.is_verified = true;
    return received;
  };
  Result<ReceivedSnapshot> received = verify();
  if (!received.ok()) discard_incoming(group, last);
  return received;
}

Result<SavedSnapshot> SnapshotStore::adopt(GroupId group, EntryId last, Others others) {
  const std::string path = path_of(group, last);
  uint64_t bytes = 0;
  {
    // Another peer's file of the same entry has the same name, and may begin to arrive at any time.
    const std::lock_guard lock(mutex_);
    const auto it = incoming_.find(group);
    if (it == incoming_.end() || it->second.last != last || !it->second.is_verified) return replaced();
    bytes = it->second.bytes_total;
    incoming_.erase(it);
    FLUX_RETURN_IF_ERROR(fs_.rename(incoming_path(group, last), path));
  }
  FLUX_RETURN_IF_ERROR(fs_.sync_dir(group_dir(group)));
  if (others == Others::kRemove) FLUX_RETURN_IF_ERROR(keep_only(group, last));
  forget_older(group);
  return SavedSnapshot{.meta = {.last = last, .membership = {}}, .path = path, .bytes = bytes};
}

void SnapshotStore::discard_incoming(GroupId group, EntryId last) {
  const std::lock_guard lock(mutex_);
  const auto it = incoming_.find(group);
  if (it != incoming_.end() && it->second.last == last) discard(it);
}

void SnapshotStore::discard_overtaken(GroupId group, EntryId saved) {
  const std::lock_guard lock(mutex_);
  const auto it = incoming_.find(group);
  if (it != incoming_.end() && it->second.last.index <= saved.index) discard(it);
}

void SnapshotStore::discard(std::map<GroupId, Incoming>::iterator it) {
  const std::string path = incoming_path(it->first, it->second.last);
  incoming_.erase(it);
  if (Status status = fs_.remove(path); !status.ok()) log::warn("{}", status.to_string());
}

Result<uint64_t> SnapshotStore::load(const std::string& path, engine::Engine& engine) {
  FLUX_TRY(const std::unique_ptr<engine::SnapshotReader> reader, engine::SnapshotReader::open_unverified(fs_, path));
  FLUX_RETURN_IF_ERROR(engine.load(*reader));
  return reader->info().file_bytes;
}

}  // namespace flux::node
