// A connection to RabbitMQ with one channel, over AMQP 0.9.1.
#pragma once

#if __has_include(<rabbitmq-c/amqp.h>)
#include <rabbitmq-c/amqp.h>
#include <rabbitmq-c/framing.h>
#else
#include <amqp.h>
#include <amqp_framing.h>
#endif

#include <optional>
#include <string>
#include <string_view>

#include "base/types.h"
#include "cdc/interruptible_socket.h"
#include "cdc/target.h"

namespace flux::cdc {

// Of routing keys, and of the names of queues and exchanges.
inline constexpr size_t kAmqpNameBytesMax = 255;

inline amqp_bytes_t amqp_text(std::string_view text) {
  return {.len = text.size(), .bytes = const_cast<char*>(text.data())};  // the library only reads it
}
inline std::string_view amqp_view(amqp_bytes_t bytes) { return {static_cast<const char*>(bytes.bytes), bytes.len}; }

// For one thread.
class AmqpConnection {
 public:
  // `target`: amqp://USER@HOST:PORT/VHOST, or amqps:// with the parameter `ca` (a PEM file).
  explicit AmqpConnection(Target target);
  ~AmqpConnection() { close(); }
  AmqpConnection(const AmqpConnection&) = delete;
  AmqpConnection& operator=(const AmqpConnection&) = delete;

  // kInvalidArgument if a name is too long for AMQP.
  static Status check(const Target& target);

  const Target& target() const { return target_; }
  // Ends the old connection and opens a new one with a channel.
  Status connect();
  // Opens the channel again after the broker has closed it with kNotFound.
  Status reopen_channel();
  void close();
  // Makes a call that blocks return soon, with an error; later ones fail. Any thread.
  void interrupt() { socket_.interrupt(); }

  amqp_connection_state_t state() const { return state_; }
  static constexpr amqp_channel_t kChannel = 1;
  // Whether the last call to the broker has worked. kNotFound: there is no such queue or exchange. kInvalidArgument:
  // the broker has refused the call for another reason. kUnavailable: there is no connection any more.
  Status check(const amqp_rpc_reply_t& reply) const;
  Status check_last() const { return check(amqp_get_rpc_reply(state_)); }

  // Waits for the next frame with a method. nullopt: none came in time.
  Result<std::optional<amqp_method_t>> next_method(Micros wait);

 private:
  // The part of the broker's certificate that must match the host.
  enum class Match : uint8_t { kAddress, kName };
  Status open_socket(Match match);
  Status lost(std::string_view why) const;

  const Target target_;
  amqp_connection_state_t state_ = nullptr;
  InterruptibleSocket socket_;
  bool has_warned_ = false;  // about plain text
};

}  // namespace flux::cdc
