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
  session.push(session.replies().is_inside_reply() ? session.replies().next() - 1 : 0, write, nullptr);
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

bool TrackingLink::tracks_for_itself() const {
  const Tracking* const tracking = session_.tracking();
  return tracking != nullptr && protocol() == 3 && !tracking->options().redirect;
}

bool TrackingLink::holds_messages() const {
  return tracks_for_itself() || (target_ != nullptr && target_->has_sources());
}

int TrackingLink::protocol() const { return session_.settings().protocol; }

void TrackingLink::await_invalidations() {
  if (target_ == nullptr || !target_->has_sources()) {
    if (tracks_for_itself()) return session_.tracking()->await_invalidations();
    return session_.subscriptions().release_all();
  }
  target_->await_sources([this] {
    tracks_for_itself() ? session_.tracking()->await_invalidations() : session_.subscriptions().release();
  });
}

void TrackingLink::release_messages() {
  if (source() != nullptr) source_->on_caught_up();
  if (target_ == nullptr || !target_->is_waiting()) session_.subscriptions().release();
}

void TrackingLink::send_invalidation(Invalidation message) {
  source() != nullptr ? source_->send(std::move(message)) : receive_invalidation(session_, std::move(message), false);
}

RedirectSource* TrackingLink::source() {
  const Tracking* const tracking = session_.tracking();
  if (tracking == nullptr || !tracking->options().redirect) return nullptr;
  const TrackingOptions::Redirect& wanted = *tracking->options().redirect;
  if (source_ == nullptr || source_->target() != wanted) source_ = std::make_unique<RedirectSource>(session_, wanted);
  return source_.get();
}

bool TrackingLink::catch_up_for(const RedirectNews& question) {
  if (source() == nullptr || source_->target().id != question.from) return false;
  source_->catch_up(question.question);
  return true;
}

void TrackingLink::on_redirect_broken(uint64_t target) {
  Tracking* const tracking = session_.tracking();
  const auto gone = static_cast<int64_t>(target);
  if (tracking == nullptr || tracking->redirect_id() != gone || tracking->is_redirect_broken()) return;
  tracking->set_redirect_broken();
  if (protocol() == 2 || session_.is_closing()) return;
  push_between_replies(session_, [gone](Reply& reply) {
    reply.push(2);
    reply.bulk("tracking-redir-broken");
    reply.integer(gone);
  });
}

void TrackingLink::hear(const RedirectNews& news) {
  if (news.are_all_keys || !news.keys.empty()) receive_invalidation(session_, {news.keys}, true);
  if (target_ == nullptr) target_ = std::make_unique<RedirectTarget>(session_);
  target_->hear(news);
}

}  // namespace flux::server::resp
