// Limits of requests per second. All classes are thread-safe.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <mutex>
#include <string>

#include "api/kv_service.h"
#include "server/proxy.h"

namespace flux::gateway {

struct Rate {
  uint64_t per_second = 0;  // 0: no limit; at most a billion
  uint64_t burst = 1;       // from 1 to a billion
};

// A token bucket that is kept as one number, the time at which it is full again: the generic cell rate algorithm
// (ITU-T I.371, annex A).
class TokenBucket {
 public:
  explicit TokenBucket(Rate rate) : rate_(rate) {}
  server::Quota take(MonoTime now);

 private:
  const Rate rate_;
  std::atomic<int64_t> full_at_ns_ = 0;
};

// A bucket for each user. A bucket lives as long as somebody holds it.
class UserBuckets {
 public:
  explicit UserBuckets(Rate rate) : rate_(rate) {}
  std::shared_ptr<TokenBucket> of(const std::string& user);

 private:
  const Rate rate_;
  std::mutex mutex_;
  std::map<std::string, std::weak_ptr<TokenBucket>> buckets_;  // guarded by mutex_
};

// One rate for all gateways of a cluster. A key for each second counts the tokens that were handed out, and a gateway
// reserves a tenth of them at a time. No request waits for that: it is granted on credit, which later tokens pay back.
// While the cluster cannot count, every request is granted.
class SharedRate {
 public:
  explicit SharedRate(uint64_t per_second) : per_second_(static_cast<int64_t>(per_second)) {}
  // `kv` belongs to the calling loop.
  bool take(WallMillis now, api::KvService& kv);

 private:
  enum class State : uint8_t { kOpen, kUsedUp, kFailed };  // of the present second's key
  void reserve(uint64_t second, int64_t count, api::KvService& kv);

  const int64_t per_second_;
  std::mutex mutex_;  // for all below
  uint64_t second_ = 0;
  State state_ = State::kOpen;
  int64_t tokens_ = 0;  // negative: granted on credit
  bool is_reserving_ = false;
  bool has_warned_ = false;
};

}  // namespace flux::gateway
