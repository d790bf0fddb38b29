#include "server/resp/pipeline/reply_queue.h"

#include <fmt/core.h>

namespace flux::server::resp {

// The groups of a pipeline answer in different turns, and a system call for each costs more than its commands.
void ReplyQueue::flush() {
  constexpr Micros kDelayMax = Millis(2);
  constexpr size_t kDelayedBytesMax = 16_KiB;
  if (slots_.empty() || !slots_.front().follows_in_run || is_writing_in_pieces_ ||
      stream_->unsent_bytes() > kDelayedBytesMax) {
    if (flush_timer_ != env::TimerId()) context_.loop.cancel(std::exchange(flush_timer_, {}));
    return stream_->wrote();
  }
  if (flush_timer_ == env::TimerId())
    flush_timer_ = context_.loop.call_after(kDelayMax, [this] { flush_timer_ = {}, stream_->wrote(); });
}

bool ReplyQueue::refill_stream() {
  if (shared_.empty()) return true;
  shared_.take_piece(stream_->outbox());
  room_.note_progress();
  closes_after_shared_&& shared_.empty() ? stream_->close_after_flush() : stream_->wrote();
  return shared_.empty();
}

void ReplyQueue::detach() {
  shared_ = {};
  turns_.clear();
  room_.detach();
  if (flush_timer_ != env::TimerId()) context_.loop.cancel(std::exchange(flush_timer_, {}));
}

void ReplyQueue::finish(uint64_t number) {
  ReplySlot& slot = at(number);
  slot.done = true;
  slot.claim.reset();
  if (!audits_.empty()) [[unlikely]] {
    if (const auto line = audits_.extract(number); line && !closed_) line.mapped().end({});
  }
  context_.stats.usage.answered(slot.command, context_.loop.now() - slot.began);
  queued_bytes_ += slot.bytes.size();
  if (!is_writing_in_pieces_) write_done();
}

void ReplyQueue::write_in_pieces(uint64_t number, const api::ReadReply& answer) {
  ReplySlot& slot = at(number);
  slot.bytes.clear();
  if (closed_ || slot.is_muted) return;
  slot.is_in_pieces = true;
  auto held = context_.large_values.hold(answer, context_.waiting_bytes);
  api::ReadReply kept = answer;
  api::Item item;
  if (held != nullptr) {
    item = answer.items.front();
    item.value = held->item.value;
    kept.items = {&item, 1};
    kept.shared = held->memory;
    held_bytes_ += item.value.size();
  }
  auto reply = std::make_unique<PiecewiseReply>(slot.protocol, kept, slot.read_format, slot.extra);
  queued_bytes_ += reply->bytes();
  in_pieces_.emplace(number, InPieces{std::move(held), std::move(reply)});
}

bool ReplyQueue::write_piece() {
  PiecewiseReply& reply = *in_pieces_.at(first_).reply;
  is_writing_in_pieces_ = false;
  room_.note_progress();
  if (!closed_) {
    std::string& out = output();
    const size_t before = out.size();
    is_writing_in_pieces_ = !reply.append_piece(out);
    context_.stats.usage.sent(out.size() - before);
  }
  if (is_writing_in_pieces_) return false;
  queued_bytes_ -= reply.bytes();
  if (in_pieces_.at(first_).held != nullptr) held_bytes_ -= reply.bytes();
  in_pieces_.erase(first_);
  return true;
}

void ReplyQueue::write_done() {
  while (!slots_.empty() && slots_.front().done) {
    if (slots_.front().is_in_pieces && !write_piece()) [[unlikely]]
      return;
    queued_bytes_ -= slots_.front().bytes.size();
    if (!closed_ && !slots_.front().bytes.empty()) output().append(slots_.front().bytes);
    if (!pushes_.empty() && pushes_.begin()->first == first_) {
      const std::string pushed = std::move(pushes_.extract(pushes_.begin()).mapped());
      queued_bytes_ -= pushed.size();
      if (!closed_) output().append(pushed);
    }
    slots_.pop_front();
    ++first_;
  }
}

bool ReplyQueue::push(uint64_t after, int protocol, absl::FunctionRef<void(Reply&)> write_push,
                      std::shared_ptr<const SharedPayload> last) {
  if (is_writing_in_pieces_) after = std::max(after, first_);
  const bool waits = after >= first_;
  std::string& out = waits ? pushes_[after] : output();
  const size_t before = out.size();
  Reply reply(out, protocol);
  write_push(reply);
  if (last != nullptr) waits ? reply.bulk(last->bytes) : reply.encoded(fmt::format("${}\r\n", last->bytes.size()));
  if (waits) queued_bytes_ += out.size() - before;
  context_.stats.usage.sent(out.size() - before);
  if (last == nullptr || waits) return last == nullptr;
  context_.stats.usage.sent(last->bytes.size() + 2);
  const bool is_first = shared_.empty();
  shared_.add(std::move(last));
  shared_.end() = "\r\n";
  if (is_first) shared_.take_piece(stream_->outbox());
  return true;
}

void ReplyQueue::audit_unsent(uint64_t number, absl::FunctionRef<void(Reply&)> write_reply) {
  const auto line = audits_.extract(number);
  if (!line) return;
  std::string bytes;
  Reply reply(bytes, at(number).protocol);
  write_reply(reply);
  line.mapped().end_with_reply(bytes);
}

void ReplyQueue::count_error(uint64_t number, std::string_view reply) {
  if (const auto line = audits_.extract(number)) line.mapped().end_with_reply(reply);
  ++context_.stats.errors;
  context_.controls.errors.add(reply.substr(1));
  context_.stats.usage.failed(at(number).command);
}

void ReplyQueue::report(const ReplySlot& slot, ErrorCode outcome, api::Stages stages) const {
  stages.wait = longer(stages.wait, slot.held);
  context_.requests->finished({.door = "resp",
                               .command = slot.command->top().name,
                               .key = slot.key.view(),
                               .client = client_.address,
                               .outcome = outcome,
                               .began = slot.began,
                               .ended = context_.loop.precise_now(),
                               .at = context_.loop.wall_now(),
                               .stages = stages});
}

}  // namespace flux::server::resp
