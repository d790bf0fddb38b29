#include "server/resp/pipeline/client_room.h"

namespace flux::server::resp {
namespace {

// A DEL of tens of thousands of keys must pass also on a node that is above its ceiling.
constexpr size_t kNeverRefusedBytes = 1_MiB;
// The log and a snapshot take this memory while a request enters the log in pieces.
constexpr uint64_t kPiecesBytes = 32_MiB;
constexpr Micros kRetryPauseMin = Millis(5);
constexpr Micros kRetryPauseMax = Millis(40);
constexpr Micros kReplyWaitMax = Millis(30'000);
constexpr Micros kReaderStalls = Millis(10'000);
constexpr Micros kReadersLookPause = Millis(1'000);

}  // namespace

Result<bool> ClientRoom::claim(const Size& size) {
  const std::shared_ptr<MemoryRoom>& room = context_.controls.process.room;
  if (room == nullptr || room->ceiling() == UINT64_MAX) return true;
  const MonoTime now = context_.loop.now();
  if (claim_ == nullptr) claim_ = std::make_unique<MemoryRoom::Claim>(room), claimed_at_ = now;
  uint64_t needed = api::memory_for_request(size.bytes, size.arguments);
  // A request above this size enters the log in pieces, so it has fewer copies.
  if (size.bytes > api::kRequestBytesMax)
    needed = api::kCopiesOfValue * size.bytes + kPiecesBytes + api::memory_for_request(0, size.arguments);
  if (size.bytes <= kNeverRefusedBytes) needed = std::min(needed, MemoryRoom::kSlackBytes);
  // The spare capacity of a buffer is measured, rounded up by up to a quarter, but takes no memory of the system.
  const uint64_t spent = std::clamp(size.buffer_bytes, size.bytes, 2 * size.bytes) / 4 * 5;
  const MemoryRoom::Claim::Answer answer =
      size.buffer_bytes != 0 ? claim_->ask_for_rest(needed - spent, spent, now)
                             : claim_->ask(needed, api::memory_for_request(size.expected_bytes, size.arguments), now);
  if (answer != MemoryRoom::Claim::Answer::kRefused) return answer == MemoryRoom::Claim::Answer::kGranted;
  claim_.reset();
  return MemoryRoom::refusal(needed);
}

bool ClientRoom::reply_must_wait(size_t bytes, size_t own_bytes) {
  MemoryRoom* const room = context_.controls.process.room.get();
  const ByteBudget* const budget = context_.waiting_bytes;
  const MonoTime now = context_.loop.now();
  const bool others_wait = budget != nullptr && budget->used() > own_bytes;
  const uint64_t own_claim = claim_ != nullptr ? claim_->granted() : 0;
  const bool others_hold = room != nullptr && (room->granted() > own_claim || others_wait);
  if (!others_hold || room->take(bytes)) return reply_waits_since_.reset(), false;
  const bool is_new_wait = !reply_waits_since_ || now - looked_at_readers_ > kReaderStalls;
  if (is_new_wait) reply_waits_since_ = now;
  if (now - looked_at_readers_ >= kReadersLookPause) {
    looked_at_readers_ = now;
    room->note_time(now);  // a gateway has no tick that ends lapsed claims
    context_.door.close_stalled_readers(context_.loop);
  }
  return now - *reply_waits_since_ < kReplyWaitMax;
}

bool ClientRoom::has_stalled(size_t unread_bytes) {
  if (std::exchange(seen_unread_bytes_, unread_bytes) != unread_bytes) seen_since_ = context_.loop.now();
  return unread_bytes > ByteShare::kSmallBytes && context_.loop.now() - seen_since_ >= kReaderStalls;
}

void ClientRoom::retry_later(env::Task task) {
  const uint64_t number = next_timer_++;
  const Micros waited = claim_ != nullptr ? context_.loop.now() - claimed_at_ : Micros(0);
  const Micros pause = std::clamp(waited / 8, kRetryPauseMin, kRetryPauseMax);
  timers_[number] = context_.loop.call_after(pause, [this, number, task = std::move(task)]() mutable {
    timers_.erase(number);
    task();
  });
}

void ClientRoom::detach() {
  claim_.reset();
  writes_.detach();
  for (const auto& [number, timer] : std::exchange(timers_, {})) context_.loop.cancel(timer);
}

}  // namespace flux::server::resp
