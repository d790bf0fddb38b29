#include "cdc/subscription.h"

#include <fmt/core.h>

#include "base/log.h"

namespace flux::cdc {
namespace {

constexpr uint16_t kMessagesMax = 1'000;  // that the broker sends before they are acknowledged
constexpr size_t kMessagesBytesMax = 8'000'000;

}  // namespace

Status Subscription::open() {
  FLUX_RETURN_IF_ERROR(connection_.connect());
  const amqp_connection_state_t state = connection_.state();
  amqp_basic_qos(state, AmqpConnection::kChannel, 0, kMessagesMax, 0);
  FLUX_RETURN_IF_ERROR(connection_.check_last());
  const std::string queue = connection_.target().parameter("queue", "fluxkv");
  amqp_basic_consume(state, AmqpConnection::kChannel, amqp_text(queue), amqp_empty_bytes, 0, 0, 0, amqp_empty_table);
  FLUX_RETURN_IF_ERROR(connection_.check_last());
  has_ended_ = false;
  last_tag_ = 0;
  log::info("{}: reading the queue '{}'", connection_.target().shown(), queue);
  return {};
}

Result<std::vector<std::string>> Subscription::take() {
  std::vector<std::string> bodies;
  size_t bytes = 0;
  while (!has_ended() && bodies.size() < kMessagesMax && bytes < kMessagesBytesMax) {
    FLUX_TRY(const std::optional<amqp_method_t> method, connection_.next_method(Millis(bodies.empty() ? 1'000 : 0)));
    if (!method) break;
    if (method->id == AMQP_BASIC_CANCEL_METHOD) {
      log::warn("{}: the broker has ended the subscription; the queue was deleted or has moved -> subscribing again",
                connection_.target().shown());
      has_ended_ = true;
    }
    if (method->id != AMQP_BASIC_DELIVER_METHOD) continue;
    last_tag_ = static_cast<const amqp_basic_deliver_t*>(method->decoded)->delivery_tag;
    amqp_message_t message;
    FLUX_RETURN_IF_ERROR(
        connection_.check(amqp_read_message(connection_.state(), AmqpConnection::kChannel, &message, 0)));
    bytes += bodies.emplace_back(amqp_view(message.body)).size();
    amqp_destroy_message(&message);
  }
  return bodies;
}

Status Subscription::acknowledge() {
  if (last_tag_ == 0) return {};
  constexpr amqp_boolean_t kAllBefore = 1;
  const int code =
      amqp_basic_ack(connection_.state(), AmqpConnection::kChannel, std::exchange(last_tag_, 0), kAllBefore);
  if (code == AMQP_STATUS_OK) return {};
  return {ErrorCode::kUnavailable, fmt::format("{}: {}", connection_.target().shown(), amqp_error_string2(code))};
}

}  // namespace flux::cdc
