// The state that the calls of a door share.
#pragma once

#include <atomic>

#include "server/etcd/joiner.h"
#include "server/etcd/tail.h"

namespace flux::server::etcd {

// The state of the store and of the door, slightly delayed. Any thread.
struct Facts {
  std::atomic<bool> has_leader = true;
  std::atomic<bool> lacks_space = false;  // the last put was refused for it
  std::atomic<bool> is_importing = false;
  std::atomic<uint64_t> bytes = 0;
  std::atomic<uint64_t> keys = 0;
  std::atomic<uint64_t> leases = 0;
  std::atomic<int64_t> revision = 0;
  std::atomic<int64_t> compacted = 0;
  std::atomic<uint64_t> watchers = 0;
  std::atomic<uint64_t> hashes = 0;  // passwords that wait to be hashed
};

// Keeps the calls that have no natural end, and ends them when the leader is gone or the node stops.
class OpenStreams {
 public:
  OpenStreams(env::Loop& loop, const Facts& facts) : facts_(facts), timer_(loop) {}

  // Keeps `handler` while the exchange is open. Returns false if it has ended the call instead.
  bool add(const ExchangePtr& exchange, std::shared_ptr<void> handler);
  // Clients then go to another node.
  void end_all();

 private:
  void sweep();

  const Facts& facts_;
  std::vector<std::pair<ExchangePtr, std::shared_ptr<void>>> streams_;
  bool has_ended_ = false;
  env::ScopedTimer timer_;
};

// Belongs to one loop. Handlers may outlive it, but then they never run.
struct Context {
  Context(const LoopServices& of_loop, const DoorOptions& of_door, Facts& shared)
      : services(of_loop), loop(*of_loop.loop), options(of_door), facts(shared) {}

  // Returns the field `header` of a response.
  std::string header(int64_t revision, Term term) const;
  bool is_over_quota() const { return options.tuning.quota_bytes != 0 && facts.bytes > options.tuning.quota_bytes; }

  // For the audit stream.
  access::AuditLog* audit_log() const { return services.access != nullptr ? services.access->audit_log() : nullptr; }
  access::Client client_of(const Caller& caller) const;
  std::string store_text() const { return "in store " + options.keyspace; }
  void audit_refusal(const Caller& caller, std::string action) const;

  const LoopServices services;
  env::Loop& loop;
  const DoorOptions& options;
  Facts& facts;
  Link link{services, options};
  Joiner<store::Get> gets{loop, link};
  Joiner<store::Put> puts{loop, link};
  Logins logins{loop, link, options};
  Tail tail{loop, link, logins};
  OpenStreams streams{loop, facts};
  Lifetime lifetime;
};

}  // namespace flux::server::etcd
