// The clients that run transactions over keys of several groups, through the RESP doors. history/transaction_load.h
// draws their requests and checks the replies.
#pragma once

#include <memory>
#include <vector>

#include "cluster.h"
#include "history/transaction_load.h"

namespace flux::sim {

class TransactionClient;

struct TransactionWorkloadOptions {
  size_t clients = 0;
  uint64_t first_host = 0;  // two workloads need different ones
  // All clients begin a burst of requests at the same moments. With independent pauses, they would need far more
  // requests to meet at a key.
  Micros burst_every = Millis(1000);
  size_t burst_max = 1;  // pipelines of one client
  Micros give_up_max = Millis(5000);
  history::TransactionLoadOptions load;

  // Four of ten draws have no clients.
  static TransactionWorkloadOptions draw(Rng rng);
};

// Reports violations to the cluster. Without clients, it causes no event in the world.
class TransactionWorkload {
 public:
  TransactionWorkload(World& world, Cluster& cluster, const TransactionWorkloadOptions& options, Rng rng);
  ~TransactionWorkload();

  void start();
  // Begins no new transactions, but still waits for open ones.
  void stop() { stopped_ = true; }
  bool idle() const;
  // Runs the world until every key has been read through one of the hosts. Returns false if that takes too long.
  // REQUIRES: stopped and idle.
  bool read_all(const std::vector<size_t>& hosts);
  void expect_flushes() { load_.expect_flushes(); }
  // Checks the whole history.
  void check();

  const history::TransactionCounts& counts() const { return load_.counts(); }

 private:
  friend class TransactionClient;
  int64_t now_us() const { return world_.now().since_start().count(); }

  World& world_;
  Cluster& cluster_;
  const TransactionWorkloadOptions options_;
  Rng rng_;
  history::TransactionLoad load_;
  std::vector<std::unique_ptr<TransactionClient>> clients_;
  bool stopped_ = false;
};

}  // namespace flux::sim
