// One encrypted connection. It is the handler of the plain stream below it, and passes on what it decrypts.
//
// Output is encrypted as late as possible: when the stream below sends, and only as much as that stream takes soon. So
// the output of a turn shares records, and little of it exists twice.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "env/net.h"
#include "tls/openssl.h"
#include "tls/purpose.h"

namespace flux::tls {

// Owned by one loop.
class Connection final : public env::StreamHandler, public SslOwner, public std::enable_shared_from_this<Connection> {
 public:
  // Returns the stream of a client that has just connected.
  static std::unique_ptr<env::Stream> accept(std::shared_ptr<Purpose> purpose, env::Loop& loop,
                                             std::unique_ptr<env::Stream> inner, const env::StreamOptions& options,
                                             Micros timeout);
  // Begins the handshake with the server at `address`. Calls `done` once.
  static void connect(std::shared_ptr<Purpose> purpose, env::Loop& loop, std::unique_ptr<env::Stream> inner,
                      const env::StreamOptions& options, Micros timeout, const env::Address& address,
                      env::ConnectFn done);
  // The options of the stream below one with `options`.
  static env::StreamOptions inner_options(const env::StreamOptions& options);

  // env::Stream, for the stream that the handler has.
  void set_handler(env::StreamHandler* handler);
  std::string& outbox() { return outbox_; }
  void wrote();
  size_t unsent_bytes() const;
  size_t input_capacity() const { return unconsumed_.capacity(); }
  void pause_reading();
  void resume_reading();
  void close_after_flush();
  const env::Stream& inner() const { return *inner_; }
  const std::string& peer_name() const { return peer_name_; }
  // The stream is destroyed, so nothing is delivered any more.
  void detach();

  // env::StreamHandler, for the stream below.
  size_t on_data(env::Stream& inner, std::string_view data) override;
  bool on_input_end(env::Stream& inner) override;
  void on_closed(env::Stream& inner, const Status& reason) override;
  void refill(env::Stream& inner) override;

  // SslOwner
  const std::vector<std::string>& protocols() const override { return purpose_->options.protocols; }
  void keep_session(SessionPtr session) override { purpose_->keep_session(address_, std::move(session)); }

 private:
  class Stream;
  friend struct Callbacks;
  enum class Role : uint8_t { kServer, kClient };
  enum class State : uint8_t {
    kHandshake,
    kOpen,
    kRefused,  // the client was refused, and has not gone yet
    kClosed,
  };

  Connection(std::shared_ptr<Purpose> purpose, env::Loop& loop, std::unique_ptr<env::Stream> inner,
             const env::StreamOptions& options, Role role);
  void start(Micros timeout);
  void expect_host(const env::Address& address);

  void shake_hands();
  bool waits_for_input(int result) const;
  void opened();
  void refuse(Status why);
  bool reads() const { return state_ == State::kOpen && !paused_ && handler_ != nullptr; }
  void read();
  void deliver(std::string_view data);
  size_t hand_over(std::string_view data);
  void deliver_unconsumed();
  void tell_end();
  void encrypt_some();
  void hold();
  void go_on_later();
  void go_on();
  bool is_welcome(X509* certificate);
  bool is_node_of_cluster(const X509* certificate);
  Status take_failure();
  void finish(Status reason);
  void tell_closed(Status reason);

  const std::shared_ptr<Purpose> purpose_;
  const std::shared_ptr<const Context::Loaded> loaded_;
  env::Loop& loop_;
  std::unique_ptr<env::Stream> inner_;  // null: the owner of this connection has destroyed it
  const env::StreamOptions options_;
  const Role role_;
  SslPtr ssl_;
  bool may_give_ticket_;  // this is a server of clients, and has not given one yet
  State state_ = State::kHandshake;
  env::TimerId timer_;   // limits the handshake
  std::string address_;  // of the server, if this is the client
  std::string host_;     // the same without the port
  std::string peer_name_;
  Status refused_;            // in kRefused: why
  std::string refusal_;       // why the other side's certificate is not that of a node of the cluster
  env::ConnectFn connected_;  // of a client, until it was called

  Stream* owner_ = nullptr;
  env::StreamHandler* handler_ = nullptr;
  std::string_view input_;     // encrypted; what is left of it during on_data()
  std::string unconsumed_;     // decrypted, but not consumed by the handler
  std::string outbox_;         // not encrypted
  size_t encrypted_ = 0;       // bytes of outbox_ that were passed on
  size_t turn_bytes_ = 0;      // encrypted since the stream last let others run
  bool has_answered_ = false;  // OpenSSL has written something during on_data()
  bool paused_ = false;        // by the handler
  bool held_ = false;          // the stream below was told to pause
  bool above_ = false;         // output exceeded the high-water mark, so on_drained() must follow
  bool input_ended_ = false;
  bool told_end_ = false;  // and the handler knows
  bool closing_ = false;
  bool said_farewell_ = false;
};

}  // namespace flux::tls
