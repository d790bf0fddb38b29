// The state that the calls of a door share.
#pragma once

#include "server/etcd/joiner.h"
#include "server/etcd/passwords.h"
#include "server/etcd/tail.h"

namespace flux::server::etcd {

// Keeps the calls that have no natural end, and ends them when the leader is gone, or the node stops or is shut out.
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
  Context(const LoopServices& of_loop, const DoorOptions& of_door, Facts& shared, size_t method_count);

  // Returns the field `header` of a response.
  std::string header(int64_t revision, Term term) const;
  bool is_over_quota() const { return options.tuning.quota_bytes != 0 && facts.bytes > options.tuning.quota_bytes; }
  bool is_full() const { return facts.lacks_space || is_over_quota(); }

  // For the audit stream.
  access::AuditLog* audit_log() const { return services.access != nullptr ? services.access->audit_log() : nullptr; }
  access::Client client_of(const Caller& caller) const;
  std::string store_text() const { return "in store " + options.keyspace; }
  void audit_refusal(const Caller& caller, std::string action) const;

  const LoopServices services;
  env::Loop& loop;
  const DoorOptions& options;
  Facts& facts;
  const std::shared_ptr<std::vector<CallCounts>> calls;  // for each method
  Link link{services, options, facts};
  Joiner<store::Get> gets{loop, link};
  Joiner<store::Put> puts{loop, link};
  Logins logins{loop, link, options, facts.tokens};
  Passwords passwords{loop, options};
  Tail tail{loop, link, logins};
  OpenStreams streams{loop, facts};
  Lifetime lifetime;
};

}  // namespace flux::server::etcd
