// A library for LD_PRELOAD. It counts a server's syncs and its reads of RocksDB's tables, and delays them. The file
// that SLOW_DISK names holds a `Dials`, which slow_disk.py reads and sets while the server runs.
#include <dlfcn.h>
#include <fcntl.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <string>
#include <thread>

namespace {

struct Dials {
  std::atomic<int64_t> sync_micros;
  std::atomic<int64_t> skips_syncs;  // then the delay is all of a sync, and the machine's own disk does not matter
  std::atomic<int64_t> read_micros;
  std::atomic<int64_t> syncs;
  std::atomic<int64_t> reads;
  std::atomic<int64_t> reads_on_loops;
};

Dials& dials() {
  static Dials* const kShared = [] {
    const char* const path = std::getenv("SLOW_DISK");
    const int fd = path == nullptr ? -1 : ::open(path, O_RDWR | O_CLOEXEC);
    void* const mapped = ::mmap(nullptr, sizeof(Dials), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (mapped == MAP_FAILED) std::abort();
    return static_cast<Dials*>(mapped);
  }();
  return *kShared;
}

template <typename Function>
Function* original(const char* name) {
  return reinterpret_cast<Function*>(::dlsym(RTLD_NEXT, name));
}

void delay(int64_t micros) {
  if (micros == 0) return;
  thread_local const int kPunctual = ::prctl(PR_SET_TIMERSLACK, 1000);
  static_cast<void>(kPunctual);
  std::this_thread::sleep_for(std::chrono::microseconds(micros));
}

int sync_slowly(int (*sync)(int), int fd) {
  ++dials().syncs;
  delay(dials().sync_micros);
  return dials().skips_syncs != 0 ? 0 : sync(fd);
}

enum class FileKind : uint8_t { kNotKnown, kTable, kOther };
constexpr size_t kDescriptors = 1 << 16;
std::array<std::atomic<FileKind>, kDescriptors> kinds;
thread_local bool is_loop = false;

std::atomic<FileKind>& kind_of(int fd) { return kinds[static_cast<size_t>(fd) % kDescriptors]; }

bool is_table(int fd) {
  if (kind_of(fd) == FileKind::kNotKnown) {
    std::error_code ignored;
    const std::string path = std::filesystem::read_symlink("/proc/self/fd/" + std::to_string(fd), ignored);
    kind_of(fd) = path.find(".sst") != std::string::npos ? FileKind::kTable : FileKind::kOther;
  }
  return kind_of(fd) == FileKind::kTable;
}

// A kernel reads ahead of a thread that goes through a file in order.
bool continues_last_read(int fd, off_t offset, size_t size) {
  struct End {
    int fd = -1;
    off_t offset = 0;
  };
  thread_local std::array<End, 64> ends;
  End& last = ends[static_cast<size_t>(fd) % ends.size()];
  const bool continues = last.fd == fd && last.offset == offset;
  last = {fd, offset + static_cast<off_t>(size)};
  return continues;
}

ssize_t read_slowly(int fd, void* bytes, size_t size, off_t offset) {
  static auto* const kRead = original<ssize_t(int, void*, size_t, off_t)>("pread");
  if (is_table(fd) && !continues_last_read(fd, offset, size)) {
    ++dials().reads;
    if (is_loop) ++dials().reads_on_loops;
    delay(dials().read_micros);
  }
  return kRead(fd, bytes, size, offset);
}

}  // namespace

extern "C" int fdatasync(int fd) {
  static auto* const kSync = original<int(int)>("fdatasync");
  return sync_slowly(kSync, fd);
}

extern "C" int fsync(int fd) {
  static auto* const kSync = original<int(int)>("fsync");
  return sync_slowly(kSync, fd);
}

extern "C" int close(int fd) {
  static auto* const kClose = original<int(int)>("close");
  kind_of(fd) = FileKind::kNotKnown;
  return kClose(fd);
}

extern "C" ssize_t pread(int fd, void* bytes, size_t size, off_t offset) {
  return read_slowly(fd, bytes, size, offset);
}

extern "C" ssize_t pread64(int fd, void* bytes, size_t size, off64_t offset) {
  return read_slowly(fd, bytes, size, offset);
}

extern "C" int epoll_wait(int fd, epoll_event* events, int most, int millis) {
  static auto* const kWait = original<int(int, epoll_event*, int, int)>("epoll_wait");
  is_loop = true;
  return kWait(fd, events, most, millis);
}

extern "C" int epoll_pwait2(int fd, epoll_event* events, int most, const timespec* time, const sigset_t* mask) {
  static auto* const kWait = original<int(int, epoll_event*, int, const timespec*, const sigset_t*)>("epoll_pwait2");
  is_loop = true;
  return kWait(fd, events, most, time, mask);
}
