// Connects a Tracking with its session, and sends its invalidations.
#pragma once

#include "server/resp/pubsub/subscriptions.h"
#include "server/resp/tracking/tracking.h"

namespace flux::server::resp {

class TrackingLink final : public TrackingConnection, public MessageGate {
 public:
  explicit TrackingLink(Session& session) : session_(session) {}

  api::KeyspaceRef keyspace() const override;
  std::optional<api::KeyspaceRef> keyspace_of_database(std::string_view database) override;
  std::shared_ptr<TrackedKeyspace> open_tracked(api::KeyspaceRef keyspace) override;
  bool may_read(std::string_view key) override;
  bool has_replied(uint64_t slot) const override;
  void send_invalidation(Invalidation message) override;
  void release_messages() override;
  bool holds_messages() const override;
  void await_invalidations() override;

 private:
  Session& session_;
};

}  // namespace flux::server::resp
