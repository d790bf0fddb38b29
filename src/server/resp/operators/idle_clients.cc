#include "server/resp/operators/idle_clients.h"

#include "base/log.h"
#include "server/resp/session.h"

namespace flux::server::resp {

void IdleClients::set_timeout(Micros timeout) {
  timeout_ = timeout;
  if (timeout_ != Micros(0)) return sweep();
  timer_.cancel();
  seen_.clear();
}

void IdleClients::sweep() {
  constexpr Micros kSweepPause = Millis(1'000);
  const MonoTime now = context_.loop.now();
  const auto before = std::exchange(seen_, {});
  context_.door.visit_sessions_of(context_.loop, [&](Session& session) {
    if (session.closed() || session.is_subscriber()) return;
    Progress progress{.replies = session.replies().first(), .unread_bytes = session.unread_bytes(), .since = now};
    const auto last = before.find(session.info().id);
    if (last != before.end() && last->second.replies == progress.replies &&
        last->second.unread_bytes == progress.unread_bytes)
      progress.since = std::max(last->second.since, session.info().last_request);
    if (now - progress.since < timeout_) return void(seen_.emplace(session.info().id, progress));
    if (const ClientInfo info = session.describe(); info.is_monitor || info.waits_for_node) return;
    log::debug("{} is idle -> closed", session.info().address);
    session.close_soon();
  });
  timer_.start(kSweepPause, [this] { sweep(); });
}

}  // namespace flux::server::resp
