#include "net/peer_acceptor.h"

#include <fmt/core.h>

#include <atomic>
#include <map>
#include <set>
#include <utility>

#include "base/log.h"
#include "net/peer_link.h"

namespace flux::net {
namespace {

class Acceptor;

// The log has at most one line about refused connections in this time.
constexpr Micros kRefusalPause = std::chrono::minutes(1);
// See PeerAcceptorOptions::waiting_bytes.
constexpr size_t kPartBytesMax = 1024 * 1024;

class Connection final : public PeerConnection,
                         public env::StreamHandler,
                         public std::enable_shared_from_this<Connection> {
 public:
  Connection(Acceptor& acceptor, uint64_t number, env::Loop& loop, std::unique_ptr<env::Stream> stream);
  ~Connection() override { loop_.cancel(timer_); }

  void start();
  uint64_t number() const { return number_; }
  const Hello& peer() const override { return peer_; }
  std::string address() const override { return closing_ ? std::string() : stream_->peer_address(); }
  std::string certified_name() const override { return closing_ ? std::string() : std::string(stream_->peer_name()); }
  std::shared_ptr<void>& attachment() override { return attachment_; }
  env::Loop& loop() override { return loop_; }
  void reply(uint64_t request_id, std::string_view body) override {
    if (closing_) return;
    FrameWriter frame(stream_->outbox());
    frame.message(kReplyType, request_id, body);
    frame.finish();
    stream_->wrote();
    if (open_calls_ > 0) --open_calls_;
    count_waiting();
    go_on();
  }
  void count_call(bool counts) override { counts ? ++open_calls_ : --open_calls_; }
  size_t unsent_bytes() const override { return closing_ ? 0 : stream_->unsent_bytes(); }
  void on_drained(env::Stream&) override {
    heard_ = loop_.now();
    count_waiting();
    go_on();
  }
  size_t on_data(env::Stream& stream, std::string_view data) override;
  void on_closed(env::Stream& stream, const Status& reason) override;

 private:
  Status on_message(const FrameMessage& message);
  Status on_hello(const FrameMessage& message);
  void close(const Status& why);
  void watch();
  void count_waiting() { waiting_bytes_.set(closing_ ? 0 : stream_->unsent_bytes() + input_bytes_); }
  bool is_full() const;
  size_t wait_for_room(std::string_view data, size_t consumed);
  void go_on();

  Acceptor& acceptor_;
  const uint64_t number_;
  env::Loop& loop_;
  std::unique_ptr<env::Stream> stream_;
  Hello peer_;
  std::shared_ptr<void> attachment_;
  bool greeted_ = false;
  bool closing_ = false;
  bool paused_ = false;
  size_t open_calls_ = 0;
  size_t input_bytes_ = 0;    // the part of a frame that has arrived
  size_t handled_bytes_ = 0;  // the messages of the next frame up to here have been handled
  ByteShare waiting_bytes_;
  env::TimerId timer_;        // limits the wait for the greeting, then silence
  MonoTime heard_;            // when the other side last sent or took any bytes
  size_t unsent_before_ = 0;  // unsent bytes when we stopped reading, or at the last watch() since
};

class Acceptor final : public PeerAcceptor {
 public:
  Acceptor(PeerAcceptorOptions options, PeerReceiver& receiver) : options_(options), receiver_(receiver) {}

  Status open(env::Network& network, const std::vector<env::Loop*>& loops, const env::Address& address) {
    FLUX_TRY(listener_, network.listen(loops, address, stream_options(),
                                       [this](env::Loop& loop, std::unique_ptr<env::Stream> stream) {
                                         accept(loop, std::move(stream));
                                       }));
    local_ = listener_->local();
    return {};
  }
  env::Address local() const override { return local_; }
  void stop_accepting() override { listener_.reset(); }
  void set_connections_max(size_t count) override { connections_max_ = count; }
  size_t connections() const override {
    const std::lock_guard lock(mutex_);
    return connections_.size();
  }

