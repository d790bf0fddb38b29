// A TCP relay on loopback that delays both directions, like a long link without loss. It has one thread, so it takes
// little of the cores that it shares with the servers.
//
//   relay ROUND-TRIP-MICROS LISTEN-PORT:TARGET-PORT...   prints a line when it listens, and runs until it is killed
#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <deque>
#include <list>
#include <string>
#include <vector>

namespace {

using Clock = std::chrono::steady_clock;

constexpr size_t kBytesUnderWayMax = size_t{1} << 30;

struct Piece {
  Clock::time_point due;
  std::string bytes;  // none: the sender has closed
  size_t sent = 0;
};

// One direction of a connection.
class Lane {
 public:
  Lane(int from, int to) : from_(from), to_(to) {}

  int from() const { return from_; }
  bool takes_more() const { return !has_end_ && bytes_ < kBytesUnderWayMax; }
  bool is_blocked() const { return is_blocked_; }
  bool is_over() const { return has_end_ && pieces_.empty(); }
  Clock::time_point next_due() const {
    return pieces_.empty() || is_blocked_ ? Clock::time_point::max() : pieces_.front().due;
  }

  void receive(Clock::duration delay) {
    static std::array<char, 1 << 20> buffer;
    const ssize_t got = ::recv(from_, buffer.data(), buffer.size(), 0);
    if (got < 0 && errno == EAGAIN) return;
    has_end_ = got <= 0;
    pieces_.push_back({Clock::now() + delay, std::string(buffer.data(), has_end_ ? 0 : static_cast<size_t>(got))});
    bytes_ += pieces_.back().bytes.size();
  }

  // Drops bytes that cannot be sent: the other lane tells the sender that the receiver is gone.
  void deliver() {
    for (; !pieces_.empty() && pieces_.front().due <= Clock::now(); pieces_.pop_front()) {
      Piece& piece = pieces_.front();
      const size_t left = piece.bytes.size() - piece.sent;
      const ssize_t put = ::send(to_, piece.bytes.data() + piece.sent, left, MSG_NOSIGNAL);
      is_blocked_ = put < 0 ? errno == EAGAIN : static_cast<size_t>(put) < left;
      if (put > 0) piece.sent += static_cast<size_t>(put);
      if (is_blocked_) return;
      bytes_ -= piece.bytes.size();
    }
  }

 private:
  int from_;
  int to_;
  std::deque<Piece> pieces_;
  size_t bytes_ = 0;
  bool has_end_ = false;
  bool is_blocked_ = false;
};

using Connection = std::array<Lane, 2>;

struct Listener {
  int fd;
  sockaddr_in target;
};

sockaddr_in on_loopback(int port) {
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(static_cast<uint16_t>(port));
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  return address;
}

const sockaddr* generic(const sockaddr_in& address) { return reinterpret_cast<const sockaddr*>(&address); }

void switch_on(int fd, int level, int option) {
  const int on = 1;
  ::setsockopt(fd, level, option, &on, sizeof on);
}

Listener listen_for(const char* ports) {
  int front = 0, target = 0;
  const int fd = ::socket(AF_INET, SOCK_STREAM, 0);
  switch_on(fd, SOL_SOCKET, SO_REUSEADDR);
  const bool is_pair = std::sscanf(ports, "%d:%d", &front, &target) == 2;
  if (!is_pair || ::bind(fd, generic(on_loopback(front)), sizeof(sockaddr_in)) != 0 || ::listen(fd, SOMAXCONN) != 0) {
    std::fprintf(stderr, "relay: cannot listen for %s\n", ports);
    std::exit(1);
  }
  return {fd, on_loopback(target)};
}

void accept_at(const Listener& listener, std::list<Connection>& connections) {
  const int client = ::accept(listener.fd, nullptr, nullptr), server = ::socket(AF_INET, SOCK_STREAM, 0);
  const bool is_open = client >= 0 && ::connect(server, generic(listener.target), sizeof(sockaddr_in)) == 0;
  for (const int fd : {client, server}) {
    switch_on(fd, IPPROTO_TCP, TCP_NODELAY);
    is_open ? ::fcntl(fd, F_SETFL, O_NONBLOCK) : ::close(fd);
  }
  if (is_open) connections.push_back({Lane(client, server), Lane(server, client)});
}

bool close_if_over(const Connection& lanes) {
  if (!lanes[0].is_over() && !lanes[1].is_over()) return false;
  for (const Lane& lane : lanes) ::close(lane.from());
  return true;
}

// Returns the events of the lanes' senders, in order, and then those of the listeners.
std::vector<pollfd> wait_for_work(const std::list<Connection>& connections, const std::vector<Listener>& listeners) {
  std::vector<pollfd> polled;
  Clock::time_point until = Clock::now() + std::chrono::milliseconds(500);
  for (const Connection& lanes : connections) {
    for (const size_t side : {0U, 1U}) {
      const int events = (lanes[side].takes_more() ? POLLIN : 0) | (lanes[1 - side].is_blocked() ? POLLOUT : 0);
      polled.push_back({events == 0 ? -1 : lanes[side].from(), static_cast<short>(events), 0});
      until = std::min(until, lanes[side].next_due());
    }
  }
  for (const Listener& listener : listeners) polled.push_back({listener.fd, POLLIN, 0});
  const timespec wait{0, std::max(std::chrono::nanoseconds(until - Clock::now()).count(), int64_t{0})};
  ::ppoll(polled.data(), polled.size(), &wait, nullptr);
  return polled;
}

}  // namespace

int main(int count, char** words) {
  if (count < 3) {
    std::fputs("Usage: relay ROUND-TRIP-MICROS LISTEN-PORT:TARGET-PORT...\n", stderr);
    return 2;
  }
  const std::chrono::microseconds delay(std::atol(words[1]) / 2);
  std::vector<Listener> listeners;
  for (int i = 2; i < count; ++i) listeners.push_back(listen_for(words[i]));
  ::prctl(PR_SET_TIMERSLACK, 1000);
  std::puts("listening");
  std::fflush(stdout);
  for (std::list<Connection> connections;; connections.remove_if(close_if_over)) {
    const std::vector<pollfd> polled = wait_for_work(connections, listeners);
    auto event = polled.begin();
    for (Connection& lanes : connections) {
      for (Lane& lane : lanes) {
        if (((event++)->revents & ~POLLOUT) != 0 && lane.takes_more()) lane.receive(delay);
        lane.deliver();
      }
    }
    for (const Listener& listener : listeners)
      if ((event++)->revents != 0) accept_at(listener, connections);
  }
}
