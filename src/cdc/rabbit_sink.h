// Publishes a stream to RabbitMQ: each line is a message to a topic exchange, with the routing key KEYSPACE.OP.
//
// The broker confirms what it has stored. After an error everything behind the last confirmed mark is sent again, so a
// message may come twice, with the same message_id. If the sink has to create its queue, it reports that it has
// nothing, because a queue that was deleted takes its messages with it.
#pragma once

#include <chrono>
#include <deque>
#include <memory>
#include <string>

#include "cdc/amqp_connection.h"
#include "cdc/sink.h"

namespace flux::cdc {

class RabbitSink final : public Sink {
 public:
  // Parameters of `target`: exchange, queue (declared and bound to everything; empty: none), queue-type, value-max and
  // message-max (bytes), mandatory (yes, no).
  static Result<std::unique_ptr<RabbitSink>> make(Target target);

  Result<std::optional<Place>> open() override;
  Status write(std::span<const std::string_view> lines) override;
  std::optional<Place> saved() const override { return saved_; }
  Status flush() override;
  void interrupt() override { connection_.interrupt(); }

 private:
  explicit RabbitSink(Target target) : connection_(std::move(target)) {}
  // Creates the exchange and the queue if they are missing. Those that exist keep their type and their arguments.
  Status declare();
  // kNotFound if the queue does not exist.
  Status find_queue();
  // Returns the line without the values that do not fit a message; nullopt: all fit.
  std::optional<std::string> shortened(std::string_view line, const Event& event) const;
  // If the broker has refused a message for its size, lowers message_max_ to the limit that the broker names.
  void learn_message_max(const Status& refusal);
  Status publish(std::string_view line);
  // Takes what the broker has confirmed. Waits for something, or only looks.
  Status take_answers(Micros wait);
  void confirm(uint64_t through, bool is_multiple);

  struct Message {
    size_t bytes = 0;
    bool is_confirmed = false;
    std::optional<Place> place = {};  // the message is this mark
  };

  AmqpConnection connection_;
  std::string exchange_;
  std::string queue_;  // empty: none
  size_t value_max_ = 0;
  size_t message_max_ = 0;
  bool is_mandatory_ = true;
  std::deque<Message> open_;  // the messages that are not confirmed, and those behind them
  uint64_t first_ = 1;        // the number of open_.front()
  size_t open_bytes_ = 0;
  std::optional<Place> saved_;
  bool has_new_queue_ = false;  // no mark was confirmed since the queue was created
  bool is_blocked_ = false;     // the broker has said that it takes no messages for now
  std::chrono::steady_clock::time_point queue_found_;
};

}  // namespace flux::cdc
