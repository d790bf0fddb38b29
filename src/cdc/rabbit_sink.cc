#include "cdc/rabbit_sink.h"

#include <absl/strings/escaping.h>
#include <absl/strings/numbers.h>
#include <absl/time/time.h>
#include <fmt/core.h>

#include <array>
#include <charconv>
#include <utility>

#include "base/log.h"
#include "base/text.h"
#include "base/types.h"

namespace flux::cdc {
namespace {

// As much may be on its way to the broker.
constexpr size_t kOpenMax = 2'000;
constexpr size_t kOpenBytesMax = 8_MiB;
constexpr Micros kConfirmMax = Millis(60'000);
constexpr std::string_view kValueBytesMax = "8388608";
constexpr std::string_view kMessageBytesMax = "16777216";  // max_message_size of RabbitMQ 4
constexpr std::chrono::seconds kFindQueueEvery(4);

amqp_table_entry_t header(std::string_view name, std::string_view value) {
  return {.key = amqp_text(name), .value = {.kind = AMQP_FIELD_KIND_UTF8, .value = {.bytes = amqp_text(value)}}};
}

// KEYSPACE.OP, with as many whole characters of the keyspace as fit.
std::string routing_key_of(const Event& event) {
  const std::string_view op = std::string_view(event.op).substr(0, kAmqpNameBytesMax - 1);
  std::string_view keyspace = std::string_view(event.keyspace).substr(0, kAmqpNameBytesMax - 1 - op.size());
  while (!is_utf8(keyspace)) keyspace.remove_suffix(1);
  return fmt::format("{}.{}", keyspace, op);
}

}  // namespace

Result<std::unique_ptr<RabbitSink>> RabbitSink::make(Target target) {
  FLUX_RETURN_IF_ERROR(AmqpConnection::check(target));
  std::unique_ptr<RabbitSink> sink(new RabbitSink(std::move(target)));
  const Target& named = sink->connection_.target();
  sink->exchange_ = named.parameter("exchange", "fluxkv");
  const std::string value_max = named.parameter("value-max", std::string(kValueBytesMax));
  if (!absl::SimpleAtoi(value_max, &sink->value_max_)) {
    return Status(ErrorCode::kInvalidArgument, "value-max must be a number of bytes");
  }
  if (!absl::SimpleAtoi(named.parameter("message-max", std::string(kMessageBytesMax)), &sink->message_max_)) {
    return Status(ErrorCode::kInvalidArgument, "message-max must be a number of bytes");
  }
  sink->queue_ = named.parameter("queue", "fluxkv");
  const std::string mandatory = named.parameter("mandatory", "yes");
  if (mandatory != "yes" && mandatory != "no") {
    return Status(ErrorCode::kInvalidArgument, "mandatory must be yes or no");
  }
  sink->is_mandatory_ = mandatory == "yes";
  return sink;
}

Result<std::optional<Place>> RabbitSink::open() {
  open_.clear();
  first_ = 1;
  open_bytes_ = 0;
  saved_.reset();
  is_blocked_ = false;
  FLUX_RETURN_IF_ERROR(connection_.connect());
  FLUX_RETURN_IF_ERROR(declare());
  amqp_confirm_select(connection_.state(), AmqpConnection::kChannel);
  FLUX_RETURN_IF_ERROR(connection_.check_last());
  if (has_new_queue_) saved_ = Place();
  return saved_;
}

Status RabbitSink::declare() {
  const amqp_connection_state_t state = connection_.state();
  constexpr amqp_channel_t kChannel = AmqpConnection::kChannel;
  const auto declare_exchange = [&](amqp_boolean_t only_find) {
    amqp_exchange_declare(state, kChannel, amqp_text(exchange_), amqp_text("topic"), only_find, 1, 0, 0,
                          amqp_empty_table);
    return connection_.check_last();
  };
  Status status = declare_exchange(1);
  if (status.code() == ErrorCode::kNotFound) {
    FLUX_RETURN_IF_ERROR(connection_.reopen_channel());
    status = declare_exchange(0);
  }
  if (!status.ok() || queue_.empty()) return status;
  status = find_queue();
  if (status.code() == ErrorCode::kNotFound) {
    FLUX_RETURN_IF_ERROR(connection_.reopen_channel());
    const std::string type = connection_.target().parameter("queue-type", "quorum");
    std::array<amqp_table_entry_t, 1> arguments = {header("x-queue-type", type)};
    amqp_queue_declare(state, kChannel, amqp_text(queue_), 0, 1, 0, 0, {.num_entries = 1, .entries = arguments.data()});
    status = connection_.check_last();
    // A classic queue whose node is down is not found, and cannot be created. It still has its messages.
    has_new_queue_ = has_new_queue_ || status.code() != ErrorCode::kNotFound;
  }
  FLUX_RETURN_IF_ERROR(status);
  amqp_queue_bind(state, kChannel, amqp_text(queue_), amqp_text(exchange_), amqp_text("#"), amqp_empty_table);
  return connection_.check_last();
}

Status RabbitSink::find_queue() {
  queue_found_ = std::chrono::steady_clock::now();
  constexpr amqp_boolean_t kOnlyFind = 1;
  amqp_queue_declare(connection_.state(), AmqpConnection::kChannel, amqp_text(queue_), kOnlyFind, 0, 0, 0,
                     amqp_empty_table);
  return connection_.check_last();
}

Status RabbitSink::write(std::span<const std::string_view> lines) {
  // While another queue takes the messages, the broker does not tell that this one is gone.
  if (!queue_.empty() && std::chrono::steady_clock::now() - queue_found_ >= kFindQueueEvery) {
    FLUX_RETURN_IF_ERROR(flush());
    FLUX_RETURN_IF_ERROR(find_queue());
  }
  for (const std::string_view line : lines) {
    FLUX_RETURN_IF_ERROR(publish(line));
    // Looking at the socket for each message would cost more than the message.
    constexpr uint64_t kLookEvery = 64;
    if ((first_ + open_.size()) % kLookEvery == 0) FLUX_RETURN_IF_ERROR(take_answers(Micros(0)));
    while (open_.size() >= kOpenMax || open_bytes_ >= kOpenBytesMax) FLUX_RETURN_IF_ERROR(take_answers(kConfirmMax));
  }
  return {};
}

std::optional<std::string> RabbitSink::shortened(std::string_view line, const Event& event) const {
  if (event.value && event.value->size() > value_max_) return without_values(line);
  if (line.size() <= message_max_) return std::nullopt;
  std::string shorter = without_old_value(line);
  return shorter.size() <= message_max_ ? std::move(shorter) : without_values(line);
}

void RabbitSink::learn_message_max(const Status& refusal) {
  // "message size 2000000 is larger than configured max size 1048576"
  constexpr std::string_view kBefore = "max size ";
  const std::string text = refusal.message();
  const size_t at = text.rfind(kBefore);
  size_t limit = 0;
  if (at != std::string::npos) std::from_chars(text.data() + at + kBefore.size(), text.data() + text.size(), limit);
  if (limit > 0) message_max_ = std::min(message_max_, limit);
}

Status RabbitSink::publish(std::string_view line) {
  FLUX_TRY(const Event event, parse_event(line));
  const std::optional<std::string> shorter = shortened(line, event);
  if (shorter) line = *shorter;
  if (line.size() > message_max_) {
    return {ErrorCode::kTooLarge, fmt::format("{}: a message has {} bytes without its values, but the limit is {}",
                                              connection_.target().shown(), line.size(), message_max_)};
  }
  const std::string version = fmt::format("{}", event.version.value());
  const std::string hash = absl::BytesToHexString({event.key_hash.data(), event.key_hash.size()});
  std::array<amqp_table_entry_t, 4> headers = {header("op", event.op), header("keyspace", event.keyspace),
                                               header("version", version), header("hash", hash)};
  amqp_basic_properties_t properties{};
  properties._flags = AMQP_BASIC_CONTENT_TYPE_FLAG | AMQP_BASIC_DELIVERY_MODE_FLAG | AMQP_BASIC_HEADERS_FLAG;
  properties.content_type = amqp_text("application/json");
  constexpr uint8_t kPersistent = 2;
  properties.delivery_mode = kPersistent;
  properties.headers = {.num_entries = headers.size(), .entries = headers.data()};
  if (!event.id.empty()) {
    properties._flags |= AMQP_BASIC_MESSAGE_ID_FLAG;
    properties.message_id = amqp_text(event.id);
  }
  absl::Time time;
  if (absl::ParseTime(absl::RFC3339_full, event.time, &time, nullptr)) {
    properties._flags |= AMQP_BASIC_TIMESTAMP_FLAG;
    properties.timestamp = static_cast<uint64_t>(absl::ToUnixSeconds(time));
  }
  const std::string routing_key = routing_key_of(event);
  // Not every queue wants the marks.
  const bool is_mandatory = is_mandatory_ && !event.key_hash.empty();
  const int code = amqp_basic_publish(connection_.state(), AmqpConnection::kChannel, amqp_text(exchange_),
                                      amqp_text(routing_key), is_mandatory ? 1 : 0, 0, &properties, amqp_text(line));
  if (code != AMQP_STATUS_OK) {
    // The broker may have said why.
    FLUX_RETURN_IF_ERROR(take_answers(Micros(0)));
    return {ErrorCode::kUnavailable, fmt::format("{}: {}", connection_.target().shown(), amqp_error_string2(code))};
  }
  open_.push_back({.bytes = line.size()});
  open_bytes_ += line.size();
  if (!event.place.empty()) open_.back().place = event.place;
  return {};
}

Status RabbitSink::take_answers(Micros wait) {
  bool has_some = false;
  while (true) {
    const Result<std::optional<amqp_method_t>> next = connection_.next_method(has_some ? Micros(0) : wait);
    if (!next.ok()) {
      learn_message_max(next.status());
      return next.status();
    }
    const std::optional<amqp_method_t>& method = *next;
    if (!method) break;
    has_some = true;
    if (method->id == AMQP_BASIC_ACK_METHOD) {
      const auto* const ack = static_cast<const amqp_basic_ack_t*>(method->decoded);
      confirm(ack->delivery_tag, ack->multiple != 0);
    } else if (method->id == AMQP_CONNECTION_BLOCKED_METHOD) {
      is_blocked_ = true;
      log::warn("{}: the broker takes no messages ({}) -> the changes wait in the journal",
                connection_.target().shown(),
                amqp_view(static_cast<const amqp_connection_blocked_t*>(method->decoded)->reason));
    } else if (method->id == AMQP_CONNECTION_UNBLOCKED_METHOD) {
      is_blocked_ = false;
    } else if (method->id == AMQP_BASIC_NACK_METHOD) {
      return {ErrorCode::kUnavailable, fmt::format("{}: the broker could not store a message; a queue may be full",
                                                   connection_.target().shown())};
    } else if (method->id == AMQP_BASIC_RETURN_METHOD) {
      const auto* const returned = static_cast<const amqp_basic_return_t*>(method->decoded);
      return {ErrorCode::kInvalidArgument,
              fmt::format("{}: no queue takes messages with the routing key '{}' from the exchange '{}'; bind one, or "
                          "end the address with mandatory=no",
                          connection_.target().shown(), amqp_view(returned->routing_key), exchange_)};
    }
  }
  // A new connection would be blocked, too, and would send the same messages again.
  if (has_some || wait == Micros(0) || is_blocked_) return {};
  return {ErrorCode::kUnavailable, fmt::format("{}: the broker does not confirm", connection_.target().shown())};
}

void RabbitSink::confirm(uint64_t through, bool is_multiple) {
  if (through < first_ || through >= first_ + open_.size()) return;
  const size_t last = through - first_;
  for (size_t i = is_multiple ? 0 : last; i <= last; ++i) open_[i].is_confirmed = true;
  while (!open_.empty() && open_.front().is_confirmed) {
    if (open_.front().place) {
      saved_ = std::move(open_.front().place);
      has_new_queue_ = false;
    }
    open_bytes_ -= open_.front().bytes;
    open_.pop_front();
    ++first_;
  }
}

Status RabbitSink::flush() {
  while (!open_.empty()) FLUX_RETURN_IF_ERROR(take_answers(kConfirmMax));
  return {};
}

}  // namespace flux::cdc
