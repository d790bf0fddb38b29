// The parts of a session that operators, caches and subscribers use.
#include <fmt/core.h>

#include <algorithm>

#include "base/log.h"
#include "server/resp/session.h"

namespace flux::server::resp {

// --- Operators -------------------------------------------------------------------------------------------------------

ClientInfo Session::describe() const {
  ClientInfo info = info_;
  info.protocol = settings_.protocol;
  info.user = principal_.name();
  info.is_monitor = monitor_ != nullptr;
  info.is_blocked = blocking_.is_blocked();
  if (tracking_ != nullptr) {
    info.tracking_flags = tracking_->is_redirect_broken() ? "tR" : "t";
    if (tracking_->options().mode == TrackingOptions::Mode::kBroadcast) info.tracking_flags += 'B';
    info.redirect = tracking_->redirect_id();
  }
  if (is_queuing()) info.queued = std::ssize(transaction_->queue());
  if (transaction_ != nullptr) info.watched = transaction_->watched().size();
  info.pending = replies_.size();
  info.unsent_bytes = replies_.has_stream() ? replies_.unsent_bytes() : 0;
  info.waits_for_node = info.unsent_bytes == 0 && (info.pending != 0 || is_held_back());
  if (subscriptions_ != nullptr) {
    for (const SubscriptionKind kind : kSubscriptionKinds) {
      info.subscriptions[static_cast<size_t>(kind)] = subscriptions_->count(kind);
    }
  }
  return info;
}

bool Session::must_wait_for_pause(const Command* command) {
  if (command == nullptr || command->in_pause == InPause::kPasses) return false;
  const bool writes = command->in_pause == InPause::kWaitsAsWrite;
  const Micros left = context_.controls.pause.time_left(writes, context_.loop.now());
  if (left <= Micros(0)) return false;
  context_.loop.cancel(pause_timer_);
  pause_timer_ = context_.loop.call_after(left, [this] {
    pause_timer_ = {};
    on_pause_ended();
  });
  return true;
}

void Session::on_pause_ended() {
  mixed_.send_soon();
  if (is_held_back() && !closed()) go_on();
}

void Session::reply_ok_after(Micros time) {
  const uint64_t slot = replies_.next();
  sleeps_[slot] = context_.loop.call_after(time, [this, slot, pending = defer(Wait::kOperatorCommand)]() mutable {
    sleeps_.erase(slot);
    pending.finish(Status());
  });
}

void Session::begin_monitor() {
  const uint64_t slot = open_slot();
  monitor_ =
      std::make_unique<Monitor>(context_.controls.monitors, context_.loop_number, *this, slot, context_.waiting_bytes);
  complete(slot, [](Reply& out) { out.ok(); });
}

// --- Client-side caching ---------------------------------------------------------------------------------------------

Tracking& Session::begin_tracking() {
  if (tracking_ == nullptr) tracking_ = std::make_unique<Tracking>(tracking_link_, context_.loop);
  return *tracking_;
}

void Session::end_tracking() {
  if (tracking_ != nullptr) tracking_->end_start();
  if (subscriptions_ != nullptr) subscriptions_->release_all();
  tracking_link_.end_redirection();
  tracking_.reset();
}

void Session::run_tracked(Arguments arguments) {
  const Command& command = *current_.command;
  const uint64_t slot = replies_.next();
  const bool is_exec = command.in_multi == InMulti::kCommits;
  if (is_exec && is_queuing() && !transaction_->is_aborted && !transaction_->is_dirty)
    tracking_->on_exec(slot, *transaction_);
  command.run(*this, arguments);
  if (tracking_ == nullptr) return;
  // The store never answers inside a call, so a request that has its reply has failed. A blocking one counts when
  // it ends: invalidations must not wait for it.
  const bool is_under_way = slot >= replies_.first() && slot < replies_.next() && !replies_.at(slot).done;
  if (is_under_way && !is_exec && !blocking_.has_call() && !replies_.awaits_turn(slot))
    tracking_->on_request(slot, command, arguments);
  if (!command.keeps_caching && !is_queuing()) tracking_->end_exception();
}

// --- Subscribers -----------------------------------------------------------------------------------------------------

Subscriptions& Session::subscriptions() {
  if (subscriptions_ == nullptr) {
    subscriptions_ = std::make_unique<Subscriptions>(*this, context_.loop, context_.pubsub, context_.loop_number,
                                                     context_.waiting_bytes, &tracking_link_);
  }
  return *subscriptions_;
}

bool Session::push(uint64_t after, absl::FunctionRef<void(Reply&)> write, std::shared_ptr<const SharedPayload> last) {
  const bool is_shared = replies_.push(after, settings_.protocol, write, std::move(last));
  count_waiting();
  replies_.stream().wrote();
  return is_shared;
}

void Session::disconnect(std::string_view why) {
  if (is_closing()) return;
  log::info("the subscriber {} is disconnected: {}", info_.address, why);
  ++context_.stats.subscribers_disconnected;
  close_soon();
}

}  // namespace flux::server::resp
