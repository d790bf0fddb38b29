// The real disk for RocksDB, with a hook before each step that changes it. The hook can fail the step, hold it, or copy
// the directory as a crash would leave it.
#pragma once

#include <rocksdb/env.h>
#include <sys/stat.h>

#include <atomic>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <utility>

namespace flux::engine::testing {

class WatchedDisk final : public rocksdb::EnvWrapper {
 public:
  // No other step runs during the hook. It may be null.
  using Hook = std::function<rocksdb::Status()>;

  WatchedDisk() : EnvWrapper(rocksdb::Env::Default()) {}
  const char* Name() const override { return "WatchedDisk"; }

  void set_hook(Hook hook) {
    const std::lock_guard lock(mutex_);
    hook_ = std::move(hook);
  }
  // From now on the disk says that it has no room. Steps still fail only by the hook.
  void seem_full() { seems_full_ = true; }
  // The step that is about to run, such as "sync MANIFEST-000005". REQUIRES: a hook calls it.
  const std::string& next_step() const { return next_step_; }
  // After a power cut, files have only the bytes that were synced. REQUIRES: a hook calls it.
  void copy(const std::string& from, const std::string& to, bool is_power_cut) {
    std::filesystem::create_directories(to);
    for (const auto& file : std::filesystem::directory_iterator(from)) {
      const std::filesystem::path copied = std::filesystem::path(to) / file.path().filename();
      std::filesystem::copy_file(file.path(), copied);
      if (is_power_cut) std::filesystem::resize_file(copied, synced_[status_of(file.path()).st_ino]);
    }
  }

  rocksdb::Status NewWritableFile(const std::string& path, std::unique_ptr<rocksdb::WritableFile>* file,
                                  const rocksdb::EnvOptions& options) override {
    return step("create", path, [&] {
      rocksdb::Status status = watch(path, file, EnvWrapper::NewWritableFile(path, file, options));
      if (status.ok()) synced_[status_of(path).st_ino] = 0;
      return status;
    });
  }
  rocksdb::Status ReopenWritableFile(const std::string& path, std::unique_ptr<rocksdb::WritableFile>* file,
                                     const rocksdb::EnvOptions& options) override {
    return step("reopen", path, [&] { return watch(path, file, EnvWrapper::ReopenWritableFile(path, file, options)); });
  }
  rocksdb::Status LinkFile(const std::string& from, const std::string& to) override {
    return step("link", to, [&] { return EnvWrapper::LinkFile(from, to); });
  }
  rocksdb::Status RenameFile(const std::string& from, const std::string& to) override {
    return step("rename", to, [&] { return EnvWrapper::RenameFile(from, to); });
  }
  rocksdb::Status NewDirectory(const std::string& path, std::unique_ptr<rocksdb::Directory>* directory) override {
    rocksdb::Status status = EnvWrapper::NewDirectory(path, directory);
    if (status.ok()) *directory = std::make_unique<Directory>(*this, std::move(*directory));
    return status;
  }
  rocksdb::Status GetFreeSpace(const std::string& path, uint64_t* bytes) override {
    return seems_full_ ? (*bytes = 0, rocksdb::Status::OK()) : EnvWrapper::GetFreeSpace(path, bytes);
  }
  // Even a full disk deletes files.
  rocksdb::Status DeleteFile(const std::string& path) override {
    const std::lock_guard lock(mutex_);
    name_step("delete", path);
    if (hook_) hook_().PermitUncheckedError();
    return EnvWrapper::DeleteFile(path);
  }

 private:
  class File final : public rocksdb::WritableFileWrapper {
   public:
    File(WatchedDisk& disk, std::string path, std::unique_ptr<rocksdb::WritableFile> file)
        : WritableFileWrapper(file.get()), disk_(disk), path_(std::move(path)), file_(std::move(file)) {}
    rocksdb::Status Append(const rocksdb::Slice& data) override {
      return disk_.step("write", path_, [&] { return file_->Append(data); });
    }
    rocksdb::Status Append(const rocksdb::Slice& data, const rocksdb::DataVerificationInfo&) override {
      return Append(data);
    }
    rocksdb::Status Sync() override {
      return disk_.step("sync", path_, [&] {
        const struct stat now = status_of(path_);
        disk_.synced_[now.st_ino] = static_cast<uintmax_t>(now.st_size);
        return rocksdb::Status::OK();
      });
    }
    rocksdb::Status Fsync() override { return Sync(); }

   private:
    WatchedDisk& disk_;
    const std::string path_;
    const std::unique_ptr<rocksdb::WritableFile> file_;
  };

  class Directory final : public rocksdb::DirectoryWrapper {
   public:
    Directory(WatchedDisk& disk, std::unique_ptr<rocksdb::Directory> directory)
        : DirectoryWrapper(directory.get()), disk_(disk), directory_(std::move(directory)) {}
    rocksdb::Status Fsync() override {
      return disk_.step("sync", "directory", [] { return rocksdb::Status::OK(); });
    }

   private:
    WatchedDisk& disk_;
    const std::unique_ptr<rocksdb::Directory> directory_;
  };

  static struct stat status_of(const std::string& path) {
    struct stat status = {};
    ::stat(path.c_str(), &status);
    return status;
  }
  void name_step(const std::string& verb, const std::string& path) {
    next_step_ = verb + " " + std::filesystem::path(path).filename().string();
  }
  rocksdb::Status step(const std::string& verb, const std::string& path,
                       const std::function<rocksdb::Status()>& action) {
    const std::lock_guard lock(mutex_);
    name_step(verb, path);
    rocksdb::Status status = hook_ ? hook_() : rocksdb::Status::OK();
    return status.ok() ? action() : status;
  }
  rocksdb::Status watch(const std::string& path, std::unique_ptr<rocksdb::WritableFile>* file, rocksdb::Status opened) {
    if (opened.ok()) *file = std::make_unique<File>(*this, path, std::move(*file));
    return opened;
  }

  std::atomic<bool> seems_full_ = false;
  std::mutex mutex_;  // guards the members below
  Hook hook_;
  std::string next_step_;
  std::map<ino_t, uintmax_t> synced_;  // bytes, by file
};

}  // namespace flux::engine::testing
