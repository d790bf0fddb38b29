// Byte streams between processes.
//
// A stream passes its input to a handler. It collects output until the end of the turn and then sends it with one
// system call. A stream belongs to the loop on which it was opened.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "env/loop.h"

namespace flux::env {

struct Address {
  std::string host;  // a host name or an IP address; IPv6 without brackets
  uint16_t port = 0;

  // Parses "host:port" or "[v6]:port". The message of kInvalidArgument says what is wrong.
  static Result<Address> parse(std::string_view text);
  std::string to_string() const;
  bool operator==(const Address&) const = default;
};

class Stream;

// Receives the input and the events of a stream. Must outlive the stream.
class StreamHandler {
 public:
  virtual ~StreamHandler() = default;
  // `data` is all input that was received and not yet consumed, in one piece, valid during the call. Returns how many
  // bytes were consumed. The rest is passed again once more input arrives, or after resume_reading().
  virtual size_t on_data(Stream& stream, std::string_view data) = 0;
  // The other side sends no more, but may still read: a program may shut down its sending side after its last request.
  // Returns true if the handler still has something to send, and calls close_after_flush() after that. Returns false if
  // the stream should close now. Called once, and not while reading is paused.
  virtual bool on_input_end(Stream&) { return false; }
  // The stream is closed: by the other side (`reason` is OK if it closed normally), by an error, or because unconsumed
  // input exceeded the limit (kTooLarge). Called once, and never from inside a call that the handler makes into the
  // stream. The handler may destroy the stream here.
  virtual void on_closed(Stream& stream, const Status& reason) = 0;
  // Called when all output has been sent, if unsent_bytes() had exceeded StreamOptions::high_water_bytes.
  virtual void on_drained(Stream&) {}
  // The stream sends its output, and its outbox is empty: in each turn with a call of wrote(), and whenever all output
  // was sent. What the handler appends to the outbox here is sent at once. So a handler can make its output as late as
  // possible, as one that encrypts it does. The handler must not destroy the stream here.
  virtual void refill(Stream&) {}
};

struct StreamOptions {
  size_t unconsumed_bytes_max = 64u << 20;  // limit of input that the handler has not consumed
  size_t high_water_bytes = 4u << 20;       // writers should pause while more output is unsent
};

// Destroying a stream drops its unsent output and closes the connection at once.
class Stream {
 public:
  virtual ~Stream() = default;

  virtual void set_handler(StreamHandler* handler) = 0;
  // The buffer for output. Append to it, then call wrote(); the stream sends it at the end of the turn.
  virtual std::string& outbox() = 0;
  virtual void wrote() = 0;
  void send(std::string_view data) { outbox().append(data), wrote(); }
  // Bytes in the outbox that the operating system has not taken yet.
  virtual size_t unsent_bytes() const = 0;
  // The memory that the stream has allocated for input which its handler has not consumed.
  virtual size_t input_capacity() const { return 0; }
  // While paused, the stream delivers no input, and TCP flow control slows the other side down.
  virtual void pause_reading() = 0;
  virtual void resume_reading() = 0;
  // Sends the outbox, then closes the stream; on_closed() follows.
  virtual void close_after_flush() = 0;
  virtual std::string peer_address() const = 0;
  virtual std::string local_address() const = 0;
  // The name in the other side's certificate, if it showed one that was verified: the name of a node between nodes,
  // else that of a client, if certificates tell who clients are. Empty: none, or not known yet. It is known before the
  // handler gets any input. Valid as long as the stream.
  virtual std::string_view peer_name() const { return {}; }
};

// A listening socket. Stops accepting when destroyed.
class Listener {
 public:
  virtual ~Listener() = default;
  // The bound address. If the requested port was 0, it has the port that the system chose.
  virtual Address local() const = 0;
};

using AcceptFn = std::function<void(Loop&, std::unique_ptr<Stream>)>;
using ConnectFn = absl::AnyInvocable<void(Result<std::unique_ptr<Stream>>)>;

class Network {
 public:
  virtual ~Network() = default;
  // Accepts on loops[0] and gives each new stream to the loop that has the fewest. `on_accept` runs on that loop and
  // must set a handler. REQUIRES: loops is not empty, and every loop outlives the listener.
  // Errors: kUnavailable if the address does not resolve, kPrecondition if it is in use, kIo.
  virtual Result<std::unique_ptr<Listener>> listen(const std::vector<Loop*>& loops, const Address& address,
                                                   const StreamOptions& options, AcceptFn on_accept) = 0;
  // Calls `done` on `loop` once, within `timeout`. Errors: kNotFound if the host refused the connection (no process
  // listens on that port), kPrecondition if one of the two sides refuses the other one's certificate or does not speak
  // TLS, kUnavailable for all others.
  virtual void connect(Loop& loop, const Address& address, const StreamOptions& options, Micros timeout,
                       ConnectFn done) = 0;
};

}  // namespace flux::env
