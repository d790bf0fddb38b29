// The clients of one loop that have shown the same credentials, and the way of their requests to the cluster:
// cache, coalescing, breaker, client.
//
// Each caller has a chain of its own. So only reads of one user share an answer, and a node has judged that answer.
#pragma once

#include <memory>

#include "client/client.h"
#include "client/feed_hub.h"
#include "gateway/coalescer.h"
#include "gateway/group_breakers.h"
#include "gateway/rate_limit.h"
#include "gateway/read_cache.h"
#include "server/loop_services.h"

namespace flux::gateway {

// The client, as the service of one user.
class ClientAs final : public api::KvService {
 public:
  ClientAs(client::Client& client, client::IdentityPtr login) : client_(client), login_(std::move(login)) {}
  void write(const api::WriteRequest& request, api::WriteDone done) override {
    client_.write(request, login_, client_.new_deadline(), std::move(done));
  }
  void read(const api::ReadRequest& request, api::ReadDone done) override {
    client_.read(request, login_, std::move(done));
  }
  const client::IdentityPtr& login() const { return login_; }

 private:
  client::Client& client_;
  const client::IdentityPtr login_;
};

// The counters of --rate-shared. Nodes of release 1053ce1 can only keep them in the default keyspace.
class RateCounters final : public api::KvService {
 public:
  RateCounters(client::Client& client, client::IdentityPtr login) : client_(client), login_(std::move(login)) {}
  void write(const api::WriteRequest& request, api::WriteDone done) override {
    if (client_.nodes_have_version_2()) return client_.write_catalog(request, login_, std::move(done));
    client_.write(request, login_, client_.new_deadline(), std::move(done));
  }
  void read(const api::ReadRequest&, api::ReadDone) override { FLUX_CHECK(false, "counters are only written"); }

 private:
  client::Client& client_;
  const client::IdentityPtr login_;
};

// The scripts that the cluster has loaded. A Put loads its value, and a DeleteAll flushes them.
class LoadedScripts final : public api::KvService {
 public:
  LoadedScripts(client::Client& client, client::IdentityPtr login) : client_(client), login_(std::move(login)) {}
  void write(const api::WriteRequest& request, api::WriteDone done) override {
    client_.write_catalog(request, login_, std::move(done));
  }
  void read(const api::ReadRequest& request, api::ReadDone done) override {
    client_.read_scripts(request, login_, std::move(done));
  }

 private:
  client::Client& client_;
  const client::IdentityPtr login_;
};

// The parts of a worker that its callers use.
struct CallerContext {
  const server::LoopServices& services;
  client::Client& client;
  GroupBreakers& breakers;
  CacheStore& cache;
  UserBuckets& buckets;
  Stats& stats;
};

// Requests under way keep their caller alive.
class Caller final : public server::Caller,
                     private api::KvService,
                     private server::RelayLink,
                     public std::enable_shared_from_this<Caller> {
 public:
  Caller(const CallerContext& context, client::IdentityPtr login);

  const server::access::AccountPtr& account() const override { return account_; }
  const server::LoopServices& services() const override { return services_; }
  server::Quota admit() override;

  // Asks the cluster what the user may do now. After an error other than kUnauthenticated the former rules stay. `done`
  // may run inside the call.
  void identify(absl::AnyInvocable<void(const Status&)> done);
  // The same, unless the last such question is still open.
  void refresh();
  const client::IdentityPtr& identity() const { return client_.login(); }
  // False: no node has described the user yet, so only the nodes can judge his requests.
  bool is_identified() const { return is_identified_; }

 private:
  void write(const api::WriteRequest& request, api::WriteDone done) override;
  void read(const api::ReadRequest& request, api::ReadDone done) override;
  std::optional<GroupId> group_for_run(api::KeyspaceRef keyspace, std::string_view key) const override;
  std::optional<GroupId> only_group() const override { return context_.client.routes().only_group(); }
  void send(const server::RelayRequest& request, server::RelayDone done) override {
    context_.client.relay(write_fields(request), client_.login(), std::move(done), request.has_stray);
  }
  void probe(const api::ReadRequest& request, api::ReadDone done);
  void set_account(const std::string& user, const std::string& rules);

  const CallerContext context_;
  ClientAs client_;
  LoadedScripts scripts_;
  Breaking breaking_;
  Coalescer coalescer_;
  ReadCache cache_;
  client::FeedHub feeds_;
  server::LoopServices services_;
  server::access::AccountPtr account_;
  std::shared_ptr<TokenBucket> bucket_;
  bool is_identified_ = false;
  bool is_refreshing_ = false;
};

}  // namespace flux::gateway
