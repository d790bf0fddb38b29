// Answers POST /rpc/{package.Service}/{Method} by calling the upstream that offers the service.
//
// The services of the package fluxkv go to the nodes of the cluster, whatever other upstreams claim, and only these
// nodes get the caller's Authorization. The caller of the invoker checks logins, limits and permissions.
#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#include "discovery/services.h"
#include "server/http/message.h"
#include "upstream/exchange.h"
#include "upstream/upstream.h"

namespace flux::upstream {

inline constexpr std::string_view kRpcPath = "/rpc/";

struct InvokerOptions {
  rpc::Transport to_nodes;
  rpc::Transport to_others;        // must not show the gateway's client certificate
  Micros timeout = Millis(3'000);  // of a call with one answer; streams have none
  // An upstream that has the full name of a service in here offers that service, without reflection. May be null.
  std::shared_ptr<const Schema> proto_set = nullptr;
};

// One for each loop, and used only there, except for stats(). Destroy it after its loop has stopped.
class Invoker {
 public:
  Invoker(env::Loop& loop, InvokerOptions options);

  // Sets the gRPC addresses of the nodes. They get passwords, so they must come from the cluster's own map.
  void set_nodes(const std::vector<env::Address>& addresses);
  // Sets all other upstreams. Ignores the services under which nodes and gateways register.
  void set_services(const discovery::Services& services);

  // `respond` runs once, now or later. REQUIRES: the path begins with kRpcPath.
  void call(const server::http::Request& request, server::http::Respond respond);
  // The answer to GET /rpc: all upstreams with their methods.
  server::http::Response list() const;

  // Thread-safe.
  std::vector<UpstreamStats> stats() const;

 private:
  struct Invocation {
    std::string service;
    std::string method;
    std::string json;
    rpc::Metadata metadata;
    MonoTime arrived;
    server::http::Respond respond = nullptr;
  };
  struct Route {
    std::shared_ptr<Upstream> upstream;  // null: none offers the service
    const Method* method = nullptr;      // null: the service has no such method
  };

  Result<Invocation> parse(const server::http::Request& request) const;
  Upstream& find_or_add(const std::string& name);
  Route route(const Invocation& invocation) const;
  // The upstreams whose next reflection may bring the method that `found` lacks.
  std::vector<Upstream*> candidates(const Invocation& invocation, const Route& found) const;
  // Starts the call, refuses it, or lets it wait for the reflections that were under way when it arrived.
  void dispatch(Invocation invocation, const Route& found);
  void start(Invocation invocation, const Route& found);
  void on_change();

  env::Loop& loop_;
  const InvokerOptions options_;
  std::map<std::string, std::shared_ptr<Upstream>> upstreams_;  // by name
  std::vector<Invocation> pending_;
  size_t pending_bytes_ = 0;
  std::set<std::shared_ptr<Exchange>> exchanges_;  // that have not responded yet
  mutable std::mutex mutex_;
  std::vector<UpstreamStats> stats_;  // guarded by mutex_
};

}  // namespace flux::upstream
