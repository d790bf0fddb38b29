#include "backup/stores/directory_store.h"

#include <dirent.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstdio>
#include <ctime>
#include <functional>
#include <mutex>
#include <optional>
#include <system_error>

#include "backup/stores/as_owner.h"
#include "backup/stores/names.h"
#include "base/entropy.h"
#include "base/log.h"
#include "env/posix/fd.h"

namespace flux::backup {
namespace {

constexpr std::string_view kTemporaryPrefix = ".fluxkv-partial-";
// The object by which a directory is recognized.
const std::string kAnchorName = "config";
// A temporary file that nobody has written for this long belongs to a process that has died.
constexpr time_t kStaleSeconds = 3'600;

Status error_of(int number, std::string_view verb, std::string_view path) {
  const ErrorCode code = [number] {
    if (number == ENOSPC || number == EDQUOT) return ErrorCode::kNoSpace;
    if (number == EACCES || number == EPERM || number == EROFS) return ErrorCode::kPermissionDenied;
    if (number == ESTALE || number == ETIMEDOUT || number == EMFILE || number == ENFILE) return ErrorCode::kUnavailable;
    return ErrorCode::kIo;
  }();
  return {code, fmt::format("cannot {} {}: {}", verb, path, std::generic_category().message(number))};
}

std::string parent_of(const std::string& path) {
  const size_t slash = path.rfind('/');
  if (slash == std::string::npos) return ".";
  return slash == 0 ? "/" : path.substr(0, slash);
}

// The functions that return an int return 0 or an errno.

int sync_directory(const std::string& path) {
  const env::Fd directory(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (directory.get() < 0) return errno;
  // Some network file systems cannot sync a directory, and store its changes at once.
  return ::fsync(directory.get()) == 0 || errno == EINVAL || errno == ENOTSUP ? 0 : errno;
}

int make_directories(const std::string& path) {
  const std::string parent = parent_of(path);
  int error = ::mkdir(path.c_str(), 0700) == 0 ? 0 : errno;
  if (error == ENOENT && parent != path) {
    error = make_directories(parent);
    if (error == 0 && ::mkdir(path.c_str(), 0700) != 0) error = errno;
  }
  if (error != 0) return error == EEXIST ? 0 : error;
  return sync_directory(parent);
}

int write_new_file(const std::string& path, std::string_view bytes) {
  const env::Fd file(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  if (file.get() < 0) return errno;
  while (!bytes.empty()) {
    const ssize_t written = ::write(file.get(), bytes.data(), bytes.size());
    if (written < 0 && errno != EINTR) return errno;
    if (written > 0) bytes.remove_prefix(static_cast<size_t>(written));
  }
  if (::fsync(file.get()) != 0) return errno;
  // A backup is rarely read, so it should not push a node's files out of the page cache.
  ::posix_fadvise(file.get(), 0, 0, POSIX_FADV_DONTNEED);
  return 0;
}

int for_each_entry(const std::string& path, const std::function<void(const dirent&)>& visit) {
  const auto close = [](DIR* open) { ::closedir(open); };
  const std::unique_ptr<DIR, decltype(close)> directory(::opendir(path.c_str()), close);
  if (!directory) return errno;
  while (true) {
    errno = 0;
    const dirent* const entry = ::readdir(directory.get());
    if (entry == nullptr) return errno;
    visit(*entry);
  }
}

bool is_unsupported(int error) { return error == EPERM || error == ENOTSUP || error == ENOSYS || error == EINVAL; }

class DirectoryStore final : public Store {
 public:
  DirectoryStore(std::string root, Publishing first) : root_(std::move(root)), first_(first) {}

  Status put(const std::string& name, std::string_view bytes) override {
    FLUX_RETURN_IF_ERROR(check_object_name(name));
    const std::string path = path_of(name);
    if (bytes.size() > kObjectBytesMax) return {ErrorCode::kTooLarge, path + " would be too large for an object"};
    if (name != kAnchorName || !is_anchored_directory()) FLUX_RETURN_IF_ERROR(check_anchor());
    if (const AsOwner owner(path_of(kAnchorName)); owner.is_another_user()) make_directories(owner.folder());
    if (const int error = make_directories(root_)) return error_of(error, "create the directory of", path);
    remove_stale_temporaries();
    const int error = create_as_owner(name, bytes);
    if (error != 0 && error != EEXIST) return error_of(error, "write", path);
    // Another writer may have created the object or its folders, and not have synced them yet.
    for (std::string folder = name; folder != ".";) {
      folder = parent_of(folder);
      if (const int failed = sync_directory(path_of(folder))) return error_of(failed, "sync the directory of", path);
    }
    return error == 0 ? Status() : Status(ErrorCode::kAlreadyExists, path + " exists already");
  }

  Result<std::string> get(const std::string& name) override {
    FLUX_RETURN_IF_ERROR(check_object_name(name));
    const std::string path = path_of(name);
    const Status missing(ErrorCode::kNotFound, path + " does not exist");
    const env::Fd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
    struct stat about{};
    if (file.get() < 0 || ::fstat(file.get(), &about) != 0) {
      return errno == ENOENT ? missing : error_of(errno, "read", path);
    }
    if (!S_ISREG(about.st_mode)) return missing;
    const auto size = static_cast<size_t>(about.st_size);
    if (size > kObjectBytesMax) return Status(ErrorCode::kTooLarge, path + " is too large for an object");
    std::string bytes(size, '\0');
    for (size_t done = 0; done < size;) {
      const ssize_t got = ::read(file.get(), bytes.data() + done, size - done);
      if (got == 0 || (got < 0 && errno != EINTR)) return error_of(got == 0 ? EIO : errno, "read", path);
      if (got > 0) done += static_cast<size_t>(got);
    }
    if (name != kAnchorName) return bytes;
    const std::lock_guard lock(mutex_);
    if (!anchor_) anchor_ = bytes;
    if (*anchor_ == bytes) anchored_directory_ = directory_identity();
    return bytes;
  }

  Status remove(const std::string& name) override {
    FLUX_RETURN_IF_ERROR(check_object_name(name));
    const std::string path = path_of(name);
    if (::unlink(path.c_str()) != 0 && errno != ENOENT) return error_of(errno, "remove", path);
    std::string folder = parent_of(name);
    while (folder != "." && (::rmdir(path_of(folder).c_str()) == 0 || errno == ENOENT)) folder = parent_of(folder);
    return {};
  }

  Result<std::vector<std::string>> list(const std::string& folder, const std::string& after) override {
    FLUX_RETURN_IF_ERROR(check_folder_name(folder));
    std::vector<std::string> names;
    FLUX_RETURN_IF_ERROR(collect(folder, after, names));
    return names;
  }

  std::optional<uint64_t> free_bytes() override {
    struct statvfs about{};
    if (::statvfs(root_.c_str(), &about) != 0) return std::nullopt;
    return uint64_t{about.f_bavail} * about.f_frsize;
  }

  std::string shown() const override { return "file:" + root_; }

 private:
  std::string path_of(std::string_view name) const { return fmt::format("{}/{}", root_, name); }

  using Identity = std::optional<std::pair<dev_t, ino_t>>;
  Identity directory_identity() const {
    struct stat about{};
    return ::stat(root_.c_str(), &about) == 0 ? Identity({about.st_dev, about.st_ino}) : std::nullopt;
  }

  // Whether the directory is still the one that has had the anchor, unlike the mount point of a lost disk.
  bool is_anchored_directory() {
    const std::lock_guard lock(mutex_);
    return anchored_directory_ && anchored_directory_ == directory_identity();
  }

  // Objects that went into the empty mount point of a lost disk would be missing when it returns.
  Status check_anchor() {
    std::unique_lock lock(mutex_);
    const std::optional<std::string> expected = anchor_;
    lock.unlock();
    if (!expected) return {};
    const Result<std::string> present = get(kAnchorName);
    if (!present.ok() && present.status().code() != ErrorCode::kNotFound) return present.status();
    if (present.ok() && *present == *expected) return {};
    return {ErrorCode::kUnavailable, fmt::format("{} is no longer the same repository; is its disk mounted?", root_)};
  }

  int create_as_owner(const std::string& name, std::string_view bytes) {
    if (const AsOwner owner(path_of(kAnchorName)); owner.is_another_user()) {
      const int error = create(owner.folder(), name, bytes);
      if (error != EACCES && error != ENOENT) return error;
      if (!has_warned_.exchange(true)) {
        log::warn(
            "the owner of {0} cannot write {1} -> root does; give the files back with 'chown -R --reference={0}/{2} "
            "{0}'",
            root_, name, kAnchorName);
      }
    }
    return create(root_, name, bytes);
  }

  // `root` is a path to the directory of the store.
  int create(const std::string& root, const std::string& name, std::string_view bytes) const {
    const std::string temporary = fmt::format("{}/{}{:016x}", root, kTemporaryPrefix, system_entropy());
    int error = write_new_file(temporary, bytes);
    if (error == 0) error = publish(root, temporary, root + "/" + name);
    ::unlink(temporary.c_str());
    return error;
  }

  int publish(const std::string& root, const std::string& temporary, const std::string& path) const {
    // remove() may take the new folder away while it is empty.
    constexpr int kTriesMax = 100;
    int error = ENOENT;
    for (int tries = 0; error == ENOENT && tries < kTriesMax; ++tries) {
      error = make_directories(parent_of(path));
      if (error == 0) error = give_name(root, temporary.c_str(), path.c_str());
    }
    return error;
  }

  int give_name(const std::string& root, const char* from, const char* to) const {
    if (first_ == Publishing::kLink) {
      if (::link(from, to) == 0) return 0;
      if (!is_unsupported(errno)) return errno;
    }
    if (first_ != Publishing::kLockedRename) {
      if (::renameat2(AT_FDCWD, from, AT_FDCWD, to, RENAME_NOREPLACE) == 0) return 0;
      if (!is_unsupported(errno)) return errno;
    }
    const env::Fd lock(::open((root + "/.fluxkv-lock").c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
    if (lock.get() < 0) return errno;
    while (::flock(lock.get(), LOCK_EX) != 0) {
      if (errno != EINTR) return errno;
    }
    if (struct stat about{}; ::lstat(to, &about) == 0) return EEXIST;
    if (errno != ENOENT) return errno;
    return ::rename(from, to) == 0 ? 0 : errno;
  }

  // Best effort, and once in kStaleSeconds.
  void remove_stale_temporaries() {
    const time_t now = std::time(nullptr);
    if (now - swept_at_.load() < kStaleSeconds) return;
    swept_at_ = now;
    for_each_entry(root_, [&](const dirent& entry) {
      if (!std::string_view(entry.d_name).starts_with(kTemporaryPrefix)) return;
      const std::string path = path_of(entry.d_name);
      struct stat about{};
      if (::lstat(path.c_str(), &about) == 0 && now - about.st_mtime > kStaleSeconds) ::unlink(path.c_str());
    });
  }

  // Follows symbolic links to files, as get() does, but not to directories, which could form a loop.
  unsigned char type_of(const dirent& entry, const std::string& name) const {
    if (entry.d_type != DT_UNKNOWN && entry.d_type != DT_LNK) return entry.d_type;
    const std::string path = path_of(name);
    struct stat about{};
    if (::lstat(path.c_str(), &about) == 0 && S_ISDIR(about.st_mode)) return DT_DIR;
    return ::stat(path.c_str(), &about) == 0 && S_ISREG(about.st_mode) ? DT_REG : DT_UNKNOWN;
  }

  // Appends names in order. Ends after the folder that completes a page of them.
  Status collect(const std::string& folder, const std::string& after, std::vector<std::string>& names) const {
    constexpr size_t kPageNames = 1'000;
    std::vector<std::string> entries;  // folders end with '/'
    const int error = for_each_entry(path_of(folder), [&](const dirent& entry) {
      std::string name = folder + entry.d_name;
      if (!is_object_name(name)) return;
      const unsigned char type = type_of(entry, name);
      if (type == DT_DIR) name += '/';
      const bool has_later = name > after || (type == DT_DIR && after.starts_with(name));
      if ((type == DT_DIR || type == DT_REG) && has_later) entries.push_back(std::move(name));
    });
    if (error != 0 && error != ENOENT) return error_of(error, "list", path_of(folder));
    std::ranges::sort(entries);
    for (std::string& name : entries) {
      if (name.ends_with('/')) {
        FLUX_RETURN_IF_ERROR(collect(name, after, names));
        if (names.size() >= kPageNames) break;
      } else {
        names.push_back(std::move(name));
      }
    }
    return {};
  }

  const std::string root_;
  const Publishing first_;
  std::atomic<time_t> swept_at_ = 0;
  std::atomic<bool> has_warned_ = false;
  std::mutex mutex_;
  std::optional<std::string> anchor_;  // as it was first read. Guarded by mutex_
  Identity anchored_directory_;        // guarded by mutex_
};

}  // namespace

std::unique_ptr<Store> make_directory_store(std::string root, Publishing first) {
  return std::make_unique<DirectoryStore>(std::move(root), first);
}

}  // namespace flux::backup
