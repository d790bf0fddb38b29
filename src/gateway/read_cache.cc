#include "gateway/read_cache.h"

#include <utility>
#include <vector>

#include "api/command_scope.h"
#include "api/errors.h"

namespace flux::gateway {
namespace {

// A single value must not push all others out.
constexpr size_t kValuesAtLeast = 8;

// The reply as it is at `now`. nullopt: it is too old, or its key has expired.
std::optional<api::ReadReply> aged(const CacheStore::Cached& cached, MonoTime now, Millis age_max) {
  const Millis age = std::chrono::ceil<Millis>(std::max(now - cached.sent, Micros()));
  api::ReadReply reply = cached.reply.view();
  reply.served = api::Consistency::kBounded;
  reply.age = age;
  reply.clock = WallMillis(reply.clock.value() + static_cast<uint64_t>(age.count()));
  const std::optional<WallMillis>& deadline = reply.items[0].deadline;
  if (age > age_max || (deadline && *deadline <= reply.clock)) return std::nullopt;
  return reply;
}

}  // namespace

size_t CacheStore::Entry::bytes() const {
  constexpr size_t kOverhead = 512;
  return kOverhead + key.size() + (found.cached != nullptr ? found.cached->reply.view().items[0].value.size() : 0);
}

CacheStore::Found CacheStore::find(const std::string& key) {
  const std::lock_guard lock(mutex_);
  if (const auto known = by_key_.find(key); known != by_key_.end()) {
    entries_.splice(entries_.begin(), entries_, known->second);
    return entries_.front().found;
  }
  Found fresh{.cached = nullptr, .lease = ++last_lease_};
  entries_.push_front({.key = key, .found = fresh});
  by_key_.emplace(entries_.front().key, entries_.begin());
  bytes_ += entries_.front().bytes();
  shrink();
  return fresh;
}

void CacheStore::store(const std::string& key, uint64_t lease, const api::ReadReply& reply, MonoTime sent) {
  if (reply.items[0].value.size() > bytes_max_ / kValuesAtLeast) return;
  const std::lock_guard lock(mutex_);
  const auto known = by_key_.find(key);
  if (known == by_key_.end()) return;
  Entry& entry = *known->second;
  if (entry.found.lease != lease || (entry.found.cached != nullptr && entry.found.cached->sent >= sent)) return;
  bytes_ -= entry.bytes();
  entry.found.cached = std::make_shared<const Cached>(reply, sent);
  bytes_ += entry.bytes();
  shrink();
}

void CacheStore::erase(const std::string& key) {
  const std::lock_guard lock(mutex_);
  if (const auto known = by_key_.find(key); known != by_key_.end()) drop(known->second);
}

void CacheStore::clear() {
  const std::lock_guard lock(mutex_);
  by_key_.clear();
  entries_.clear();
  bytes_ = 0;
}

void CacheStore::drop(std::list<Entry>::iterator entry) {
  bytes_ -= entry->bytes();
  by_key_.erase(entry->key);
  entries_.erase(entry);
}

void CacheStore::shrink() {
  while (bytes_ > bytes_max_) drop(std::prev(entries_.end()));
}

void ReadCache::write(const api::WriteRequest& request, api::WriteDone done) {
  if (!store_.is_on()) return next_.write(request, std::move(done));
  std::vector<std::string> keys;
  bool has_range = false;
  for (const api::Command& command : request.commands) {
    const api::CommandScope scope = api::scope_of(command);
    const auto* const script = std::get_if<api::Script>(&command);  // it may write keys that it has not declared
    has_range =
        has_range || scope.kind == api::CommandScope::Kind::kRange || (script != nullptr && !script->bytes.empty());
    has_range = has_range || std::holds_alternative<api::UseKeyspace>(command);
    for (const api::KeyAccess& each : scope.keys()) keys.push_back(api::encoded_key(request.keyspace, each.key));
  }
  next_.write(request, [&store = store_, keys = std::move(keys), has_range,
                        done = std::move(done)](api::WriteReply reply) mutable {
    if (reply.status.ok() || is_indeterminate(reply.status.code())) {
      if (has_range) store.clear();
      for (const std::string& key : keys) store.erase(key);
    }
    done(std::move(reply));
  });
}

void ReadCache::read(const api::ReadRequest& request, api::ReadDone done) {
  const auto* get = std::get_if<api::GetRequest>(&request.what);
  const bool allows_age = request.consistency == api::Consistency::kBounded && request.age_max > Millis();
  if (!store_.is_on() || !allows_age || get == nullptr || get->keys.size() != 1 ||
      get->wanted().aspect != api::Aspect::kString) {
    return next_.read(request, std::move(done));
  }
  std::string key = api::encoded_key(request.keyspace, get->keys[0]);
  const CacheStore::Found found = store_.find(key);
  const MonoTime now = loop_.precise_now();
  if (auto reply = found.cached != nullptr ? aged(*found.cached, now, request.age_max) : std::nullopt) {
    ++stats_.cache_hits;
    return loop_.post(
        [memory = found.cached, reply = std::move(*reply), done = std::move(done)]() mutable { done(reply); });
  }
  ++stats_.cache_misses;
  // The newest value stays useful longest, and includes the writes that have dropped the key from the cache.
  api::ReadRequest newest = request;
  newest.consistency = api::Consistency::kDefault;
  next_.read(newest, [this, key = std::move(key), lease = found.lease, now, asked = api::OwnedRead(request),
                      done = std::move(done)](const api::ReadReply& reply) mutable {
    // Without a quorum, a replica may still have a value that is new enough.
    std::vector<std::string_view> keys;
    if (api::is_outage(reply.status.code())) return next_.read(asked.view(keys), std::move(done));
    if (reply.status.ok()) store_.store(key, lease, reply, now);
    done(reply);
  });
}

}  // namespace flux::gateway
