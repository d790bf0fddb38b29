#include "node/upkeep/snapshot_bytes.h"

#include "base/portion.h"

namespace flux::node {
namespace {

const std::string kSpilledName = "backup.snap";

size_t bytes_of_a_read() { return portion(2_MiB, 4_KiB); }

}  // namespace

SnapshotBytes::SnapshotBytes(std::unique_ptr<engine::Snapshot> snapshot, const raft::SnapshotMeta& meta)
    : snapshot_(std::move(snapshot)) {
  Encoder encoder(meta_);
  raft::encode(encoder, meta);
  rewind();
}

Result<std::string> SnapshotBytes::read_at(uint64_t offset) {
  FLUX_RETURN_IF_ERROR(status_);
  if (file_ != nullptr) return file_->read_at(offset, bytes_of_a_read());
  if (offset < begin_) rewind();
  drop_before(offset);
  if (bytes_.empty()) make_more(), drop_before(offset);
  FLUX_RETURN_IF_ERROR(status_);
  return bytes_;
}

void SnapshotBytes::read_ahead() {
  if (snapshot_ != nullptr && status_.ok() && bytes_.size() < bytes_of_a_read() * 3 / 2) make_more();
}

void SnapshotBytes::rewind() {
  bytes_.clear();
  begin_ = 0;
  is_finished_ = false;
  writer_ = engine::SnapshotWriter::append_to(bytes_, meta_);
  save_.emplace(*snapshot_, *writer_);
}

void SnapshotBytes::make_more() {
  if (is_finished_) return;
  const Result<bool> is_last = save_->step(bytes_of_a_read());
  is_finished_ = !is_last.ok() || *is_last;
  if (is_finished_) status_ = is_last.ok() ? writer_->finish().status() : is_last.status();
}

void SnapshotBytes::drop_before(uint64_t offset) {
  const size_t count = std::min<uint64_t>(offset - begin_, bytes_.size());
  bytes_.erase(0, count);
  begin_ += count;
}

void SnapshotBytes::move_to_disk(env::Fs& fs, const std::string& dir) {
  save_.reset();
  writer_.reset();
  bytes_ = std::string();
  status_ = engine::save_snapshot(*std::exchange(snapshot_, nullptr), fs, dir, kSpilledName, meta_).status();
  if (!status_.ok()) return;
  Result<std::unique_ptr<env::File>> file = fs.open(dir + "/" + kSpilledName, env::OpenMode::kRead);
  status_ = file.status();
  if (file.ok()) file_ = std::move(*file);
  remove_leftovers(fs, dir);
}

void SnapshotBytes::remove_leftovers(env::Fs& fs, const std::string& dir) {
  for (const std::string& path : {dir + "/" + kSpilledName, dir + "/" + kSpilledName + ".tmp"}) {
    if (const Result<bool> exists = fs.exists(path); exists.ok() && *exists) std::ignore = fs.remove(path);
  }
}

}  // namespace flux::node
