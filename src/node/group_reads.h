// The reads of a router that concern several groups: each group gets its part, and the answers are merged.
//
// Owned by its worker's loop.
#pragma once

#include <functional>
#include <memory>

#include "base/lifetime.h"
#include "base/rng.h"
#include "client/routing_map.h"
#include "node/routing.h"

namespace flux::node {

class GroupReads {
 public:
  // Returns the newest owners of the keys.
  using Routes = std::function<const client::RoutingMap&()>;
  // The references must outlive this object.
  GroupReads(env::Loop& loop, Routing& routing, Routes routes, Rng& rng)
      : loop_(loop), routing_(routing), routes_(std::move(routes)), rng_(rng) {}

  // Each group answers for its keys, at a moment of its own.
  void get_from_many(const api::ReadRequest& request, MonoTime deadline, api::ReadDone done);
  // Reads the keys at one moment: it checks that none has changed meanwhile (docs/design/0033-transactions.md).
  void read_snapshot(WaitingRead read);
  void scan(const api::ReadRequest& request, MonoTime deadline, api::ReadDone done);
  void count(const api::ReadRequest& request, MonoTime deadline, api::ReadDone done);
  // `tried`: the groups that had no key.
  void random_key(api::ReadRequest request, size_t tried, MonoTime deadline, api::ReadDone done);

 private:
  struct SnapshotRead;
  void begin_round(const std::shared_ptr<SnapshotRead>& snapshot);
  void check_round(const std::shared_ptr<SnapshotRead>& snapshot);
  void end_round(const std::shared_ptr<SnapshotRead>& snapshot);

  env::Loop& loop_;
  Routing& routing_;
  const Routes routes_;
  Rng& rng_;
  Lifetime lifetime_;
};

}  // namespace flux::node
