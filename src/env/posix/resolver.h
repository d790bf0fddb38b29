// Finds the addresses of hosts. getaddrinfo(3) may block for many seconds, so each name is looked up on a thread of its
// own, and no name waits for another one.
//
// Thread-safe. All loops of a process share the look-ups and their answers.
#pragma once

#include <sys/socket.h>

#include <functional>
#include <string>
#include <vector>

#include "base/status.h"

namespace flux::env {

// An IP address, with or without a port.
struct SocketAddress {
  sockaddr_storage address{};
  socklen_t size = 0;

  const sockaddr* get() const { return reinterpret_cast<const sockaddr*>(&address); }
  void set_port(uint16_t port);
};
using SocketAddresses = std::vector<SocketAddress>;

// Blocks. `flags`: of getaddrinfo(3). kNotFound: there is no such name. kUnavailable: the name service has failed.
Result<SocketAddresses> look_up_now(const std::string& host, int flags);

// A wait for the answer to a look-up. All who ask for a name while it is looked up get the same answer. The log has a
// warning if a look-up is slow.
class LookUp {
 public:
  // Runs at most once, on any thread, and never after the destructor has returned. It must not use a LookUp.
  using Done = std::function<void(const Result<SocketAddresses>&)>;
  LookUp(std::string host, Done done);
  ~LookUp();
  LookUp(const LookUp&) = delete;
  LookUp& operator=(const LookUp&) = delete;

  // The addresses that an earlier look-up has found; empty if there was none, or the name has vanished since.
  SocketAddresses earlier_answer() const;

 private:
  const std::string host_;
  const Done done_;
};

}  // namespace flux::env
