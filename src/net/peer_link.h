// An outgoing link to one peer on one channel. It connects, greets, reconnects after growing pauses, and carries
// messages and calls. Messages that are sent while the link is down are dropped: the sender must repeat them if they
// matter.
//
// Owned by one loop.
#pragma once

#include <algorithm>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>

#include "base/rng.h"
#include "base/status.h"
#include "env/net.h"
#include "net/frame.h"
#include "net/handshake.h"

namespace flux::net {

// Message types below kFirstUserType belong to the link itself.
inline constexpr uint8_t kHelloType = 1;
inline constexpr uint8_t kHelloAcceptedType = 2;  // body: the acceptor's Hello
inline constexpr uint8_t kHelloRefusedType = 3;   // body: the reason, for people
inline constexpr uint8_t kReplyType = 4;          // answers a call
inline constexpr uint8_t kPingType = 5;           // asks for a pong; no body
inline constexpr uint8_t kPongType = 6;
inline constexpr uint8_t kFirstUserType = 16;

// Gets the body of the reply. kUnavailable: the call was not sent. kOutcomeUnknown: it was sent, and the link was lost.
using CallDone = absl::AnyInvocable<void(Result<std::string_view>)>;

struct PeerLinkEvents {
  // Decides whether to talk to the node that has greeted us: OK, or an error whose message tells people why not. Null:
  // always OK.
  std::function<Status(const Hello& theirs)> admit;
  std::function<void()> up;
  // `gone`: the peer's process has ended. Nobody listens at the address, or the peer closed the connection normally.
  std::function<void(bool gone)> down;
  // The peer refused us, or broke the protocol. The message of `reason` is for people. The link keeps trying, slowly.
  std::function<void(const Status& reason)> refused;
  // The same, but we do not accept the node that has answered. Null: `refused` is called.
  std::function<void(const Status& reason)> rejected = nullptr;
  // An attempt to connect has failed, and the link has been down for a while. May be null.
  std::function<void(const Status& reason)> unreachable = nullptr;
};

struct PeerLinkOptions {
  size_t frame_bytes_max = 0;
  // The largest frame of several messages, if that is less. 0: the same.
  size_t sent_frame_bytes_max = 0;
  // Output that the peer has not read yet. Above this, messages are dropped and calls refused.
  size_t unsent_bytes_max = 64_MiB;
  Micros connect_timeout = Millis(2000);
  // The longest wait for the peer's greeting.
  Micros greeting_timeout = Millis(3000);
  // A link sends a ping this often, and gives the connection up after this much silence. TCP alone would keep a
  // connection to a vanished peer for a quarter of an hour, and would take minutes to notice that the peer is back.
  Micros ping_interval = Millis(1000);
  Micros silence_max = Millis(5000);
  Micros pause_min = Millis(20);
  Micros pause_max = Millis(1000);
  // Whether the peer's greeting must have the name in its certificate, if there is one.
  bool checks_certified_names = false;
};

class PeerLink final : public env::StreamHandler {
 public:
  // `hello` is our greeting. The peer's greeting must name the same cluster as `hello`, and the node `expected`; 0
  // means any.
  PeerLink(env::Loop& loop, env::Network& network, env::Address address, NodeId expected, Hello hello,
           PeerLinkOptions options, Rng rng, PeerLinkEvents events);
  ~PeerLink() override;
  // Drops all open calls without an answer. For callers that are about to be destroyed.
  void forget_calls() { calls_.clear(); }
  PeerLink(const PeerLink&) = delete;
  PeerLink& operator=(const PeerLink&) = delete;

  void set_address(env::Address address);
  // Names another address at which the peer may be. While the link is down, it tries the two by turns.
  void set_other_address(env::Address address) { other_address_ = std::move(address); }
  const env::Address& address() const { return address_; }
  bool up() const { return up_; }
  bool has_open_calls() const { return !calls_.empty(); }
  // From the greeting of the peer. REQUIRES: up().
  VersionRange peer_versions() const { return peer_versions_; }
  NodeId peer_node() const { return peer_node_; }
  // The shortest of the last few round trips, since any one may include a wait of either loop. 0: none was measured.
  Micros round_trip() const { return round_trips_.empty() ? Micros(0) : std::ranges::min(round_trips_); }
  // True if more output would only wait.
  bool congested() const;
  // Output that the peer has not taken yet, with that of this turn.
  size_t unsent_bytes() const { return frame_.size() + (stream_ != nullptr ? stream_->unsent_bytes() : 0); }
  // All output so far, sent or not.
  uint64_t total_bytes() const { return flushed_bytes_ + frame_.size(); }

  // kOfCaller: the caller bounds such output itself, so it also passes while the link is congested.
  enum class Limit : uint8_t { kOfLink, kOfCaller };
  void send(uint8_t type, std::string_view body, Limit limit = Limit::kOfLink);
  void call(uint8_t type, std::string_view body, CallDone done, Limit limit = Limit::kOfLink) {
    call_with_pieces(type, {.middle = body}, std::move(done), limit);
  }
  void call_with_pieces(uint8_t type, const Body& body, CallDone done, Limit limit);
  // Completes the open frame and passes it to the stream. Call this at the end of every turn that used send() or
  // call().
  void flush();

  size_t on_data(env::Stream& stream, std::string_view data) override;
  void on_closed(env::Stream& stream, const Status& reason) override;

 private:
  // Adds a message to the open frame, or to a new one if it does not fit.
  void add(uint8_t type, uint64_t request_id, const Body& body);
  void connect();
  void connected(std::unique_ptr<env::Stream> stream);
  Status on_message(const FrameMessage& message);
  Status on_greeting(const FrameMessage& message);
  Status check_peer(const Hello& theirs) const;
  void refuse(const Status& why);
  const env::Address& dialled() const { return uses_other_address_ ? *other_address_ : address_; }
  void watch();
  void on_echo();
  void lost(bool gone);
  void retry();

  env::Loop& loop_;
  env::Network& network_;
  env::Address address_;
  std::optional<env::Address> other_address_;
  bool uses_other_address_ = false;  // in the present attempt
  const NodeId expected_;
  const Hello hello_;
  const PeerLinkOptions options_;
  Rng rng_;
  const PeerLinkEvents events_;

  std::unique_ptr<env::Stream> stream_;
  // The open frame. It moves to the stream only when complete, because a stream may send its outbox at any moment.
  std::string frame_;
  FrameWriter writer_{frame_};
  uint64_t flushed_bytes_ = 0;
  VersionRange peer_versions_;
  NodeId peer_node_;
  bool up_ = false;  // the peer has accepted our greeting
  bool refused_ = false;
  bool is_rejected_ = false;  // the present connection ends because we do not accept the peer
  bool failing_ = false;      // after a protocol error: the stream is being closed
  Micros pause_;
  MonoTime down_since_;
  env::TimerId retry_timer_;
  env::TimerId watch_timer_;
  MonoTime heard_;            // when the peer last sent or took any bytes
  size_t unsent_before_ = 0;  // unsent bytes at the last watch()
  size_t added_bytes_ = 0;    // since unsent_before_ was taken
  uint64_t next_request_ = 1;
  // The greeting and the pings that are not answered yet: when each was sent.
  std::deque<MonoTime> asked_at_;
  std::deque<Micros> round_trips_;
  std::unordered_map<uint64_t, CallDone> calls_;
  std::shared_ptr<bool> alive_;  // shared with a pending connect, which may outlive the link
};

}  // namespace flux::net
