#include "env/posix/tcp_stream.h"

#include <fmt/core.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#include <algorithm>
#include <bit>
#include <cerrno>
#include <cstdlib>
#include <cstring>

namespace flux::env {
namespace {

// The most input read from one stream before other streams are read.
constexpr size_t kReadBytesPerTurn = 256_KiB;
// A buffer with more capacity than this is freed once it is empty, because its stream may be idle for long.
constexpr size_t kKeptCapacity = 4_KiB;
// The next output of a stream is likely to be as large as the last one, up to this size.
constexpr size_t kExpectedBytesMax = 256_KiB;
// Less than this is not worth moving the rest of a buffer for.
constexpr size_t kErasedBytesMin = 256_KiB;

void set_option(int fd, int level, int name, int value) { ::setsockopt(fd, level, name, &value, sizeof(value)); }

}  // namespace

Address to_address(const sockaddr_storage& from, socklen_t size) {
  char host[NI_MAXHOST] = "";
  char port[NI_MAXSERV] = "0";
  ::getnameinfo(reinterpret_cast<const sockaddr*>(&from), size, host, sizeof(host), port, sizeof(port),
                NI_NUMERICHOST | NI_NUMERICSERV);
  return {.host = host, .port = static_cast<uint16_t>(std::strtoul(port, nullptr, 10))};
}

Address address_of(int fd, int (*get)(int, sockaddr*, socklen_t*)) {
  sockaddr_storage found{};
  socklen_t size = sizeof(found);
  return get(fd, reinterpret_cast<sockaddr*>(&found), &size) == 0 ? to_address(found, size) : Address();
}

class TcpStream::Impl final : public EpollLoop::Flushable,
                              public EpollLoop::Watcher,
                              public std::enable_shared_from_this<Impl> {
 public:
  Impl(TcpStream& owner, Socket socket, const StreamOptions& options)
      : owner_(&owner), loop_(socket.loop()), socket_(std::move(socket)), options_(options) {
    const int fd = socket_.fd();
    set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    // Detects after about ten minutes that a client's host has vanished, as Redis does (tcp-keepalive 300).
    set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, 300);
    set_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, 100);
    set_option(fd, IPPROTO_TCP, TCP_KEEPCNT, 3);
    local_ = address_of(fd, ::getsockname).to_string();
    peer_ = address_of(fd, ::getpeername).to_string();
  }
  ~Impl() override { shut(); }

  void set_handler(StreamHandler* handler) {
    handler_ = handler;
    update_watch();
  }

  std::string& outbox() {
    if (expected_bytes_ != 0) outbox_.reserve(std::exchange(expected_bytes_, 0));
    return outbox_;
  }

  void wrote() {
    if (flush_queued_ || waiting_writable_ || closed_) return;
    flush_queued_ = true;
    loop_.flush_at_turn_end(shared_from_this());
  }

  size_t unsent_bytes() const { return outbox_.size() - sent_; }
  size_t input_capacity() const { return unconsumed_.capacity(); }

  void pause_reading() { paused_ = true; }

  void resume_reading() {
    if (!paused_) return;
    paused_ = false;
    // The kept input may already be a complete request, so deliver it again without waiting for more. Inside a call of
    // the handler it is not known yet whether any input will be left.
    if (delivering_ || !unconsumed_.empty()) {
      loop_.post([self = shared_from_this()] {
        if (!self->closed_ && !self->paused_ && !self->unconsumed_.empty()) self->deliver_unconsumed();
        self->update_watch();
      });
      return;
    }
    update_watch();
  }

  void close_after_flush() {
    closing_ = true;
    wrote();
  }

  const std::string& peer() const { return peer_; }
  const std::string& local() const { return local_; }

  // The owner is destroyed, so nothing is delivered any more.
  void detach() {
    owner_ = nullptr;
    handler_ = nullptr;
    shut();
  }

  void flush() override {
    flush_queued_ = false;
    if (closed_ || waiting_writable_) return;
    above_ = above_ || unsent_bytes() > options_.high_water_bytes;
    const size_t bytes = outbox_.size();
    while (has_output()) {
      const ssize_t n = ::send(socket_.fd(), outbox_.data() + sent_, outbox_.size() - sent_, MSG_NOSIGNAL);
      if (n < 0 && errno == EAGAIN) return keep_unsent();
      if (n < 0 && errno == EINTR) continue;
      if (n < 0) return finish(Status(ErrorCode::kUnavailable, std::strerror(errno)));
      sent_ += static_cast<size_t>(n);
    }
    if (outbox_.capacity() > kKeptCapacity) {
      outbox_.shrink_to_fit();
      expected_bytes_ = std::min(std::bit_ceil(bytes), kExpectedBytesMax);
    }
    if (closing_) return finish({});
    // In another turn: what the handler does then may need the end of one.
    if (std::exchange(above_, false)) {
      loop_.post([self = shared_from_this()] {
        if (!self->closed_ && self->handler_ != nullptr) self->handler_->on_drained(*self->owner_);
      });
    }
  }

  void on_ready(uint32_t events) override {
    const std::shared_ptr<Impl> self = shared_from_this();  // a handler may destroy the stream
    constexpr uint32_t kGone = EPOLLERR | EPOLLHUP;
    if (waiting_writable_ && (events & (EPOLLOUT | kGone)) != 0) {
      waiting_writable_ = false;
      flush();
    }
    if (reads() && (events & (EPOLLIN | kGone)) != 0) read_available();
    update_watch();
  }

 private:
  // Returns whether there is something to send, after the handler had the opportunity to add it.
  bool has_output() {
    if (sent_ < outbox_.size()) return true;
    outbox_.clear();
    sent_ = 0;
    if (handler_ != nullptr) handler_->refill(*owner_);
    return !outbox_.empty();
  }

  bool reads() const { return !paused_ && !ended_ && !closed_ && handler_ != nullptr; }

  // Tells the loop what the stream waits for. After pause_reading() this happens only when there is input.
  void update_watch() {
    if (closed_) return;
    const uint32_t events = (reads() ? uint32_t{EPOLLIN} : 0) | (waiting_writable_ ? uint32_t{EPOLLOUT} : 0);
    if (events == watched_) return;
    if (Status status = loop_.watch(socket_.fd(), watched_, events, *this); !status.ok())
      return finish(std::move(status));
    watched_ = events;
  }

  // A busy stream may never be empty, so the part that was sent has to go now and then.
  void keep_unsent() {
    if (sent_ >= kErasedBytesMin && sent_ >= outbox_.size() / 2) {
      outbox_.erase(0, sent_);
      sent_ = 0;
    }
    wait_writable();
  }

  void wait_writable() {
    waiting_writable_ = true;
    update_watch();
  }

  void read_available() {
    for (size_t taken = 0; taken < kReadBytesPerTurn && reads();) {
      // Reads into the loop's shared buffer, so that an idle stream owns no memory, and a few bytes cost little however
      // much input is kept.
      constexpr size_t kRoom = EpollLoop::kScratchBytes;
      const ssize_t got = ::recv(socket_.fd(), loop_.scratch(), kRoom, 0);
      if (got < 0 && errno == EAGAIN) break;
      if (got < 0 && errno == EINTR) continue;
      if (got < 0) return finish(Status(ErrorCode::kUnavailable, std::strerror(errno)));
      if (got == 0) return end_input();
      const auto n = static_cast<size_t>(got);
      taken += n;
      const std::string_view data(loop_.scratch(), n);
      if (unconsumed_.empty()) {
        const size_t consumed = hand_over(data);
        if (consumed < n && !closed_) unconsumed_.assign(data.substr(consumed));
      } else {
        unconsumed_.append(data);
        deliver_unconsumed();
      }
      if (unconsumed_.size() > options_.unconsumed_bytes_max) {
        return finish(Status(ErrorCode::kTooLarge, "input grew over the limit before it was complete"));
      }
      if (n < kRoom) break;  // the socket is empty; another read would be a wasted system call
    }
  }

  void end_input() {
    // Reading may have just resumed. Then the handler has to see the kept input first.
    if (!unconsumed_.empty()) deliver_unconsumed();
    if (paused_ || closed_ || handler_ == nullptr) return;
    ended_ = true;
    if (closing_ || handler_->on_input_end(*owner_)) return;
    finish({});
  }

  // Returns how many bytes the handler consumed.
  size_t hand_over(std::string_view data) {
    delivering_ = true;
    const size_t consumed = handler_->on_data(*owner_, data);
    delivering_ = false;
    FLUX_CHECK(consumed <= data.size());
    return consumed;
  }

  void deliver_unconsumed() {
    if (handler_ == nullptr) return;
    const size_t consumed = hand_over(unconsumed_);
    if (consumed == unconsumed_.size()) {
      unconsumed_.clear();
      if (unconsumed_.capacity() > kKeptCapacity) unconsumed_.shrink_to_fit();
    } else {
      unconsumed_.erase(0, consumed);
    }
  }

  void finish(Status reason) {
    if (closed_) return;
    shut();
    if (handler_ == nullptr) return;
    loop_.post([self = shared_from_this(), reason = std::move(reason)] {
      StreamHandler* const handler = std::exchange(self->handler_, nullptr);
      if (handler != nullptr) handler->on_closed(*self->owner_, reason);
    });
  }

  void shut() {
    if (std::exchange(closed_, true)) return;
    if (watched_ != 0) static_cast<void>(loop_.watch(socket_.fd(), watched_, 0, *this).ok());
    socket_.close();
  }

  TcpStream* owner_;
  EpollLoop& loop_;
  Socket socket_;
  uint32_t watched_ = 0;  // the events for which the loop watches the socket
  const StreamOptions options_;
  StreamHandler* handler_ = nullptr;
  std::string unconsumed_;
  std::string outbox_;
  size_t sent_ = 0;            // bytes of outbox_ that the system has taken
  size_t expected_bytes_ = 0;  // for the outbox, which has been freed
  bool flush_queued_ = false;
  bool waiting_writable_ = false;
  bool paused_ = false;
  bool delivering_ = false;  // inside a call of the handler's on_data
  bool above_ = false;       // output exceeded the high-water mark, so on_drained() must follow
  bool ended_ = false;       // the other side sends no more
  bool closing_ = false;
  bool closed_ = false;
  std::string peer_;
  std::string local_;
};

TcpStream::TcpStream(Socket socket, const StreamOptions& options)
    : impl_(std::make_shared<Impl>(*this, std::move(socket), options)) {}
TcpStream::~TcpStream() { impl_->detach(); }

void TcpStream::set_handler(StreamHandler* handler) { impl_->set_handler(handler); }
std::string& TcpStream::outbox() { return impl_->outbox(); }
void TcpStream::wrote() { impl_->wrote(); }
size_t TcpStream::unsent_bytes() const { return impl_->unsent_bytes(); }
size_t TcpStream::input_capacity() const { return impl_->input_capacity(); }
void TcpStream::pause_reading() { impl_->pause_reading(); }
void TcpStream::resume_reading() { impl_->resume_reading(); }
void TcpStream::close_after_flush() { impl_->close_after_flush(); }
std::string TcpStream::peer_address() const { return impl_->peer(); }
std::string TcpStream::local_address() const { return impl_->local(); }

}  // namespace flux::env
