#include "env/posix/tcp_network.h"

#include <fmt/core.h>
#include <netdb.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstring>
#include <optional>
#include <utility>

#include "base/log.h"
#include "env/posix/epoll_loop.h"
#include "env/posix/resolver.h"
#include "env/posix/tcp_stream.h"

namespace flux::env {
namespace {

constexpr int kBacklog = 1024;
// Pause after a failed accept, usually because the process has no descriptors or memory left. Prevents a busy loop.
constexpr Micros kAcceptPause = Millis(100);
constexpr int kAcceptsPerTurn = 64;
// A connection waits this long for a look-up before it uses the addresses that the host had earlier.
constexpr Micros kLookUpPatience = Millis(100);

EpollLoop& epoll(Loop& loop) { return static_cast<EpollLoop&>(loop); }

Fd open_socket(const SocketAddress& endpoint) {
  return Fd(::socket(endpoint.address.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
}

// One address that a listener listens on. Lives on the first of the loops.
class Acceptor final : public EpollLoop::Watcher, public std::enable_shared_from_this<Acceptor> {
 public:
  Acceptor(Fd fd, const std::vector<Loop*>& loops, const StreamOptions& options, const AcceptFn& on_accept)
      : fd_(std::move(fd)), loops_(loops), options_(options), on_accept_(on_accept) {}
  ~Acceptor() override { stop(); }

  Address local() const { return address_of(fd_.get(), ::getsockname); }

  Status watch() {
    Status status = epoll(*loops_.front()).watch(fd_.get(), 0, EPOLLIN, *this);
    watched_ = status.ok();
    return status;
  }

  void stop() {
    stopped_ = true;
    unwatch();
    fd_.close();
  }

  void on_ready(uint32_t) override {
    const std::shared_ptr<Acceptor> self = shared_from_this();  // the callback may end the listener
    for (int i = 0; i < kAcceptsPerTurn && !stopped_; ++i) {
      Fd accepted(::accept4(fd_.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC));
      if (accepted.get() >= 0) {
        place(std::move(accepted));
      } else if (errno == EAGAIN) {
        return;
      } else if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
        return pause();
      }  // all others concern one connection, which is gone
    }
  }

 private:
  void place(Fd fd) {
    Loop* const target = *std::min_element(loops_.begin(), loops_.end(),
                                           [](Loop* a, Loop* b) { return epoll(*a).streams() < epoll(*b).streams(); });
    Socket socket(epoll(*target), std::move(fd));
    if (target == loops_.front()) return begin(std::move(socket));
    target->post([self = shared_from_this(), moved = std::move(socket)]() mutable { self->begin(std::move(moved)); });
  }

  void begin(Socket socket) {
    if (stopped_) return;
    Loop& loop = socket.loop();
    on_accept_(loop, std::make_unique<TcpStream>(std::move(socket), options_));
  }

  void pause() {
    log::warn("cannot accept a connection: {} -> no new ones for {} ms", std::strerror(errno),
              kAcceptPause.count() / 1000);
    unwatch();
    loops_.front()->call_after(kAcceptPause, [self = shared_from_this()] {
      if (!self->stopped_ && !self->watch().ok()) self->pause();
    });
  }

  void unwatch() {
    if (std::exchange(watched_, false)) (void)epoll(*loops_.front()).watch(fd_.get(), EPOLLIN, 0, *this).ok();
  }

  Fd fd_;
  const std::vector<Loop*> loops_;
  const StreamOptions options_;
  const AcceptFn on_accept_;
  bool watched_ = false;
  std::atomic<bool> stopped_ = false;
};

class TcpListener final : public Listener {
 public:
  ~TcpListener() override {
    for (const auto& acceptor : acceptors_) acceptor->stop();
  }

  // Listens on all addresses of the host: "localhost" often is ::1 for some clients and 127.0.0.1 for others.
  Status open(const std::vector<Loop*>& loops, const Address& address, const StreamOptions& options,
              const AcceptFn& on_accept) {
    const Result<SocketAddresses> looked_up = look_up_now(address.host, AI_PASSIVE);
    if (!looked_up.ok()) return {ErrorCode::kUnavailable, looked_up.status().message()};
    const SocketAddresses& found = *looked_up;
    int last = 0;
    for (const SocketAddress& endpoint : found) {
      Address each = to_address(endpoint.address, endpoint.size);
      if (has(each.host)) continue;  // a host may be named twice with the same address
      // With port 0 the system chooses one for the first address, and the others get the same.
      SocketAddress wanted = endpoint;
      wanted.set_port(acceptors_.empty() ? address.port : local().port);
      Fd fd = open_socket(wanted);
      if (!listen(fd, wanted, found.size() == 1)) {
        last = errno;
        if (last == EADDRINUSE) break;
        continue;
      }
      acceptors_.push_back(std::make_shared<Acceptor>(std::move(fd), loops, options, on_accept));
    }
    // A host may have addresses of a family that this machine does not use.
    if (acceptors_.empty() || last == EADDRINUSE) {
      const bool taken = last == EADDRINUSE;
      return Status(taken ? ErrorCode::kPrecondition : ErrorCode::kIo,
                    fmt::format("cannot listen on {}: {}{}", address.to_string(), std::strerror(last),
                                taken ? "; another process has this port: stop it or choose another port" : ""));
    }
    for (const auto& acceptor : acceptors_) FLUX_RETURN_IF_ERROR(acceptor->watch());
    return {};
  }

  Address local() const override { return acceptors_.front()->local(); }

 private:
  bool has(const std::string& host) const {
    return std::any_of(acceptors_.begin(), acceptors_.end(),
                       [&](const auto& acceptor) { return acceptor->local().host == host; });
  }

  // Returns false, with errno, if this fails.
  static bool listen(const Fd& fd, const SocketAddress& endpoint, bool is_only_one) {
    const int yes = 1;
    if (fd.get() < 0 || ::setsockopt(fd.get(), SOL_SOCKET, SO_REUSEADDR, &yes, sizeof(yes)) != 0) return false;
    // By default, :: is also 0.0.0.0.
    if (endpoint.address.ss_family == AF_INET6 && !is_only_one) {
      if (::setsockopt(fd.get(), IPPROTO_IPV6, IPV6_V6ONLY, &yes, sizeof(yes)) != 0) return false;
    }
    return ::bind(fd.get(), endpoint.get(), endpoint.size) == 0 && ::listen(fd.get(), kBacklog) == 0;
  }

  std::vector<std::shared_ptr<Acceptor>> acceptors_;  // one for each address
};

// One attempt to connect: looks up the host and tries each address, until one accepts, all fail or the time is over.
// Its timer owns it.
class Attempt final : public EpollLoop::Watcher, public std::enable_shared_from_this<Attempt> {
 public:
  Attempt(EpollLoop& loop, Address to, const StreamOptions& options, ConnectFn done)
      : loop_(loop), address_(std::move(to)), options_(options), done_(std::move(done)) {}
  ~Attempt() override { close(); }

  void start(Micros timeout) {
    const std::shared_ptr<Attempt> self = shared_from_this();
    end_ = loop_.now() + timeout;
    if (Result<SocketAddresses> number = look_up_now(address_.host, AI_NUMERICHOST); number.ok()) {
      found_ = std::move(number).value();
      return loop_.post([self] { self->try_next(); });
    }
    timer_ = loop_.call_after(std::min(kLookUpPatience, timeout / 2), [self] { self->use_earlier_answer(); });
    look_up_.emplace(address_.host, [&loop = loop_, weak = weak_from_this()](const Result<SocketAddresses>& found) {
      loop.post([weak, found] {
        if (const std::shared_ptr<Attempt> waiting = weak.lock()) waiting->on_looked_up(found);
      });
    });
  }

  void on_ready(uint32_t) override {
    const std::shared_ptr<Attempt> self = shared_from_this();
    int error = 0;
    socklen_t size = sizeof(error);
    ::getsockopt(socket_.get(), SOL_SOCKET, SO_ERROR, &error, &size);
    if (error != 0) return fail(error);
    unwatch();
    finish(std::unique_ptr<Stream>(std::make_unique<TcpStream>(Socket(loop_, std::move(socket_)), options_)));
  }

 private:
  void on_looked_up(const Result<SocketAddresses>& found) {
    if (!look_up_) return;
    found_ = found.ok() ? *found : look_up_->earlier_answer();
    found_.empty() ? finish(Status(ErrorCode::kUnavailable, found.status().message())) : try_next();
  }

  void use_earlier_answer() {
    found_ = look_up_->earlier_answer();
    if (!found_.empty()) return try_next();
    timer_ = loop_.call_at(end_, [self = shared_from_this()] {
      self->finish(Status(ErrorCode::kUnavailable,
                          fmt::format("cannot resolve {}: DNS did not answer in time", self->address_.host)));
    });
  }

  void try_next() {
    const std::shared_ptr<Attempt> self = shared_from_this();
    loop_.cancel(timer_);
    look_up_.reset();
    SocketAddress& endpoint = found_[next_++];
    endpoint.set_port(address_.port);
    // An address that does not answer, such as one behind a firewall, leaves time for the others.
    const auto left = static_cast<int64_t>(found_.size() - next_ + 1);
    timer_ =
        loop_.call_after((end_ - loop_.now()) / left, [self] { self->is_last() ? self->give_up() : self->try_next(); });
    close();
    socket_ = open_socket(endpoint);
    if (socket_.get() < 0) return fail(errno);
    if (::connect(socket_.get(), endpoint.get(), endpoint.size) != 0 && errno != EINPROGRESS) return fail(errno);
    if (Status status = loop_.watch(socket_.get(), 0, EPOLLOUT, *this); !status.ok()) return finish(std::move(status));
    watched_ = true;
  }

  bool is_last() const { return next_ == found_.size(); }

  void fail(int error) {
    if (!is_last()) return try_next();
    finish(Status(error == ECONNREFUSED ? ErrorCode::kNotFound : ErrorCode::kUnavailable,
                  fmt::format("{}: {}", address_.to_string(), std::strerror(error))));
  }

  void give_up() {
    finish(Status(ErrorCode::kUnavailable, fmt::format("{}: no answer in time", address_.to_string())));
  }

  void finish(Result<std::unique_ptr<Stream>> result) {
    look_up_.reset();
    loop_.cancel(timer_);
    close();
    std::exchange(done_, nullptr)(std::move(result));
  }

  void unwatch() {
    if (std::exchange(watched_, false)) (void)loop_.watch(socket_.get(), EPOLLOUT, 0, *this).ok();
  }

  void close() {
    unwatch();
    socket_.close();
  }

  EpollLoop& loop_;
  const Address address_;
  const StreamOptions options_;
  ConnectFn done_;
  std::optional<LookUp> look_up_;  // while the attempt waits for it
  SocketAddresses found_;
  size_t next_ = 0;  // of the addresses found
  Fd socket_;
  bool watched_ = false;
  MonoTime end_;
  TimerId timer_;
};

}  // namespace

Result<std::unique_ptr<Listener>> TcpNetwork::listen(const std::vector<Loop*>& loops, const Address& address,
                                                     const StreamOptions& options, AcceptFn on_accept) {
  FLUX_CHECK(!loops.empty());
  auto listener = std::make_unique<TcpListener>();
  FLUX_RETURN_IF_ERROR(listener->open(loops, address, options, on_accept));
  return std::unique_ptr<Listener>(std::move(listener));
}

void TcpNetwork::connect(Loop& loop, const Address& address, const StreamOptions& options, Micros timeout,
                         ConnectFn done) {
  std::make_shared<Attempt>(epoll(loop), address, options, std::move(done))->start(timeout);
}

}  // namespace flux::env
