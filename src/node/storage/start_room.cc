#include "node/storage/start_room.h"

#include <algorithm>

#include "base/rng.h"

namespace flux::node {
namespace {

// The file has this part of a segment, by default 2 MiB. A manifest takes about 200 bytes for each table.
constexpr uint64_t kStartRoomDivisor = 32;

}  // namespace

StartRoom::StartRoom(env::Fs& fs, const StorageOptions& options)
    : whole_bytes_(options.wal_segment_bytes / kStartRoomDivisor) {
  const std::string path = options.data_dir + "/start.room";
  Result<std::unique_ptr<env::File>> file = fs.open(path, env::OpenMode::kReadWrite);
  if (file.status().code() == ErrorCode::kNotFound) file = fs.open(path, env::OpenMode::kCreate);
  if (!file.ok()) return;
  const Result<uint64_t> size = (*file)->size();
  if (!size.ok()) return;
  kept_bytes_ = std::min(*size, whole_bytes_) / 2;
  if ((*file)->truncate(kept_bytes_).ok()) file_ = *std::move(file);
}

StartRoom::~StartRoom() {
  if (file_ == nullptr) return;
  // A file system that compresses would keep no room for zeros.
  std::string noise(whole_bytes_ - kept_bytes_, '\0');
  Rng chance(kept_bytes_);
  for (char& each : noise) each = static_cast<char>(chance.next());
  if (!file_->write_at(kept_bytes_, noise).ok()) (void)file_->truncate(kept_bytes_);
}

}  // namespace flux::node
