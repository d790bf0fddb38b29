// The incoming side of connections between nodes. It accepts connections on the peer port, answers greetings, passes
// messages on, and sends replies back on the same connection.
//
// A connection belongs to its loop. Several loops may share a PeerAcceptor once it is built.
#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <string_view>

#include "base/byte_budget.h"
#include "env/net.h"
#include "net/frame.h"
#include "net/handshake.h"

namespace flux::net {

// One accepted connection. It exists until it is closed.
class PeerConnection {
 public:
  virtual ~PeerConnection() = default;
  virtual const Hello& peer() const = 0;
  virtual std::string address() const = 0;
  // The name in its certificate: env::Stream::peer_name().
  virtual std::string certified_name() const = 0;
  // A place where the receiver can keep data of this connection; null at first.
  virtual std::shared_ptr<void>& attachment() = 0;
  virtual env::Loop& loop() = 0;
  // Answers a call. Only on the connection's loop.
  virtual void reply(uint64_t request_id, std::string_view body) = 0;
  // Lets an unanswered call count for PeerAcceptorOptions::calls_max, or not. It must count again before its reply.
  virtual void count_call(bool counts) = 0;
  // Replies that the other side has not taken yet.
  virtual size_t unsent_bytes() const = 0;
};

class PeerReceiver {
 public:
  virtual ~PeerReceiver() = default;
  // Decides whether to accept a peer. Returns our greeting, or an error whose message tells people why not. Any loop.
  virtual Result<Hello> greet(const Hello& theirs) = 0;
  // Called for every ping, on the connection's loop. An error closes the connection; greet() then tells the peer why.
  virtual Status still_welcome(PeerConnection& connection) = 0;
  // Receives a message or call of type kFirstUserType or above, on the connection's loop. Keep `connection` only as a
  // weak_ptr. An error closes the connection.
  virtual Status on_peer_message(const std::shared_ptr<PeerConnection>& connection, const FrameMessage& message) = 0;
};

struct PeerAcceptorOptions {
  size_t frame_bytes_max = 0;
  Micros greeting_timeout = Millis(5000);
  // A connection without data for this long is closed, because its peer must have vanished: links send pings more
  // often.
  Micros silence_max = Millis(30'000);
  size_t connections_max = 1024;
  // Whether a greeting must have the name in the sender's certificate, if there is one.
  bool checks_certified_names = false;
  // While a connection has this many unanswered calls, or more than this many bytes that the other side has not read,
  // nothing is read from it. 0: no limit, for trusted peers.
  size_t calls_max = 0;
  size_t unsent_bytes_max = 0;
  // Counts what waits for the other sides: output, and parts of frames. While it is exceeded, connections with more
  // than a little output are not read from, and those with a large part of a frame are closed. Null: no limit.
  ByteBudget* waiting_bytes = nullptr;
};

class PeerAcceptor {
 public:
  static Result<std::unique_ptr<PeerAcceptor>> listen(env::Network& network, const std::vector<env::Loop*>& loops,
                                                      const env::Address& address, PeerAcceptorOptions options,
                                                      PeerReceiver& receiver);
  virtual ~PeerAcceptor() = default;
  virtual env::Address local() const = 0;
  // Accepts no more connections. Open ones continue.
  virtual void stop_accepting() = 0;
  // Thread-safe.
  virtual size_t connections() const = 0;
  // Replaces the option. Open connections continue. Thread-safe.
  virtual void set_connections_max(size_t /*count*/) {}
};

}  // namespace flux::net