  void accept(env::Loop& loop, std::unique_ptr<env::Stream> stream) {
    std::shared_ptr<Connection> connection;
    {
      const std::lock_guard lock(mutex_);
      if (connections_.size() >= connections_max_) {  // destroying the stream closes it
        const MonoTime now = loop.now();
        if (!refused_ || now - *refused_ >= kRefusalPause) {
          refused_ = now;
          log::warn("{} connections to {} are open -> refusing one from {}", connections_.size(), local_.to_string(),
                    stream->peer_address());
        }
        return;
      }
      connection = std::make_shared<Connection>(*this, ++last_number_, loop, std::move(stream));
      connections_.emplace(connection->number(), connection);
    }
    connection->start();
  }
  void forget(uint64_t number) {
    const std::lock_guard lock(mutex_);
    connections_.erase(number);
  }
  // Whether the log should have this reason for closing a connection. A refused peer comes back again and again.
  bool is_news(MonoTime now, const std::string& reason) {
    constexpr size_t kReasonsMax = 256;
    const std::lock_guard lock(mutex_);
    if (now - reasons_since_ >= kRefusalPause) {
      reasons_since_ = now;
      reasons_.clear();
    }
    return reasons_.size() < kReasonsMax && reasons_.insert(reason).second;
  }
  const PeerAcceptorOptions& options() const { return options_; }
  PeerReceiver& receiver() { return receiver_; }

 private:
  env::StreamOptions stream_options() const {
    env::StreamOptions stream{.unconsumed_bytes_max = options_.frame_bytes_max + kFrameHeaderBytes};
    if (options_.waiting_bytes != nullptr) stream.high_water_bytes = ByteShare::kSmallBytes;
    // A connection that has paused for its output goes on only with on_drained().
    if (options_.unsent_bytes_max != 0)
      stream.high_water_bytes = std::min(stream.high_water_bytes, options_.unsent_bytes_max);
    return stream;
  }

