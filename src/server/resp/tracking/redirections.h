// Both ends of CLIENT TRACKING with REDIRECT. A *source* tracks keys, and its *target* gets the invalidations. The two
// may be at any nodes or gateways, so they talk by ClientCalls (docs/design/0036-caches.md).
//
// Both belong to their session.
#pragma once

#include <set>

#include "base/lifetime.h"
#include "server/resp/tracking/redirect_news.h"
#include "server/resp/tracking/tracking.h"

namespace flux::server::resp {

class Session;

// Tells a target that a connection redirects to it from now on. `done` gets its place; nullopt: there is none.
void find_target(Session& source, uint64_t id,
                 absl::AnyInvocable<void(const std::optional<TrackingOptions::Redirect>&)> done);

class RedirectSource {
 public:
  RedirectSource(Session& session, TrackingOptions::Redirect target) : session_(session), target_(std::move(target)) {}
  const TrackingOptions::Redirect& target() const { return target_; }

  void send(Invalidation message);
  // The target waits for the invalidations of all writes so far. It hears of their end with on_caught_up().
  void catch_up(uint64_t question);
  void on_caught_up();

 private:
  // For a target elsewhere, one call is under way, and the next one gathers all that comes meanwhile.
  void send_next();
  void on_target_missing();

  Session& session_;
  const TrackingOptions::Redirect target_;
  RedirectNews next_;
  size_t next_bytes_ = 0;
  bool is_calling_ = false;
  uint64_t question_ = 0;
  Lifetime lifetime_;
};

class RedirectTarget {
 public:
  explicit RedirectTarget(Session& session) : session_(session) {}

  bool has_sources() const { return !sources_.empty(); }
  bool is_waiting() const { return done_ != nullptr; }
  void hear(const RedirectNews& news);
  // Calls `done` in a later turn, once all sources have sent the invalidations of all writes so far. It replaces an
  // earlier call.
  void await_sources(env::Task done);

 private:
  // Also forgets the sources that redirect no longer.
  void ask();
  void go_on();

  Session& session_;
  std::set<uint64_t> sources_;
  size_t sources_asked_ = 0;  // their number after the last question
  uint64_t question_ = 0;
  std::set<uint64_t> awaited_;
  env::Task done_;
  Lifetime lifetime_;
};

}  // namespace flux::server::resp
