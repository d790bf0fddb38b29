#include "main/ctl/old_directory.h"

#include <fmt/core.h>

#include <algorithm>

#include "engine/snapshot_file.h"
#include "kv/record_format.h"
#include "node/replica/stored_membership.h"
#include "wal/scan.h"

namespace flux::main::ctl {
namespace {

// Unlike the recovery of a log, it keeps entries that were compacted: they are committed, so nothing has replaced them.
class OldLogReader final : public wal::ScanVisitor {
 public:
  OldLogReader(const std::map<GroupId, EntryId>& forks, OldLogs& logs) : forks_(forks), logs_(logs) {}

  void on_batch(size_t, uint64_t, const wal::BatchHeader&) override {}
  void on_batch_end(const wal::BatchHeader&, bool) override {}
  void on_damage(wal::GroupSet, const std::string& finding) override {
    if (!finding.empty()) logs_.damage.push_back(finding);
  }

  void on_record(const wal::BatchHeader&, size_t, const wal::RecordView& record) override {
    OldLog& log = logs_.groups[record.group];
    switch (record.type) {
      case wal::RecordType::kEntry:
        log.entries.erase(log.entries.lower_bound(record.id().index), log.entries.end());
        return keep(record, log);
      case wal::RecordType::kMovedEntry:
        return keep(record, log);
      case wal::RecordType::kCompact:
      case wal::RecordType::kGroupState:
        if (record.id().index > log.base.index) log.base = record.id();
        return;
      case wal::RecordType::kReset:
        log = {.base = record.id(), .entries = {}};
        return;
      case wal::RecordType::kRemove:
        logs_.groups.erase(record.group);
        return;
      case wal::RecordType::kHardState:
      case wal::RecordType::kRepaired:
        return;
    }
  }

 private:
  void keep(const wal::RecordView& record, OldLog& log) const {
    const auto fork = forks_.find(record.group);
    if (fork == forks_.end()) return;
    if (!is_after_fork(record.id(), fork->second) && record.entry_type != EntryType::kConfig) return;
    log.entries[record.id().index] = {.index = record.id().index,
                                      .term = record.term,
                                      .type = record.entry_type,
                                      .data = SharedBytes(std::string(record.payload))};
  }

  const std::map<GroupId, EntryId>& forks_;
  OldLogs& logs_;
};

}  // namespace

Result<OldLogs> read_old_logs(env::Fs& fs, const std::string& data_dir, const std::map<GroupId, EntryId>& forks) {
  FLUX_TRY(const std::vector<wal::SegmentFile> segments,
           wal::open_segments(fs, data_dir + "/wal", std::nullopt, env::OpenMode::kRead));
  if (segments.empty()) return Status(ErrorCode::kNotFound, fmt::format("{}/wal has no segment of a log", data_dir));
  OldLogs logs;
  OldLogReader reader(forks, logs);
  FLUX_RETURN_IF_ERROR(wal::scan(segments, reader).status());
  return logs;
}

Result<OldState> OldState::open(env::Fs& fs, const std::string& data_dir, GroupId group) {
  OldState state(fs);
  FLUX_RETURN_IF_ERROR(state.open_rocksdb(data_dir + "/rocksdb", group));
  FLUX_RETURN_IF_ERROR(state.find_newer_snapshot(fmt::format("{}/snapshots/group-{}", data_dir, group)));
  return state;
}

Status OldState::open_rocksdb(const std::string& dir, GroupId group) {
  FLUX_TRY(const bool exists, fs_->exists(dir));
  if (!exists) return {};
  FLUX_TRY(store_, engine::RocksStore::open(dir, {.is_read_only = true}));
  FLUX_TRY(engine_, store_->engine(group));
  engine::PinnedValue value;
  FLUX_TRY(const bool has_applied, engine_->get(engine::Family::kMeta, kv::kAppliedKey, value));
  if (!has_applied) return {};
  FLUX_TRY(const kv::Applied applied, kv::decode_applied(value.view()));
  meta_.last = applied.id;
  FLUX_TRY(const bool has_members,
           engine_->get(engine::Family::kMeta, std::string(kv::kSystemPrefix).append(node::kMembershipName), value));
  if (!has_members) return {};
  Decoder decoder(value.view());
  meta_.membership = raft::decode_membership(decoder);
  return decoder.finish("the stored membership");
}

Status OldState::find_newer_snapshot(const std::string& dir) {
  FLUX_TRY(const bool exists, fs_->exists(dir));
  if (!exists) return {};
  FLUX_TRY(std::vector<std::string> names, fs_->list(dir));
  std::erase_if(names, [](const std::string& name) { return !name.ends_with(".snap"); });
  if (names.empty()) return {};
  const std::string path = dir + "/" + std::ranges::max(names);  // names sort by index
  FLUX_TRY(const auto reader, engine::SnapshotReader::open_unverified(*fs_, path));
  Decoder decoder(reader->meta());
  raft::SnapshotMeta meta = raft::decode_snapshot_meta(decoder);
  FLUX_RETURN_IF_ERROR(decoder.finish("a snapshot's meta data"));
  if (meta.last.index <= meta_.last.index) return {};
  meta_ = std::move(meta);
  snapshot_path_ = path;
  return {};
}

Status OldState::for_each_key(const Visit& visit) const {
  if (snapshot_path_.empty()) {
    if (engine_ == nullptr) return {};
    const std::unique_ptr<engine::Iterator> it = engine_->iterate(engine::Family::kData, "", "");
    for (; it->valid(); it->next()) FLUX_RETURN_IF_ERROR(visit(it->key(), it->value()));
    return it->status();
  }
  FLUX_TRY(const auto reader, engine::SnapshotReader::open(*fs_, snapshot_path_));
  for (engine::SnapshotReader::Record record{};;) {
    FLUX_TRY(const bool is_valid, reader->next(record));
    if (!is_valid || record.family != engine::Family::kData) return {};
    FLUX_RETURN_IF_ERROR(visit(record.key, record.value));
  }
}

}  // namespace flux::main::ctl
