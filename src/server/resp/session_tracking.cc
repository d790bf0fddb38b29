// How a session tells its Tracking of requests and replies, and sends its invalidations.
#include <algorithm>
#include <utility>

#include "server/resp/session.h"

namespace flux::server::resp {

Tracking& Session::begin_tracking() {
  TrackingConnection& connection = *this;
  if (tracking_ == nullptr) tracking_ = std::make_unique<Tracking>(connection, context_.loop);
  return *tracking_;
}

void Session::end_tracking() {
  if (tracking_ != nullptr) tracking_->end_start();
  tracking_.reset();
}

void Session::run_tracked(Arguments arguments) {
  const Command& command = *command_;
  const uint64_t slot = first_slot_ + slots_.size();
  const bool is_exec = command.handler == cmd_exec;
  if (is_exec && is_queuing() && !transaction_->is_aborted && !transaction_->is_dirty)
    tracking_->on_exec(slot, *transaction_);
  const Handler& handler = command.handler;
  handler.of_call != nullptr ? handler.of_call(*this, arguments) : handler.of_session(*this, arguments);
  if (tracking_ == nullptr) return;
  // The store never answers inside a call, so a request that has its reply has failed. A blocking one counts when
  // it ends: invalidations must not wait for it.
  const bool is_under_way =
      slot >= first_slot_ && slot - first_slot_ < slots_.size() && !slots_[slot - first_slot_].done;
  if (is_under_way && !is_exec && blocked_ == nullptr && !turns_.contains(slot))
    tracking_->on_request(slot, command, arguments);
  if (command.handler != cmd_client && !is_queuing()) tracking_->end_exception();
}

std::optional<api::KeyspaceRef> Session::keyspace_of_database(std::string_view database) {
  return context_.admin.keyspace(resp::keyspace_name(database));
}

std::shared_ptr<TrackedKeyspace> Session::open_tracked(api::KeyspaceRef keyspace) {
  return context_.tracked_keyspaces->open(*feeds(), principal_.caller(), keyspace);
}

// --- Invalidations ---------------------------------------------------------------------------------------------------

void Session::join_replies(uint64_t first) {
  for (size_t i = first - first_slot_ + 1; i < slots_.size(); ++i) slots_[i].continues_reply = true;
}

void Session::push_between_replies(absl::FunctionRef<void(Reply&)> write) {
  push(is_inside_reply() ? first_slot_ + slots_.size() - 1 : 0, write);
}

void Session::send_invalidation(Invalidation message) {
  const std::optional<TrackingOptions::Redirect>& redirect = tracking_->options().redirect;
  if (!redirect) return receive_invalidation(std::move(message), false);
  if (tracking_->is_redirect_broken()) return;
  auto deliver = [&door = context_.door, &home = context_.loop, from = info_.id, to = *redirect,
                  message = std::move(message)]() mutable {
    Session* const target = door.find_session(*to.loop, to.id);
    if (target != nullptr) return target->receive_invalidation(std::move(message), true);
    home.post([&door, &home, from, gone = to.id] {
      if (Session* const source = door.find_session(home, from)) source->on_redirect_broken(gone);
    });
  };
  redirect->loop == &context_.loop ? deliver() : redirect->loop->post(std::move(deliver));
}

void Session::receive_invalidation(Invalidation message, bool is_redirected) {
  if (is_closing() || (protocol_ == 2 && !(is_redirected && is_subscriber()))) return;
  if (unread_bytes() > (waiting_bytes_.is_budget_exceeded() ? kUnreadBytesForLong : kUnreadBytesMax)) {
    return disconnect("it does not read its invalidations fast enough");
  }
  // The connection may have another user than the one who has read the key.
  if (!std::ranges::all_of(message.keys, [this](const std::string& key) { return may_read(key); })) message = {};
  push_between_replies([&](Reply& reply) {
    reply.push(protocol_ == 2 ? 3 : 2);
    if (protocol_ == 2) reply.bulk("message");
    reply.bulk(protocol_ == 2 ? "__redis__:invalidate" : "invalidate");
    message.keys.empty() ? reply.null() : reply.array(message.keys.size());
    for (const std::string& key : message.keys) reply.bulk(key);
  });
}

void Session::on_redirect_broken(uint64_t id) {
  const auto gone = static_cast<int64_t>(id);
  if (tracking_ == nullptr || tracking_->redirect_id() != gone || tracking_->is_redirect_broken()) return;
  tracking_->set_redirect_broken();
  if (protocol_ == 2 || is_closing()) return;
  push_between_replies([gone](Reply& reply) {
    reply.push(2);
    reply.bulk("tracking-redir-broken");
    reply.integer(gone);
  });
}

}  // namespace flux::server::resp
