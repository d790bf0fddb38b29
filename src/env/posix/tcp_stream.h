// A TCP stream on an EpollLoop.
#pragma once

#include <sys/socket.h>

#include <memory>
#include <string>
#include <utility>

#include "env/net.h"
#include "env/posix/epoll_loop.h"
#include "env/posix/fd.h"

namespace flux::env {

// A socket that does not block. It counts among the streams of its loop.
class Socket {
 public:
  Socket(EpollLoop& loop, Fd fd) : loop_(&loop), fd_(std::move(fd)) { ++loop.streams(); }
  Socket(Socket&& other) noexcept : loop_(std::exchange(other.loop_, nullptr)), fd_(std::move(other.fd_)) {}
  Socket& operator=(Socket&&) = delete;
  ~Socket() {
    if (loop_ != nullptr) --loop_->streams();
  }

  EpollLoop& loop() const { return *loop_; }
  int fd() const { return fd_.get(); }
  void close() { fd_.close(); }

 private:
  EpollLoop* loop_;
  Fd fd_;
};

Address to_address(const sockaddr_storage& from, socklen_t size);
// `get`: getsockname or getpeername. An empty address if the system does not know it.
Address address_of(int fd, int (*get)(int, sockaddr*, socklen_t*));

class TcpStream final : public Stream {
 public:
  // REQUIRES: the socket is connected.
  TcpStream(Socket socket, const StreamOptions& options);
  ~TcpStream() override;

  void set_handler(StreamHandler* handler) override;
  std::string& outbox() override;
  void wrote() override;
  size_t unsent_bytes() const override;
  size_t input_capacity() const override;
  void pause_reading() override;
  void resume_reading() override;
  void close_after_flush() override;
  std::string peer_address() const override;
  std::string local_address() const override;

 private:
  class Impl;
  std::shared_ptr<Impl> impl_;  // shared with the loop
};

}  // namespace flux::env
