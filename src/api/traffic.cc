#include "api/traffic.h"

#include <algorithm>

#include "api/survey.h"

namespace flux::api {
namespace {

// The requests of this much time may come at once.
constexpr int64_t kBurstNs = 100'000'000;
constexpr Micros kBeat = Millis(5);
constexpr size_t kCountedKeysMax = 256;
constexpr size_t kCountedKeyBytesMax = 200;
constexpr size_t kBusyKeysShown = 32;
constexpr Micros kCountingTime = Millis(15'000);

int64_t nanos_of(MonoTime time) { return (time - MonoTime()).count() * 1'000; }

}  // namespace

void RateLimit::set_rate(double per_second) {
  interval_ns_ = per_second > 0 ? static_cast<int64_t>(1e9 / per_second) + 1 : 0;
}

Micros RateLimit::reserve(uint64_t requests, MonoTime now, Micros wait_max) {
  const int64_t cost = interval_ns_ * static_cast<int64_t>(requests), now_ns = nanos_of(now);
  Micros wait(0);
  for (int64_t next = next_ns_; cost != 0;) {
    wait = Micros(std::max<int64_t>(next - now_ns, 0) / 1'000);
    if (wait > Micros(0)) has_waited_ = true;
    if (wait > wait_max) return wait;
    if (next_ns_.compare_exchange_weak(next, std::max(next, now_ns - kBurstNs) + cost)) break;
  }
  requests_ += requests;
  return wait;
}

RateLimit::Demand RateLimit::take_demand(MonoTime now) {
  return {.requests = requests_.exchange(0), .has_waited = has_waited_.exchange(false) || next_ns_ > nanos_of(now)};
}

Micros whole_beats(MonoTime now, Micros wait) { return wait + kBeat - (now - MonoTime() + wait) % kBeat; }

void BusyKeys::note(KeyspaceId keyspace, std::string_view key, MonoTime now) {
  const std::lock_guard lock(mutex_);
  if (now - asked_ > kCountingTime) is_on_ = false;
  ++counts_[{keyspace, std::string(key.substr(0, kCountedKeyBytesMax))}];
  if (counts_.size() <= kCountedKeysMax) return;
  for (auto each = counts_.begin(); each != counts_.end();) each = --each->second == 0 ? counts_.erase(each) : ++each;
}

std::vector<BusyKey> BusyKeys::ask(MonoTime now) {
  const std::lock_guard lock(mutex_);
  if (!is_on_.exchange(true) || now - asked_ > kCountingTime) counts_.clear(), since_ = now;
  asked_ = now;
  const auto millis = static_cast<uint64_t>((now - since_) / Millis(1)) + 1;
  std::vector<BusyKey> keys;
  keys.reserve(counts_.size());
  for (const auto& [key, count] : counts_)
    keys.push_back({key.first, key.second, (count * 1'000 + millis - 1) / millis});
  std::ranges::sort(keys, std::greater<>(), &BusyKey::requests_per_second);
  keys.resize(std::min(keys.size(), kBusyKeysShown));
  if (now - since_ > kCountingTime) counts_.clear(), since_ = now;
  return keys;
}

}  // namespace flux::api
