// Answers reads of one key from memory, if they allow an age (api::Consistency::kBounded).
#pragma once

#include <list>
#include <memory>
#include <mutex>
#include <string>
#include <unordered_map>

#include "api/read_codec.h"
#include "env/loop.h"
#include "gateway/stats.h"

namespace flux::gateway {

// Replies by encoded key; the least recently used ones are dropped. A reply is stored only with a lease from before its
// read was sent, and erase() ends the lease. So a slow read cannot bring back what a write has replaced (Nishtala et
// al., "Scaling Memcache at Facebook", section 3.2.1). Thread-safe.
class CacheStore {
 public:
  struct Cached {
    Cached(const api::ReadReply& answer, MonoTime when) : reply(answer), sent(when) {}
    api::OwnedReadReply reply;
    MonoTime sent;  // the reply includes every write that was acknowledged before
  };
  struct Found {
    std::shared_ptr<const Cached> cached;  // may be null
    uint64_t lease = 0;
  };

  explicit CacheStore(size_t bytes_max) : bytes_max_(bytes_max) {}
  bool is_on() const { return bytes_max_ > 0; }

  Found find(const std::string& key);
  void store(const std::string& key, uint64_t lease, const api::ReadReply& reply, MonoTime sent);
  void erase(const std::string& key);
  void clear();

 private:
  struct Entry {
    std::string key;
    Found found;
    size_t bytes() const;
  };
  void drop(std::list<Entry>::iterator entry);
  void shrink();

  const size_t bytes_max_;
  std::mutex mutex_;          // for all below
  std::list<Entry> entries_;  // the most recently used first
  std::unordered_map<std::string_view, std::list<Entry>::iterator> by_key_;
  size_t bytes_ = 0;
  uint64_t last_lease_ = 0;
};

// Owned by one loop. The door must have judged each read, because no node sees a hit.
class ReadCache final : public api::KvService {
 public:
  ReadCache(env::Loop& loop, api::KvService& next, CacheStore& store, Stats& stats)
      : loop_(loop), next_(next), store_(store), stats_(stats) {}

  // Drops the keys from the cache before the write is answered.
  void write(const api::WriteRequest& request, api::WriteDone done) override;
  void read(const api::ReadRequest& request, api::ReadDone done) override;

 private:
  env::Loop& loop_;
  api::KvService& next_;
  CacheStore& store_;
  Stats& stats_;
};

}  // namespace flux::gateway
