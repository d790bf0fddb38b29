#include "server/resp/pipeline/client_room.h"

#include "api/limits.h"

namespace flux::server::resp {
namespace {

constexpr Micros kRetryPause = Millis(5);
constexpr Micros kReplyWaitMax = Millis(30'000);
constexpr Micros kReaderStalls = Millis(10'000);
constexpr Micros kReadersLookPause = Millis(1'000);

// A request that the log takes whole has a copy in the entry, the log's buffers and each link. A larger one enters the
// log in pieces, and exists as the request, its effects, and what they store.
uint64_t memory_for(uint64_t bytes, uint64_t arguments) {
  constexpr uint64_t kCopiesInLog = 7, kCopiesInPieces = 3, kArgumentBytes = 300;
  return std::max(kCopiesInLog * std::min<uint64_t>(bytes, api::kRequestBytesMax), kCopiesInPieces * bytes) +
         kArgumentBytes * arguments;
}

}  // namespace

Result<bool> ClientRoom::claim(const Size& size) {
  const std::shared_ptr<MemoryRoom>& room = context_.controls.process.room;
  if (room == nullptr || room->ceiling() == UINT64_MAX) return true;
  if (claim_ == nullptr) claim_ = std::make_unique<MemoryRoom::Claim>(room);
  const uint64_t needed = memory_for(size.bytes, size.arguments);
  const MemoryRoom::Claim::Answer answer =
      claim_->ask(needed, memory_for(size.expected_bytes, size.arguments), context_.loop.now());
  if (answer != MemoryRoom::Claim::Answer::kRefused) return answer == MemoryRoom::Claim::Answer::kGranted;
  claim_.reset();
  return MemoryRoom::refusal(needed);
}

bool ClientRoom::reply_must_wait(size_t bytes, size_t own_bytes) {
  MemoryRoom* const room = context_.controls.process.room.get();
  const ByteBudget* const budget = context_.waiting_bytes;
  const MonoTime now = context_.loop.now();
  const bool others_wait = budget != nullptr && budget->used() > own_bytes;
  const bool others_hold = room != nullptr && (room->granted() > 0 || others_wait);
  if (!others_hold || room->take(bytes)) return reply_waits_since_.reset(), false;
  if (!reply_waits_since_) reply_waits_since_ = now;
  if (now - looked_at_readers_ >= kReadersLookPause) {
    looked_at_readers_ = now;
    context_.door.close_stalled_readers(context_.loop);
  }
  return now - *reply_waits_since_ < kReplyWaitMax;
}

bool ClientRoom::has_stalled(size_t unread_bytes) {
  if (std::exchange(seen_unread_bytes_, unread_bytes) != unread_bytes) seen_since_ = context_.loop.now();
  return is_large(unread_bytes) && context_.loop.now() - seen_since_ >= kReaderStalls;
}

void ClientRoom::retry_later(env::Task task) {
  const uint64_t number = next_timer_++;
  timers_[number] = context_.loop.call_after(kRetryPause, [this, number, task = std::move(task)]() mutable {
    timers_.erase(number);
    task();
  });
}

void ClientRoom::detach() {
  claim_.reset();
  for (const auto& [number, timer] : std::exchange(timers_, {})) context_.loop.cancel(timer);
}

}  // namespace flux::server::resp
