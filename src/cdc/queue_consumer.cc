#include "cdc/queue_consumer.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "cdc/event.h"

namespace flux::cdc {
namespace {

constexpr uint16_t kMessagesMax = 1'000;  // that the broker sends before they are acknowledged
constexpr size_t kMessagesBytesMax = 8'000'000;
constexpr std::chrono::seconds kPauseAfterError(1);

}  // namespace

Result<std::unique_ptr<QueueConsumer>> QueueConsumer::make(env::Fs& fs, const std::string& source,
                                                           const std::vector<std::string>& sinks,
                                                           const std::string& stream, const std::string& dir) {
  if (!source.starts_with("amqp://") && !source.starts_with("amqps://")) {
    return Status(
        ErrorCode::kInvalidArgument,
        "--from: give a queue, such as amqp://guest@localhost/?queue=fluxkv, or a file, such as file:changes.json");
  }
  Result<Target> target = parse_target(fs, source, {"ca", "queue"});
  if (!target.ok()) return std::move(target).status().with("--from");
  std::unique_ptr<QueueConsumer> consumer(new QueueConsumer(fs, std::move(target).value(), dir));
  for (const std::string& sink : sinks) {
    // A stream of the cluster may have the same name, and its own place in the sink.
    FLUX_TRY(std::unique_ptr<Sink> made, make_sink(fs, {.target = sink, .stream = stream + "/queue", .epoch = {}}));
    consumer->sinks_.push_back(std::move(made));
  }
  return consumer;
}

void QueueConsumer::stop() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  changed_.notify_all();
  connection_.interrupt();
  for (const std::unique_ptr<Sink>& sink : sinks_) sink->interrupt();
}

bool QueueConsumer::is_stopping() {
  const std::lock_guard lock(mutex_);
  return stopping_;
}

Status QueueConsumer::run() {
  std::string problem;
  while (true) {
    const Status status = deliver();
    if (status.ok() || is_stopping()) return {};
    if (std::exchange(problem, status.message()) != status.message()) {
      log::error("{} -> the messages stay in the queue", status.message());
    }
    std::unique_lock lock(mutex_);
    if (changed_.wait_for(lock, kPauseAfterError, [this] { return stopping_; })) return {};
  }
}

Status QueueConsumer::deliver() {
  for (const std::unique_ptr<Sink>& sink : sinks_) FLUX_RETURN_IF_ERROR(sink->open().status());
  FLUX_RETURN_IF_ERROR(connection_.connect());
  const amqp_connection_state_t state = connection_.state();
  amqp_basic_qos(state, AmqpConnection::kChannel, 0, kMessagesMax, 0);
  FLUX_RETURN_IF_ERROR(connection_.check_last());
  const std::string queue = connection_.target().parameter("queue", "fluxkv");
  amqp_basic_consume(state, AmqpConnection::kChannel, amqp_text(queue), amqp_empty_bytes, 0, 0, 0, amqp_empty_table);
  FLUX_RETURN_IF_ERROR(connection_.check_last());
  log::info("{}: reading the queue '{}'", connection_.target().shown(), queue);
  while (!is_stopping()) {
    FLUX_TRY(const std::vector<std::string> lines, take());
    if (lines.empty()) continue;
    FLUX_RETURN_IF_ERROR(write(lines));
    constexpr amqp_boolean_t kAllBefore = 1;
    if (amqp_basic_ack(state, AmqpConnection::kChannel, last_tag_, kAllBefore) != AMQP_STATUS_OK) {
      return {ErrorCode::kUnavailable, fmt::format("{}: the connection is lost", connection_.target().shown())};
    }
  }
  return {};
}

Result<std::vector<std::string>> QueueConsumer::take() {
  std::vector<std::string> lines;
  size_t bytes = 0;
  while (lines.size() < kMessagesMax && bytes < kMessagesBytesMax) {
    amqp_envelope_t envelope;
    amqp_maybe_release_buffers(connection_.state());
    // After the first message, only those that are there already.
    timeval wait{.tv_sec = lines.empty() ? 1 : 0, .tv_usec = 0};
    const amqp_rpc_reply_t reply = amqp_consume_message(connection_.state(), &envelope, &wait, 0);
    if (reply.reply_type == AMQP_RESPONSE_LIBRARY_EXCEPTION && reply.library_error == AMQP_STATUS_TIMEOUT) break;
    FLUX_RETURN_IF_ERROR(connection_.check(reply));
    lines.emplace_back(amqp_view(envelope.message.body));
    last_tag_ = envelope.delivery_tag;
    bytes += lines.back().size();
    amqp_destroy_envelope(&envelope);
  }
  return lines;
}

Status QueueConsumer::write(const std::vector<std::string>& lines) {
  std::vector<std::string_view> wanted;
  for (const std::string& line : lines) {
    // The queue knows where to go on. And with several readers nothing is complete up to a mark.
    if (place_in(line)) continue;
    const Result<Event> event = parse_event(line);
    if (!event.ok()) {
      FLUX_RETURN_IF_ERROR(leftovers_.keep(line, event.status()));
      continue;
    }
    wanted.emplace_back(line);
  }
  // A file forgets what is behind its last mark, but these messages will not come again.
  const std::string mark = mark_line("resolved", "", "", "");
  wanted.emplace_back(mark);
  for (const std::unique_ptr<Sink>& sink : sinks_) {
    FLUX_RETURN_IF_ERROR(leftovers_.write(*sink, wanted));
    FLUX_RETURN_IF_ERROR(sink->flush());
  }
  return {};
}

}  // namespace flux::cdc
