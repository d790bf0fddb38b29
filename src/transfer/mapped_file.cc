#include "transfer/mapped_file.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <system_error>

#include "base/types.h"
#include "env/posix/fd.h"

namespace flux::transfer {

Status file_error(const std::string& path) {
  return {ErrorCode::kIo, fmt::format("{}: {}", path, std::generic_category().message(errno))};
}

Result<std::unique_ptr<MappedFile>> MappedFile::open(const std::string& path) {
  const env::Fd fd(::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
  struct stat facts = {};
  if (fd.get() < 0 || ::fstat(fd.get(), &facts) != 0) return file_error(path);
  if (S_ISDIR(facts.st_mode)) return invalid_argument(path + " is a directory; name the RDB file, such as dump.rdb");
  if (!S_ISREG(facts.st_mode))
    return invalid_argument(path + " is no regular file, and an import reads its file twice");
  const auto size = static_cast<size_t>(facts.st_size);
  void* const start = size == 0 ? nullptr : ::mmap(nullptr, size, PROT_READ, MAP_PRIVATE, fd.get(), 0);
  if (start == MAP_FAILED) return file_error(path);
  if (start != nullptr) ::madvise(start, size, MADV_SEQUENTIAL);
  return std::unique_ptr<MappedFile>(new MappedFile(start, size));
}

MappedFile::~MappedFile() {
  if (start_ != nullptr) ::munmap(start_, size_);
}

void MappedFile::note_read(size_t bytes) {
  constexpr size_t kResidentBytesMax = 16_MiB;
  if ((resident_ += bytes) < kResidentBytesMax) return;
  resident_ = 0;
  ::madvise(start_, size_, MADV_DONTNEED);
}

}  // namespace flux::transfer
