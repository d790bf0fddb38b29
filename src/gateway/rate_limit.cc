#include "gateway/rate_limit.h"

#include <algorithm>
#include <utility>

#include "api/system_keys.h"
#include "base/log.h"

namespace flux::gateway {

server::Quota TokenBucket::take(MonoTime now) {
  if (rate_.per_second == 0) return {};
  const auto micros = [](int64_t nanos) { return std::chrono::ceil<Micros>(std::chrono::nanoseconds(nanos)); };
  const int64_t now_ns = std::chrono::nanoseconds(now.since_start()).count();
  const int64_t token_ns = 1'000'000'000 / static_cast<int64_t>(rate_.per_second);
  const int64_t window_ns = token_ns * static_cast<int64_t>(rate_.burst);
  int64_t full_at = full_at_ns_.load(std::memory_order_relaxed);
  while (true) {
    const int64_t next = std::max(full_at, now_ns) + token_ns;
    const int64_t left_ns = now_ns + window_ns - next;
    if (left_ns < 0) {
      return {.is_granted = false, .burst = rate_.burst, .window = micros(window_ns), .wait = micros(-left_ns)};
    }
    if (!full_at_ns_.compare_exchange_weak(full_at, next, std::memory_order_relaxed)) continue;
    return {.burst = rate_.burst,
            .remaining = static_cast<uint64_t>(left_ns / token_ns),
            .window = micros(window_ns),
            .wait = micros(token_ns - left_ns % token_ns)};
  }
}

std::shared_ptr<TokenBucket> UserBuckets::of(const std::string& user) {
  const std::lock_guard lock(mutex_);
  std::erase_if(buckets_, [](const auto& each) { return each.second.expired(); });
  std::shared_ptr<TokenBucket> bucket = buckets_[user].lock();
  if (bucket == nullptr) buckets_[user] = bucket = std::make_shared<TokenBucket>(rate_);
  return bucket;
}

bool SharedRate::take(WallMillis now, api::KvService& kv) {
  const std::lock_guard lock(mutex_);
  // Another loop may have read the clock a moment later. Only a larger step back means that the clock was set.
  if (const uint64_t second = now.value() / 1'000; second > second_ || second + 1 < second_) {
    second_ = second;
    state_ = State::kOpen;
  }
  if (state_ == State::kFailed) return true;
  if (state_ == State::kUsedUp && tokens_ <= 0) return false;
  tokens_ = std::max(tokens_ - 1, -per_second_);
  const int64_t portion = std::max<int64_t>(per_second_ / 10, 1);
  if (state_ == State::kOpen && tokens_ <= portion / 2 && !std::exchange(is_reserving_, true)) {
    reserve(second_, portion - std::min<int64_t>(tokens_, 0), kv);
  }
  return true;
}

void SharedRate::reserve(uint64_t second, int64_t count, api::KvService& kv) {
  const std::string key = fmt::format("{}{}", api::kRateKeyPrefix, second);
  const api::Command commands[] = {
      api::Increment{.key = key, .delta = count},
      api::SetExpiry{.key = key, .expiry = {.kind = api::Expiry::Kind::kIn, .millis = api::kRateKeyLifeMs}}};
  kv.write({.commands = commands}, [this, second, count](const api::WriteReply& reply) {
    const std::lock_guard lock(mutex_);
    is_reserving_ = false;
    if (!reply.status.ok() || reply.results[0].code != ErrorCode::kOk) {
      if (!std::exchange(has_warned_, true)) {
        log::warn("cannot count requests in the keys fluxkv:rate:* ({}) -> this gateway limits only its own",
                  reply.status.ok() ? "the value is not a number" : reply.status.message());
      }
      state_ = State::kFailed;
      tokens_ = 0;
      return;
    }
    has_warned_ = false;
    const int64_t handed_out = std::clamp(reply.results[0].integer, count, per_second_ + count);
    tokens_ += std::min(count, per_second_ + count - handed_out);
    if (second == second_ && handed_out >= per_second_) state_ = State::kUsedUp;
  });
}

}  // namespace flux::gateway