  const PeerAcceptorOptions options_;
  std::atomic<size_t> connections_max_ = options_.connections_max;
  PeerReceiver& receiver_;
  env::Address local_;
  mutable std::mutex mutex_;
  uint64_t last_number_ = 0;         // guarded by mutex_
  std::optional<MonoTime> refused_;  // guarded by mutex_: when the log last said that a connection was refused
  std::set<std::string> reasons_;    // guarded by mutex_: those that the log has had since reasons_since_
  MonoTime reasons_since_;           // guarded by mutex_
  // Guarded by mutex_. Ordered by arrival; destroyed in the same order.
  std::map<uint64_t, std::shared_ptr<Connection>> connections_;
  std::unique_ptr<env::Listener> listener_;
};

Connection::Connection(Acceptor& acceptor, uint64_t number, env::Loop& loop, std::unique_ptr<env::Stream> stream)
    : acceptor_(acceptor),
      number_(number),
      loop_(loop),
      stream_(std::move(stream)),
      waiting_bytes_(acceptor.options().waiting_bytes) {}

void Connection::start() {
  stream_->set_handler(this);
  timer_ = loop_.call_after(acceptor_.options().greeting_timeout,
                            [this] { close(Status(ErrorCode::kTimeout, "no greeting in time")); });
}

size_t Connection::on_data(env::Stream&, std::string_view data) {
  if (closing_) return data.size();
  heard_ = loop_.now();
  const auto self = shared_from_this();
  size_t consumed = 0;
  while (true) {
    if (is_full()) return wait_for_room(data, consumed);
    // Until it has greeted, a peer can make us keep only as many bytes as a greeting has.
    const size_t frame_bytes_max = greeted_ ? acceptor_.options().frame_bytes_max : kHelloBytesMax;
    std::string_view messages;
    const Result<size_t> taken = take_frame(data.substr(consumed), frame_bytes_max, messages);
    if (!taken.ok()) return close(taken.status()), data.size();
    if (*taken == 0) {
      input_bytes_ = data.size() - consumed;
      count_waiting();
      if (input_bytes_ > kPartBytesMax && waiting_bytes_.is_budget_exceeded()) {
        close(Status(ErrorCode::kOverloaded, "the clients of this node have too many bytes under way"));
        return data.size();
      }
      return consumed;
    }
    const size_t frame_bytes = messages.size();
    messages.remove_prefix(std::exchange(handled_bytes_, 0));
    while (!messages.empty()) {
      if (is_full()) {
        // The rest of the frame follows later. A small frame may ask for more than the memory holds.
        handled_bytes_ = frame_bytes - messages.size();
        return wait_for_room(data, consumed);
      }
      FrameMessage message;
      Status status = take_message(messages, message);
      if (status.ok()) status = on_message(message);
      if (!status.ok()) return close(status), data.size();
    }
    consumed += *taken;
  }
}

// Reads no further until there is room. Returns `consumed`.
size_t Connection::wait_for_room(std::string_view data, size_t consumed) {
  input_bytes_ = data.size() - consumed;
  count_waiting();
  paused_ = true;
  unsent_before_ = stream_->unsent_bytes();
  stream_->pause_reading();
  return consumed;
}

Status Connection::on_message(const FrameMessage& message) {
  if (!greeted_) return on_hello(message);
  if (message.type == kPingType) {
    FLUX_RETURN_IF_ERROR(acceptor_.receiver().still_welcome(*this));
    FrameWriter frame(stream_->outbox());
    frame.message(kPongType, 0, {});
    frame.finish();
    stream_->wrote();
    return {};
  }
  if (message.type < kFirstUserType) {
    return Status(ErrorCode::kCorruption, fmt::format("unexpected message type {}", message.type));
  }
  if (message.request_id != 0) ++open_calls_;
  return acceptor_.receiver().on_peer_message(shared_from_this(), message);
}

bool Connection::is_full() const {
  const PeerAcceptorOptions& limits = acceptor_.options();
  const size_t unsent = stream_->unsent_bytes();
  return (limits.calls_max != 0 && open_calls_ >= limits.calls_max) ||
         (limits.unsent_bytes_max != 0 && unsent > limits.unsent_bytes_max) ||
         (unsent > ByteShare::kSmallBytes && waiting_bytes_.is_budget_exceeded());
}

void Connection::go_on() {
  if (!paused_ || closing_ || is_full()) return;
  paused_ = false;
  stream_->resume_reading();
}

Status Connection::on_hello(const FrameMessage& message) {
  if (message.type != kHelloType) return Status(ErrorCode::kCorruption, "no greeting");
  FLUX_TRY(peer_, decode_hello(message.body));
  Status named;
  if (acceptor_.options().checks_certified_names) named = check_certified_name(peer_, stream_->peer_name());
  const Result<Hello> ours = named.ok() ? acceptor_.receiver().greet(peer_) : Result<Hello>(std::move(named));
  FrameWriter frame(stream_->outbox());
  if (ours.ok()) {
    frame.message(kHelloAcceptedType, 0, encode_hello(*ours));
  } else {
    frame.message(kHelloRefusedType, 0, ours.status().message());
  }
  frame.finish();
  stream_->wrote();
  if (!ours.ok()) return ours.status().with(fmt::format("refused node '{}'", peer_.name));
  loop_.cancel(timer_);
  greeted_ = true;
  watch();
  return {};
}

void Connection::watch() {
  // While we do not read, we do not see its pings. The other side is alive if it takes our output.
  const size_t unsent = stream_->unsent_bytes();
  if (paused_ && unsent < std::exchange(unsent_before_, unsent)) heard_ = loop_.now();
  if (loop_.now() - heard_ < acceptor_.options().silence_max) {
    timer_ = loop_.call_at(heard_ + acceptor_.options().silence_max, [this] { watch(); });
    return;
  }
  log::warn("peer connection from {}: no data for too long -> dropped", stream_->peer_address());
  closing_ = true;
  acceptor_.forget(number_);  // must come last: this destroys the connection
}

void Connection::close(const Status& why) {
  if (closing_) return;
  closing_ = true;
  if (acceptor_.is_news(loop_.now(), why.message())) {
    log::warn("peer connection from {}: {} -> closed", stream_->peer_address(), why.to_string());
  }
  stream_->close_after_flush();
}

void Connection::on_closed(env::Stream&, const Status&) {
  closing_ = true;
  count_waiting();
  loop_.cancel(timer_);
  const std::shared_ptr<Connection> self = shared_from_this();  // keeps the connection until this function ends
  acceptor_.forget(number_);
}

}  // namespace

Result<std::unique_ptr<PeerAcceptor>> PeerAcceptor::listen(env::Network& network, const std::vector<env::Loop*>& loops,
                                                           const env::Address& address, PeerAcceptorOptions options,
                                                           PeerReceiver& receiver) {
  auto acceptor = std::make_unique<Acceptor>(options, receiver);
  FLUX_RETURN_IF_ERROR(acceptor->open(network, loops, address));
  return std::unique_ptr<PeerAcceptor>(std::move(acceptor));
}

}  // namespace flux::net
