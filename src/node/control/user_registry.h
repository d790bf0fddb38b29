// Tells the doors who the users of the cluster are. Thread-safe, except for open().
//
//   DIR/users   the users that this node knew last (docs/formats/ctrl.md)
//
// After a restart, the node knows the controller's state only once it has found its leader. Until then, requests are
// judged by the file: without it, the node would let in everybody.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <string>

#include "api/users.h"
#include "env/fs.h"
#include "env/loop.h"
#include "node/control/cluster_state.h"
#include "node/storage/identity.h"

namespace flux::node {

class UserRegistry final : public api::UserSource {
 public:
  // Writes the file on `executor`, which then posts to `loop`.
  UserRegistry(env::Fs& fs, std::string data_dir, env::Executor& executor, env::Loop& loop)
      : fs_(fs), data_dir_(std::move(data_dir)), executor_(executor), loop_(loop) {}

  // Reads the file. `default_rules`: those of the default user while the cluster has stored none for him. A node that
  // has joined a running cluster, and has no file, lets in nobody until it has applied its own announcement, and so
  // everything before it.
  Status open(std::string default_rules, const Identity& identity);
  // Ignores users that are no newer than the present ones.
  void set_cluster_state(const ClusterState& cluster_state);
  // Also takes older users. REQUIRES: the state has all that was committed before this process began.
  void replace_by(const ClusterState& cluster_state);
  // Whether any user was ever changed, as far as this node knows.
  bool has_stored_users() const { return users()->revision != 0; }

  uint64_t version() const override { return version_.load(std::memory_order_acquire); }
  std::shared_ptr<const api::Users> users() const override;
  bool is_joining() const override;

 private:
  void publish(std::shared_ptr<const api::Users> stored, std::string_view default_rules);
  void save(const api::Users& users);

  env::Fs& fs_;
  const std::string data_dir_;
  env::Executor& executor_;
  env::Loop& loop_;
  std::string default_rules_;
  std::atomic<uint64_t> version_ = 0;
  mutable std::mutex mutex_;
  NodeId joining_;                            // this node, while it lets in nobody; guarded by mutex_
  std::shared_ptr<const api::Users> stored_;  // without a default user that was not stored; guarded by mutex_
  std::shared_ptr<const api::Users> users_;   // guarded by mutex_
};

}  // namespace flux::node
