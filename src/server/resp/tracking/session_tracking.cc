#include "server/resp/tracking/tracking_link.h"

#include <algorithm>
#include <utility>

#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

bool may_read_key(Session& session, std::string_view key) {
  return session.account() != nullptr && session.account()->user.may_read(key);
}

// Pushes as soon as no reply is half written.
void push_between_replies(Session& session, absl::FunctionRef<void(Reply&)> write) {
  session.push(session.replies().is_inside_reply() ? session.replies().next() - 1 : 0, write);
}

void receive_invalidation(Session& session, Invalidation message, bool is_redirected) {
  if (session.is_closing() || (session.settings().protocol == 2 && !(is_redirected && session.is_subscriber()))) return;
  if (session.unread_bytes() > (session.replies().is_budget_exceeded() ? kUnreadBytesForLong : kUnreadBytesMax)) {
    return session.disconnect("it does not read its invalidations fast enough");
  }
  // The connection may have another user than the one who has read the key.
  if (!std::ranges::all_of(message.keys, [&session](const std::string& key) { return may_read_key(session, key); }))
    message = {};
  push_between_replies(session, [&](Reply& reply) {
    reply.push(session.settings().protocol == 2 ? 3 : 2);
    if (session.settings().protocol == 2) reply.bulk("message");
    reply.bulk(session.settings().protocol == 2 ? "__redis__:invalidate" : "invalidate");
    message.keys.empty() ? reply.null() : reply.array(message.keys.size());
    for (const std::string& key : message.keys) reply.bulk(key);
  });
}

void on_redirect_broken(Session& session, uint64_t id) {
  const auto gone = static_cast<int64_t>(id);
  if (session.tracking() == nullptr || session.tracking()->redirect_id() != gone ||
      session.tracking()->is_redirect_broken())
    return;
  session.tracking()->set_redirect_broken();
  if (session.settings().protocol == 2 || session.is_closing()) return;
  push_between_replies(session, [gone](Reply& reply) {
    reply.push(2);
    reply.bulk("tracking-redir-broken");
    reply.integer(gone);
  });
}

}  // namespace

api::KeyspaceRef TrackingLink::keyspace() const { return session_.keyspace(); }

bool TrackingLink::may_read(std::string_view key) { return may_read_key(session_, key); }

bool TrackingLink::has_replied(uint64_t slot) const {
  return slot < session_.replies().first() && !session_.replies().is_inside_reply();
}

std::optional<api::KeyspaceRef> TrackingLink::keyspace_of_database(std::string_view database) {
  return session_.context().admin.keyspace(commands::keyspace_name(database));
}

std::shared_ptr<TrackedKeyspace> TrackingLink::open_tracked(api::KeyspaceRef keyspace) {
  return session_.context().tracked_keyspaces->open(*feeds_of(session_), session_.principal().caller(), keyspace);
}

bool TrackingLink::holds_messages() const {
  const Tracking* const tracking = session_.tracking();
  return tracking != nullptr && session_.settings().protocol == 3 && !tracking->options().redirect;
}

void TrackingLink::await_invalidations() { session_.tracking()->await_invalidations(); }

void TrackingLink::release_messages() { session_.subscriptions().release(); }

void TrackingLink::send_invalidation(Invalidation message) {
  const std::optional<TrackingOptions::Redirect>& redirect = session_.tracking()->options().redirect;
  if (!redirect) return receive_invalidation(session_, std::move(message), false);
  if (session_.tracking()->is_redirect_broken()) return;
  auto deliver = [&door = session_.context().door, &home = session_.context().loop, from = session_.info().id,
                  to = *redirect, message = std::move(message)]() mutable {
    Session* const target = door.find_session(*to.loop, to.id);
    if (target != nullptr) return receive_invalidation(*target, std::move(message), true);
    home.post([&door, &home, from, gone = to.id] {
      if (Session* const source = door.find_session(home, from)) on_redirect_broken(*source, gone);
    });
  };
  redirect->loop == &session_.context().loop ? deliver() : redirect->loop->post(std::move(deliver));
}

}  // namespace flux::server::resp
