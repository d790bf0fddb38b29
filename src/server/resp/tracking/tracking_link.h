// Connects a Tracking with its session, and sends its invalidations.
#pragma once

#include "server/resp/pubsub/subscriptions.h"
#include "server/resp/tracking/redirections.h"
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
  int protocol() const override;
  void await_invalidations() override;

  // --- As the source of a redirection. The first returns whether it redirects to the asker.
  bool catch_up_for(const RedirectNews& question);
  void on_redirect_broken(uint64_t target);
  void end_redirection() { source_.reset(); }
  // --- As its target
  void hear(const RedirectNews& news);

  void detach() { source_.reset(), target_.reset(); }

 private:
  // Null unless tracking is on, with a redirection.
  RedirectSource* source();
  // Whether the connection gets invalidations of its own.
  bool tracks_for_itself() const;

  Session& session_;
  std::unique_ptr<RedirectSource> source_;
  std::unique_ptr<RedirectTarget> target_;
};

}  // namespace flux::server::resp
