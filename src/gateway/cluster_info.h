// Answers the questions of the doors from the client's map of the cluster. A gateway administers nothing: all changes
// end with kUnsupported.
#pragma once

#include <atomic>

#include "api/admin_service.h"
#include "client/client.h"

namespace flux::gateway {

// Shared by all workers, because a load balancer asks only one of them.
struct Lifecycle {
  std::atomic<size_t> starting = 0;  // workers that have not reached the cluster yet
  std::atomic<bool> is_draining = false;
};

class ClusterInfo final : public api::AdminService {
 public:
  ClusterInfo(env::Loop& loop, const client::Client& client, std::string name, const Lifecycle& lifecycle)
      : loop_(loop), client_(client), name_(std::move(name)), lifecycle_(lifecycle), started_(loop.precise_now()) {}

  // OK if the client has a map and a connection. Otherwise tells the operator what to do.
  Status reachability() const;

  void status(api::StatusDone done) override;
  std::optional<api::KeyspaceRef> keyspace(std::string_view name) const override { return client_.keyspace(name); }
  std::vector<GroupId> groups_of(api::KeyspaceRef keyspace) const override {
    return client_.routes().groups_of(keyspace);
  }
  // The nodes begin a feed when a client reads it.
  bool has_feed(api::KeyspaceRef) const override { return true; }
  ClusterVersion cluster_version() const override { return client_.nodes_have_version_2() ? kVersion2 : kVersion1; }
  bool has_topology() const override { return client_.topology().is_in_use(); }
  void readiness(api::ChecksDone done) override;
  void cluster(ConfigNum, api::ClusterDone done) override { answer(std::move(done), only_nodes()); }
  void change_cluster(api::ClusterChange, api::ClusterReplyDone done) override {
    answer(std::move(done), api::ClusterReply{.status = only_nodes()});
  }
  void change_users(api::UserChange, api::AdminDone done) override { answer(std::move(done), only_nodes()); }
  void transfer_leader(GroupId, NodeId, api::AdminDone done) override { answer(std::move(done), only_nodes()); }

 private:
  static Status only_nodes() {
    return {ErrorCode::kUnsupported, "a gateway does not administer the cluster; ask a node, or use fluxctl"};
  }
  template <typename Done, typename Value>
  void answer(Done done, Value value) {
    loop_.post([done = std::move(done), value = std::move(value)]() mutable { done(std::move(value)); });
  }

  env::Loop& loop_;
  const client::Client& client_;
  const std::string name_;
  const Lifecycle& lifecycle_;
  const MonoTime started_;
};

}  // namespace flux::gateway
