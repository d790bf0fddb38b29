// A gRPC client for one address. The channel connects at the first call, and again at the first call after its
// connection has ended. It never repeats a call. It notices within 15 seconds that a host has vanished.
//
// A channel and its calls belong to one loop. Callbacks never run inside a function of this header, and they may
// destroy the call and the channel.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "env/net.h"
#include "rpc/call.h"

namespace flux::rpc {

// The largest message that a channel receives, as in other gRPC clients.
inline constexpr size_t kReceivedBytesMax = 4_MiB;

// The way to reach servers. The network must outlive all channels.
struct Transport {
  env::Network* network = nullptr;
  bool is_tls = false;  // proxies compare the scheme of a call with its connection
};

// A call begins with one message, also at a method that would take a stream of them.
struct ClientRequest {
  std::string path;  // "/package.Service/Method"
  std::string message = {};
  Metadata metadata = {};  // names in lower case
  MonoTime deadline = MonoTime::infinite();
  // Leaves the client's stream open after the message. Some bidirectional methods end when that stream ends.
  bool stays_open = false;
};

struct CallEnd {
  enum class Kind : uint8_t {
    kAnswered,    // the server has sent the status
    kNeverBegan,  // no handler of the server has seen the call, so it is safe to repeat
    kBroken,      // the call may have run: its deadline passed, its connection failed, or the answer was malformed
  };
  Kind kind = Kind::kAnswered;
  CallStatus status = {};  // its message is UTF-8

  bool ok() const { return status.code == Code::kOk; }
};

// Destroying a call cancels it: no callback runs afterwards. A call may outlive its channel.
class ClientCall {
 public:
  virtual ~ClientCall() = default;
  // While paused, no callback runs, and soon the server can send no more. Other calls go on.
  virtual void pause() = 0;
  virtual void resume() = 0;
  // Sends a further message, unless the call has ended. REQUIRES: ClientRequest::stays_open.
  virtual void send(std::string_view message) = 0;
  // False while the call waits for its connection, or for the server to allow another stream.
  virtual bool is_sent() const = 0;
};

class ClientConnection;

class Channel {
 public:
  // Messages are valid during the callback.
  using OnMessage = absl::AnyInvocable<void(std::string_view message)>;
  using OnEnd = absl::AnyInvocable<void(const CallEnd& end)>;
  using OnAnswer = absl::AnyInvocable<void(const CallEnd& end, std::string_view message)>;

  Channel(env::Loop& loop, Transport transport, env::Address address)
      : loop_(loop), transport_(transport), address_(std::move(address)) {}

  // Calls a method that answers with any number of messages. `on_end` runs once, after the last of them. If the channel
  // has too many calls or request bytes under way, the call ends as kNeverBegan with kResourceExhausted.
  [[nodiscard]] std::unique_ptr<ClientCall> stream(ClientRequest request, OnMessage on_message, OnEnd on_end);
  // Calls a method that answers with one message. A success with any other number of messages is kBroken.
  [[nodiscard]] std::unique_ptr<ClientCall> call(ClientRequest request, OnAnswer on_answer);

  const env::Address& address() const { return address_; }

 private:
  env::Loop& loop_;
  const Transport transport_;
  const env::Address address_;
  std::shared_ptr<ClientConnection> connection_;  // shared with its calls
};

}  // namespace flux::rpc
