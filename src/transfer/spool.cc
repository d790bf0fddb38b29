#include "transfer/spool.h"

#include <fcntl.h>

#include "transfer/mapped_file.h"

namespace flux::transfer {

Result<std::unique_ptr<Spool>> Spool::open(const std::string& path, uint64_t start) {
  env::Fd fd(::open(path.c_str(), O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC, 0600));
  const off_t size = fd.get() < 0 ? -1 : ::lseek(fd.get(), 0, SEEK_END);
  if (size < 0) return file_error(path);
  return std::unique_ptr<Spool>(new Spool(path, std::move(fd), start, static_cast<uint64_t>(size)));
}

Status Spool::append(std::string_view bytes) {
  constexpr auto kArrivalEvery = Millis(100);
  constexpr size_t kArrivalsMax = 1'000'000;
  while (!bytes.empty()) {
    const ssize_t written = ::write(fd_.get(), bytes.data(), bytes.size());
    if (written < 0) return file_error(path_);
    bytes.remove_prefix(static_cast<size_t>(written));
    const std::lock_guard lock(mutex_);
    end_ += static_cast<uint64_t>(written);
    const Clock::time_point now = Clock::now();
    if (arrivals_.empty() || (now >= arrivals_.back().time + kArrivalEvery && arrivals_.size() < kArrivalsMax)) {
      arrivals_.push_back({end_, now});
    }
    arrivals_.back().end = end_;
  }
  has_grown_.notify_one();
  return {};
}

uint64_t Spool::end() const {
  const std::lock_guard lock(mutex_);
  return end_;
}

Result<std::string> Spool::read(uint64_t offset, size_t bytes, uint64_t seen) {
  std::unique_lock lock(mutex_);
  has_grown_.wait_for(lock, Millis(100), [&] { return end_ > seen; });
  if (offset < start_ || offset > end_) return Status(ErrorCode::kCorruption, path_ + " does not fit its journal");
  std::string out(std::min<uint64_t>(bytes, end_ - offset), '\0');
  lock.unlock();
  const ssize_t size = ::pread(fd_.get(), out.data(), out.size(), static_cast<off_t>(offset - start_));
  if (size < 0) return file_error(path_);
  out.resize(static_cast<size_t>(size));
  return out;
}

void Spool::release(uint64_t offset) {
  constexpr uint64_t kFreedAtOnceBytes = 16_MiB;
  if (offset - start_ >= freed_ + kFreedAtOnceBytes) {
    freed_ = offset - start_;
    // On a file system without holes, the file keeps all of the stream.
    ::fallocate(fd_.get(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, static_cast<off_t>(freed_));
  }
  const std::lock_guard lock(mutex_);
  while (!arrivals_.empty() && arrivals_.front().end <= offset) arrivals_.pop_front();
}

Micros Spool::age() const {
  const std::lock_guard lock(mutex_);
  return arrivals_.empty() ? Micros(0) : std::chrono::duration_cast<Micros>(Clock::now() - arrivals_.front().time);
}

}  // namespace flux::transfer
