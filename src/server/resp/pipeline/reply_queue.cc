#include "server/resp/pipeline/reply_queue.h"

namespace flux::server::resp {

void ReplyQueue::finish(uint64_t number) {
  ReplySlot& slot = at(number);
  slot.done = true;
  context_.stats.usage.answered(slot.command, context_.loop.now() - slot.began);
  queued_bytes_ += slot.bytes.size();
  while (!slots_.empty() && slots_.front().done) {
    queued_bytes_ -= slots_.front().bytes.size();
    if (!closed_ && !slots_.front().bytes.empty()) stream_->outbox().append(slots_.front().bytes);
    if (!pushes_.empty() && pushes_.begin()->first == first_) {
      const std::string pushed = std::move(pushes_.extract(pushes_.begin()).mapped());
      queued_bytes_ -= pushed.size();
      if (!closed_) stream_->outbox().append(pushed);
    }
    slots_.pop_front();
    ++first_;
  }
}

void ReplyQueue::push(uint64_t after, int protocol, absl::FunctionRef<void(Reply&)> write_push) {
  const bool waits = after >= first_;
  std::string& out = waits ? pushes_[after] : stream_->outbox();
  const size_t before = out.size();
  Reply reply(out, protocol);
  write_push(reply);
  if (waits) queued_bytes_ += out.size() - before;
  context_.stats.usage.sent(out.size() - before);
}

void ReplyQueue::count_error(const ReplySlot& slot, std::string_view error) {
  ++context_.stats.errors;
  context_.controls.errors.add(error);
  context_.stats.usage.failed(slot.command);
}

void ReplyQueue::report(const ReplySlot& slot, ErrorCode outcome, const api::Stages& stages) const {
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
