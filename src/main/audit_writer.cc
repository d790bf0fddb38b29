#include "main/audit_writer.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <unistd.h>
#include <boost/json/serialize.hpp>

#include <system_error>

#include "admin/operations.h"
#include "base/log.h"

namespace flux::main {
namespace {

constexpr size_t kWaitingAuditBytesMax = 16_MiB;

WallMillis system_millis() {
  return WallMillis(static_cast<uint64_t>(std::chrono::system_clock::now().time_since_epoch() / Millis(1)));
}

// Removes from `lines` what it has appended, and returns errno or 0. The file is opened each time, so that it may be
// rotated at any moment.
int append_lines(const std::string& path, std::string& lines) {
  const int file = ::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NONBLOCK, 0640);
  if (file < 0) return errno;
  size_t done = 0;
  int error = 0;
  while (done < lines.size() && (error == 0 || error == EINTR)) {
    const ssize_t written = ::write(file, lines.data() + done, lines.size() - done);
    error = written < 0 ? errno : 0;
    if (written > 0) done += static_cast<size_t>(written);
  }
  // The rest of a line might go to another file.
  const size_t whole = std::string_view(lines).substr(0, done).rfind('\n') + 1;
  if (whole < done && ::ftruncate(file, ::lseek(file, 0, SEEK_CUR) - static_cast<off_t>(done - whole)) == 0)
    done = whole;
  if (done > 0 && ::fdatasync(file) != 0 && errno != EINVAL) error = errno, done = 0;  // EINVAL: it is a pipe
  ::close(file);
  lines.erase(0, done);
  return error;
}

}  // namespace

Result<std::unique_ptr<AuditWriter>> AuditWriter::open(std::string process, std::string path) {
  std::string nothing;
  if (const int error = path.empty() ? 0 : append_lines(path, nothing);
      error != 0 && error != ENOSPC && error != EDQUOT)
    return invalid_argument(fmt::format("--audit-file {}: {}", path, std::generic_category().message(error)));
  return std::unique_ptr<AuditWriter>(new AuditWriter(std::move(process), std::move(path)));
}

AuditWriter::AuditWriter(std::string process, std::string path)
    : process_(std::move(process)),
      path_(std::move(path)),
      log_([this](const api::AuditEvent& event) { take(event); }),
      thread_([this] { run(); }) {}

AuditWriter::~AuditWriter() {
  log_.close_minutes(WallMillis(UINT64_MAX));
  {
    const std::lock_guard lock(mutex_);
    stops_ = true;
  }
  changed_.notify_one();
  thread_.join();
}

std::string AuditWriter::problem() const {
  const std::lock_guard lock(mutex_);
  return problem_;
}

std::string AuditWriter::json_line(const api::AuditEvent& event) const {
  return serialize(admin::to_json(admin::AuditStream::Line{process_, event})) + '\n';
}

void AuditWriter::take(const api::AuditEvent& event) {
  log::write(log::Level::kInfo,
             fmt::format("audit: '{}' from {}: {}{}{} ({}) -> {}{}", event.user, event.address, event.action,
                         event.details.empty() ? "" : " ", event.details, event.door, event.outcome,
                         event.count > 1 ? fmt::format(", {} times", event.count) : ""));
  if (path_.empty()) return;
  const std::lock_guard lock(mutex_);
  waiting_.size() < kWaitingAuditBytesMax ? void(waiting_ += json_line(event)) : void(dropped_ += event.count);
  changed_.notify_one();
}

void AuditWriter::run() {
  for (bool stops = false; !stops;) {
    log_.close_minutes(system_millis());
    {
      std::unique_lock lock(mutex_);
      changed_.wait_for(lock, Millis(1'000), [this] { return stops_ || (!waiting_.empty() && problem_.empty()); });
      stops = stops_;
    }
    write_waiting();
  }
}

void AuditWriter::write_waiting() {
  std::unique_lock lock(mutex_);
  if (waiting_.empty()) return;
  std::string lines = waiting_;
  const size_t taken = lines.size();
  lock.unlock();
  const int error = append_lines(path_, lines);
  lock.lock();
  waiting_.erase(0, taken - lines.size());
  if (error == 0 && dropped_ != 0) {
    waiting_ += json_line({.at = system_millis(),
                           .action = "audit/gap",
                           .details = "these lines are only in the log",
                           .outcome = "failed",
                           .count = std::exchange(dropped_, 0)});
  }
  const std::string problem = error == 0 ? "" : fmt::format("{}: {}", path_, std::generic_category().message(error));
  if (std::exchange(problem_, problem) == problem) return;
  error != 0 ? log::error("the audit file {} -> its lines wait in memory", problem)
             : log::info("the audit file is written again");
}

}  // namespace flux::main
