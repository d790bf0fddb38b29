#include "transfer/work_dir.h"

#include <fmt/core.h>
#include <sys/stat.h>
#include <unistd.h>
#include <csignal>
#include <filesystem>
#include <fstream>

#include "base/fields.h"
#include "tool/wait.h"
#include "transfer/events.h"
#include "transfer/mapped_file.h"

namespace flux::transfer {
namespace {

constexpr uint64_t kNoteBytesMax = 1_MiB;

struct ImportNote {
  uint32_t id = 0;
  std::string source;
  std::string boot;
  static void fields(auto& self, auto& io) { io(self.id, self.source, self.boot); }
};

struct CutOverRequest {
  uint32_t process = 0;  // whose end withdraws the request
  bool leaves_source = false;
  static void fields(auto& self, auto& io) { io(self.process, self.leaves_source); }
};

std::string boot_of_machine() {
  std::string id;
  std::ifstream("/proc/sys/kernel/random/boot_id") >> id;
  return id;
}

}  // namespace

Result<std::unique_ptr<WorkDir>> WorkDir::lock(const std::string& path) {
  ::umask(S_IRWXG | S_IRWXO);  // the files have the data
  std::unique_ptr<WorkDir> dir(new WorkDir(path));
  FLUX_RETURN_IF_ERROR(dir->fs_.create_dirs(path));
  FLUX_RETURN_IF_ERROR(dir->check_names_are_free());
  Result<std::unique_ptr<env::DirLock>> lock = dir->fs_.lock_dir(path);
  if (lock.status().code() == ErrorCode::kPrecondition) {
    return Status(ErrorCode::kAlreadyExists,
                  fmt::format("another import runs in {}; give this one its own --work-dir", path));
  }
  FLUX_TRY(dir->lock_, std::move(lock));
  // Nobody waits for the answer to an old request.
  std::ignore = dir->fs_.remove(path + "/cut-over");
  return dir;
}

// An import writes its note before these files, and deletes it after them. Without a note they belong to somebody else.
Status WorkDir::check_names_are_free() {
  FLUX_TRY(const std::vector<std::string> names, fs_.list(path_));
  if (earlier()) return {};
  for (const std::string& name : names) {
    if (name != "import" && name != "libraries" && !name.starts_with("master-")) continue;
    return {ErrorCode::kPrecondition,
            fmt::format("{} has '{}', which an import would delete; name another --work-dir", path_, name)};
  }
  return {};
}

std::optional<WorkDir::Earlier> WorkDir::earlier() {
  const Result<std::string> bytes = env::read_file(fs_, path_ + "/import", kNoteBytesMax);
  const Result<ImportNote> note =
      bytes.ok() ? read_fields<ImportNote>(*bytes, "the note of an import") : bytes.status();
  if (!note.ok()) return std::nullopt;
  return Earlier{note->id, note->source, !note->boot.empty() && note->boot == boot_of_machine()};
}

Status WorkDir::begin(uint32_t id, const std::string& source) {
  remove_masters();
  return change_source(id, source);
}

std::string WorkDir::history() {
  const Result<std::string> id = env::read_file(fs_, path_ + "/master-0/history", kNoteBytesMax);
  return id.ok() ? *id : std::string();
}

Status WorkDir::set_history(const std::string& id) {
  FLUX_TRY(const std::string path, of_master(0));
  return env::write_file_atomically(fs_, path, "history", id);
}

Status WorkDir::change_source(uint32_t id, const std::string& source) {
  return env::write_file_atomically(fs_, path_, "import", write_fields(ImportNote{id, source, boot_of_machine()}));
}

std::optional<std::set<std::string>> WorkDir::own_libraries() {
  const Result<std::string> bytes = env::read_file(fs_, path_ + "/libraries", kNoteBytesMax);
  const auto names = bytes.ok() ? read_fields<std::set<std::string>>(*bytes, "names of libraries") : bytes.status();
  return names.ok() ? std::optional(*names) : std::nullopt;
}

Status WorkDir::set_own_libraries(const std::set<std::string>& names) {
  return env::write_file_atomically(fs_, path_, "libraries", write_fields(names));
}

Result<std::string> WorkDir::of_master(size_t number) {
  std::string path = fmt::format("{}/master-{}", path_, number);
  FLUX_RETURN_IF_ERROR(fs_.create_dirs(path));
  return path;
}

Status WorkDir::forget_stream(size_t number) {
  FLUX_TRY(const std::string path, of_master(number));
  // The journal goes first, because it names the others.
  for (const char* const name : {"journal", "snapshot.rdb", "stream", "ahead", "doubted"}) {
    const Status removed = fs_.remove(fmt::format("{}/{}", path, name));
    if (removed.code() != ErrorCode::kNotFound) FLUX_RETURN_IF_ERROR(removed);
  }
  return {};
}

void WorkDir::remove_masters() {
  std::error_code error;
  size_t count = 0;
  while (std::filesystem::exists(fmt::format("{}/master-{}", path_, count), error)) ++count;
  // From the last one down, so that the next run finds those that a crash leaves.
  while (count > 0) std::filesystem::remove_all(fmt::format("{}/master-{}", path_, --count), error);
}

void WorkDir::remove() {
  remove_masters();
  std::ignore = fs_.remove(path_ + "/libraries");
  std::ignore = fs_.remove(path_ + "/import");
  std::ignore = fs_.remove(path_ + "/LOCK");
  std::ignore = fs_.remove(path_ + "/cut-over");
  lock_.reset();
  std::error_code error;
  std::filesystem::remove(path_, error);
}

std::optional<bool> WorkDir::cut_over_request() {
  const Result<std::string> request = env::read_file(fs_, path_ + "/cut-over", kNoteBytesMax);
  const Result<CutOverRequest> read =
      request.ok() ? read_fields<CutOverRequest>(*request, "a request") : request.status();
  if (!read.ok() || (::kill(static_cast<pid_t>(read->process), 0) != 0 && errno == ESRCH)) return std::nullopt;
  return read->leaves_source;
}

void WorkDir::answer_request(const Status& status, const std::string& text) {
  std::ignore = fs_.remove(path_ + "/cut-over");
  std::ignore = env::write_file_atomically(fs_, path_, "outcome", status.ok() ? '+' + text : '-' + status.message());
}

Status ask_for_cut_over(const tool::Common& common, const std::string& path, bool leaves_source) {
  env::PosixFs fs;
  const auto has_import = [&] {
    std::error_code error;
    return std::filesystem::exists(path + "/LOCK", error) &&
           fs.lock_dir(path).status().code() == ErrorCode::kPrecondition;
  };
  if (!has_import()) {
    return {ErrorCode::kNotFound, fmt::format("no import runs in {}; name its --work-dir, or add --follow", path)};
  }
  std::ignore = fs.remove(path + "/outcome");
  FLUX_RETURN_IF_ERROR(env::write_file_atomically(
      fs, path, "cut-over", write_fields(CutOverRequest{static_cast<uint32_t>(::getpid()), leaves_source})));
  tell(common, "note", "The import will cut over when it has caught up and compared the data.");
  std::string outcome;
  FLUX_RETURN_IF_ERROR(tool::wait_until({.pause = Millis(20)}, [&]() -> tool::Obstacle {
    const bool is_running = has_import();  // first, because an import writes its outcome before it ends
    const Result<std::string> written = env::read_file(fs, path + "/outcome", kNoteBytesMax);
    if (written.ok()) outcome = *written;
    if (!outcome.empty() || is_running) return std::string(outcome.empty() ? "the import has not cut over" : "");
    return Status(ErrorCode::kUnavailable, "the import has ended without an answer; see its output");
  }));
  std::ignore = fs.remove(path + "/outcome");
  if (outcome.front() == '-') return {ErrorCode::kPrecondition, outcome.substr(1)};
  std::error_code error;
  std::filesystem::remove(path, error);
  return tell(common, "cut_over", outcome.substr(1)), Status();
}

}  // namespace flux::transfer
