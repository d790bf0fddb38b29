#include "transfer/replication_link.h"

#include <absl/strings/str_split.h>
#include <fmt/core.h>

#include "backup/meter.h"
#include "base/text.h"
#include "env/posix/posix_fs.h"

namespace flux::transfer {
namespace {

constexpr Micros kAcknowledgeEvery = Millis(1'000);
// A master sends PING every ten seconds, and empty lines while it makes a snapshot.
constexpr int kSilentSecondsMax = 60;
constexpr size_t kLineBytesMax = 4_KiB;
constexpr size_t kEndMarkBytes = 40;

Status not_a_master() { return {ErrorCode::kUnsupported, "the source does not answer as Redis does"}; }

}  // namespace

Result<std::unique_ptr<ReplicationLink>> ReplicationLink::open(const Source& source, const env::Address& master,
                                                               const StreamPlace& wanted, std::stop_token stop) {
  auto guard = std::make_unique<ReplicaGuard>(source, master);
  FLUX_RETURN_IF_ERROR(guard->check());
  FLUX_TRY(std::unique_ptr<client::Socket> socket, source.dial(master, kAcknowledgeEvery));
  std::unique_ptr<ReplicationLink> link(new ReplicationLink(std::move(socket), std::move(guard), std::move(stop)));
  link->guard_->watch([socket = link->socket_.get()] { socket->interrupt(); });
  if (!source.login().empty()) {
    link->send(source.login());
    FLUX_TRY(const std::string answer, link->read_line());
    if (answer.front() == '-') return error_of("AUTH", answer.substr(1));
  }
  // Older servers refuse what they do not know. Valkey sends deadlines of fields only to a version that has them.
  link->send({"REPLCONF", "capa", "eof", "capa", "psync2"});
  FLUX_RETURN_IF_ERROR(link->read_line().status());
  link->send({"REPLCONF", "version", "9.1.0"});
  FLUX_RETURN_IF_ERROR(link->read_line().status());
  link->send({"REPLCONF", "ip-address", ReplicaGuard::kAnnouncedHost});
  FLUX_RETURN_IF_ERROR(link->read_line().status());
  FLUX_RETURN_IF_ERROR(link->ask_for_stream(wanted));
  return link;
}

Status ReplicationLink::ask_for_stream(const StreamPlace& wanted) {
  const bool is_new = wanted.history.empty();
  send({"PSYNC", is_new ? "?" : wanted.history, is_new ? "-1" : std::to_string(wanted.offset + 1)});
  send_sign_of_life();
  FLUX_TRY(const std::string answer, read_line());
  if (answer.front() == '-') {
    const Status refusal = error_of("PSYNC", answer.substr(1));
    return refusal.code() == ErrorCode::kPrecondition ? Status(ErrorCode::kPermissionDenied, refusal.message())
                                                      : refusal;
  }
  const std::vector<std::string> words = absl::StrSplit(answer, ' ', absl::SkipEmpty());
  if (answer.starts_with("+CONTINUE") && !is_new) {
    place_ = {.history = words.size() > 1 ? words[1] : wanted.history, .offset = wanted.offset};
    return {};
  }
  const int64_t offset = words.size() >= 3 && words[0] == "+FULLRESYNC" ? parse_integer(words[2]).value_or(-1) : -1;
  if (offset < 0) return not_a_master();
  has_snapshot_ = true;
  place_ = {.history = words[1], .offset = static_cast<uint64_t>(offset)};
  return {};
}

// The snapshot has its size before it, or a random mark before and after it.
Status ReplicationLink::receive_snapshot(const std::string& path) {
  FLUX_TRY(const std::string line, read_line());
  if (line.front() == '-') return Status(ErrorCode::kUnavailable, error_of("the snapshot", line.substr(1)).message());
  const std::string mark = line.starts_with("$EOF:") ? line.substr(5) : "";
  const int64_t stated = mark.empty() && line.front() == '$' ? parse_integer(line.substr(1)).value_or(0) : 0;
  if (stated <= 0 && mark.size() != kEndMarkBytes) return not_a_master();
  const auto size = static_cast<uint64_t>(stated);
  env::PosixFs fs;
  std::ignore = fs.remove(path);
  FLUX_TRY(const auto file, fs.open(path, env::OpenMode::kCreate));
  backup::Meter meter("receiving the snapshot", size);
  for (uint64_t done = 0;;) {
    const size_t end =
        mark.empty() ? (buffer_.size() >= size - done ? size - done : std::string::npos) : buffer_.find(mark);
    const size_t taken = end != std::string::npos ? end : buffer_.size() - std::min(buffer_.size(), mark.size());
    FLUX_RETURN_IF_ERROR(file->write_at(done, std::string_view(buffer_).substr(0, taken)));
    meter.set(done += taken, size);
    if (end != std::string::npos) return buffer_.erase(0, end + mark.size()), Status();
    buffer_.erase(0, taken);
    FLUX_RETURN_IF_ERROR(fill());
  }
}

Status ReplicationLink::receive_stream(Spool& spool, std::stop_token stop) {
  stop_ = std::move(stop);
  for (std::chrono::steady_clock::time_point next_acknowledgement;;) {
    FLUX_RETURN_IF_ERROR(spool.append(std::exchange(buffer_, {})));
    guard_->note_received(spool.end());
    // A master that has sent its snapshot with a mark waits for one of these.
    if (const auto now = std::chrono::steady_clock::now(); now >= next_acknowledgement) {
      send_sign_of_life();
      next_acknowledgement = now + kAcknowledgeEvery;
    }
    FLUX_RETURN_IF_ERROR(fill());
  }
}

// WAIT counts a replica that has confirmed the offset of a write, and FAILOVER hands over to one that has confirmed the
// master's own. No stream ends at offset 1. An empty one ends at 0, which the master assumes until it gets this.
void ReplicationLink::send_sign_of_life() { send({"REPLCONF", "ACK", "1"}); }

void ReplicationLink::send(const std::vector<std::string>& words) {
  std::string request;
  tool::append_request(request, {words.begin(), words.end()});
  socket_->write(request);
}

// The line is not empty.
Result<std::string> ReplicationLink::read_line() {
  while (true) {
    buffer_.erase(0, buffer_.find_first_not_of("\r\n"));
    if (const size_t end = buffer_.find("\r\n"); end != std::string::npos) {
      std::string line = buffer_.substr(0, end);
      buffer_.erase(0, end + 2);
      return line;
    }
    if (buffer_.size() > kLineBytesMax) return not_a_master();
    FLUX_RETURN_IF_ERROR(fill());
  }
}

Status ReplicationLink::fill() {
  const std::stop_callback on_stop(stop_, [this] { socket_->interrupt(); });
  const auto began = std::chrono::steady_clock::now();
  const Result<std::string> more = socket_->read();
  if (more.status().code() == ErrorCode::kCancelled) {
    const Status objection = guard_->objection();
    return objection.ok() ? more.status() : Status(ErrorCode::kUnavailable, objection.message());
  }
  const bool was_silent = !more.ok() && std::chrono::steady_clock::now() >= began + kAcknowledgeEvery / 2;
  if (was_silent && ++silent_seconds_ < kSilentSecondsMax) return {};
  if (!more.ok() || more->empty()) {
    return {ErrorCode::kUnavailable, more.ok() ? "the source has closed the connection" : more.status().message()};
  }
  silent_seconds_ = 0;
  buffer_ += *more;
  return {};
}

}  // namespace flux::transfer
