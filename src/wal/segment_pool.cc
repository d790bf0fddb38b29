#include "wal/segment_pool.h"

#include <fmt/core.h>

#include <algorithm>

#include "wal/wal_format.h"

namespace flux::wal {
namespace {

constexpr uint64_t kFillSyncBytes = 8_MiB;

}  // namespace

Status SegmentPool::clean_up() {
  FLUX_TRY(const bool left_over, fs_.exists(unfinished_path()));
  if (!left_over) return {};
  return fs_.remove(unfinished_path());
}

Result<std::shared_ptr<Segment>> SegmentPool::create(SegmentId id, uint64_t bytes) {
  FLUX_RETURN_IF_ERROR(clean_up());
  if (options_.prefill) {
    // A file that does not fit would take all that is left from other programs, at every attempt.
    FLUX_TRY(const uint64_t free, fs_.free_bytes(dir_));
    if (free < bytes + free_bytes_min()) {
      return Status(ErrorCode::kNoSpace,
                    fmt::format("a segment of {} bytes does not fit into the {} free bytes in {}", bytes, free, dir_));
    }
  }
  FLUX_TRY(std::unique_ptr<env::File> file, fs_.open(unfinished_path(), env::OpenMode::kCreate));
  Status filled = options_.prefill ? fill(*file, bytes) : Status();
  Result<std::shared_ptr<Segment>> segment = filled.ok() ? finish(std::move(file), id, bytes) : std::move(filled);
  // Best effort: only the first error is returned.
  if (!segment.ok()) static_cast<void>(clean_up().ok());
  return segment;
}

Result<std::shared_ptr<Segment>> SegmentPool::recycle(const std::shared_ptr<Segment>& old, SegmentId id) {
  FLUX_CHECK(old->bytes == options_.segment_bytes);
  FLUX_RETURN_IF_ERROR(clean_up());
  // Removes the old name first: a segment must never be found under the name of another.
  FLUX_RETURN_IF_ERROR(fs_.rename(old->path, unfinished_path()));
  FLUX_RETURN_IF_ERROR(fs_.sync_dir(dir_));
  return finish(std::move(old->file), id, old->bytes);
}

Status SegmentPool::remove(const std::shared_ptr<Segment>& old) {
  FLUX_RETURN_IF_ERROR(fs_.remove(old->path));
  return fs_.sync_dir(dir_);
}

Status SegmentPool::fill(env::File& file, uint64_t bytes) const {
  const std::string zeros(static_cast<size_t>(std::min<uint64_t>(bytes, 1_MiB)), '\0');
  for (uint64_t at = 0; at < bytes; at += zeros.size()) {
    const size_t size = static_cast<size_t>(std::min<uint64_t>(zeros.size(), bytes - at));
    FLUX_RETURN_IF_ERROR(file.write_at(at, std::string_view(zeros).substr(0, size)));
    // Syncs in portions, so that the log's own syncs do not have to wait for the whole file.
    if ((at + size) % kFillSyncBytes == 0) FLUX_RETURN_IF_ERROR(file.sync());
  }
  return {};
}

Result<std::shared_ptr<Segment>> SegmentPool::finish(std::unique_ptr<env::File> file, SegmentId id, uint64_t bytes) {
  FLUX_RETURN_IF_ERROR(file->write_at(
      0, encode_segment_header({.store_id = options_.store_id, .segment_id = id, .segment_bytes = bytes})));
  FLUX_RETURN_IF_ERROR(file->sync());
  const std::string path = dir_ + "/" + segment_name(id);
  FLUX_RETURN_IF_ERROR(fs_.rename(unfinished_path(), path));
  FLUX_RETURN_IF_ERROR(fs_.sync_dir(dir_));
  return std::make_shared<Segment>(Segment{.id = id, .path = path, .file = std::move(file), .bytes = bytes});
}

}  // namespace flux::wal
