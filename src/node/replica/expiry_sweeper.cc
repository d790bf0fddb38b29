#include "node/replica/expiry_sweeper.h"

#include <algorithm>
#include <utility>

namespace flux::node {
namespace {

// Keys that one sweep expires. If more are due, the next sweep follows at once.
constexpr size_t kExpiriesPerSweep = 1000;
// Pause after a sweep that was refused.
constexpr Micros kSweepRetry = Millis(100);
// The timer is not set further ahead than this, because wall clocks jump.
constexpr uint64_t kTimerMaxMillis = 3'600'000;

}  // namespace

std::vector<api::Command> expire_commands(const std::vector<kv::Overdue>& overdue) {
  std::vector<api::Command> commands;
  commands.reserve(overdue.size());
  for (const kv::Overdue& key : overdue) {
    commands.push_back(api::ExpireDue{.encoded_key = key.encoded_key, .deadline = key.deadline});
  }
  return commands;
}

uint64_t count_expired(const api::WriteReply& reply) {
  return static_cast<uint64_t>(std::ranges::count(reply.results, true, &api::CommandResult::applied));
}

ExpirySweeper::ExpirySweeper(env::Loop& loop, std::function<WallMillis()> wall_now, kv::StateMachine& state_machine,
                             std::function<void()> wake, Expire expire)
    : loop_(loop),
      wall_now_(std::move(wall_now)),
      state_machine_(state_machine),
      wake_(std::move(wake)),
      expire_(std::move(expire)) {}

ExpirySweeper::~ExpirySweeper() { loop_.cancel(timer_); }

void ExpirySweeper::stop() {
  loop_.cancel(timer_);
  timer_at_ = WallMillis(UINT64_MAX);
  proposed_ = false;
}

Status ExpirySweeper::sweep() {
  while (true) {
    const WallMillis next = state_machine_.next_deadline();
    if (proposed_ || state_machine_.has_unwritten() || next == WallMillis(UINT64_MAX)) return {};
    const WallMillis now = wall_now_();
    if (next > now) {
      wait_for(next, now);
      return {};
    }
    FLUX_TRY(const std::vector<kv::Overdue> due, state_machine_.due(now, kExpiriesPerSweep));
    if (due.empty()) continue;  // the deadline belonged to a key that has changed since
    proposed_ = true;
    expire_(due, [this](bool committed) {
      if (committed) {
        proposed_ = false;
        return wake_();
      }
      loop_.cancel(timer_);
      timer_at_ = WallMillis(UINT64_MAX);
      timer_ = loop_.call_after(kSweepRetry, [this] {
        proposed_ = false;
        wake_();
      });
    });
    return {};
  }
}

void ExpirySweeper::wait_for(WallMillis deadline, WallMillis now) {
  if (deadline >= timer_at_) return;
  loop_.cancel(timer_);
  timer_at_ = deadline;
  timer_ = loop_.call_after(Millis(std::min<uint64_t>(deadline.value() - now.value(), kTimerMaxMillis)), [this] {
    timer_at_ = WallMillis(UINT64_MAX);
    wake_();
  });
}

}  // namespace flux::node
