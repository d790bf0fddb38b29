// A subscription to a queue of RabbitMQ. For one thread, except interrupt().
#pragma once

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "cdc/amqp_connection.h"

namespace flux::cdc {

// After an error the broker gives all unacknowledged messages to the next subscription. A quorum queue counts that as
// a failed delivery, and by default drops a message after 20 of them.
class Subscription {
 public:
  // `source`: amqp://USER@HOST:PORT/VHOST?queue=NAME.
  explicit Subscription(Target source) : connection_(std::move(source)) {}

  // Ends the old connection, and subscribes with a new one.
  Status open();
  // Waits up to a second for messages, and returns the bodies of those that have come together.
  Result<std::vector<std::string>> take();
  // Lets the broker forget all messages that take() has returned. Until then it sends only a limited number.
  Status acknowledge();
  // Whether the broker has ended the subscription.
  bool has_ended() const { return has_ended_; }
  // Makes a call that blocks return soon, with an error. Any thread.
  void interrupt() { connection_.interrupt(); }

 private:
  AmqpConnection connection_;
  bool has_ended_ = false;
  uint64_t last_tag_ = 0;  // of the newest message; 0: all are acknowledged
};

}  // namespace flux::cdc
