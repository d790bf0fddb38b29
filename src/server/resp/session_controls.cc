// The parts of a session that operators and subscribers use.
#include <fmt/core.h>

#include <algorithm>

#include "base/log.h"
#include "server/resp/session.h"

namespace flux::server::resp {

// --- Operators -------------------------------------------------------------------------------------------------------

ClientInfo Session::describe() const {
  ClientInfo info = info_;
  info.protocol = protocol_;
  info.user = principal_.name();
  info.is_monitor = monitor_ != nullptr;
  info.is_blocked = is_blocked();
  if (tracking_ != nullptr) {
    info.tracking_flags = tracking_->is_redirect_broken() ? "tR" : "t";
    if (tracking_->options().mode == TrackingOptions::Mode::kBroadcast) info.tracking_flags += 'B';
    info.redirect = tracking_->redirect_id();
  }
  if (is_queuing()) info.queued = std::ssize(transaction_->queue());
  info.pending = slots_.size();
  info.unsent_bytes = stream_ ? stream_->unsent_bytes() : 0;
  if (subscriptions_ != nullptr) {
    for (const SubscriptionKind kind : kSubscriptionKinds) {
      info.subscriptions[static_cast<size_t>(kind)] = subscriptions_->count(kind);
    }
  }
  return info;
}

bool Session::must_wait_for_pause() {
  // An operator can always log in and end the pause.
  constexpr Handler kNeverPaused[] = {cmd_auth, cmd_hello, cmd_client};
  if (command_ == nullptr || std::ranges::count(kNeverPaused, command_->handler) != 0) return false;
  constexpr Handler kLikeWrites[] = {cmd_publish, cmd_spublish, cmd_ft_create, cmd_ft_drop, cmd_ft_dropindex};
  const bool is_read_only_script = command_->runs_script && command_->name.ends_with("_ro");
  const bool writes = (command_->effect == Effect::kWrite && !is_read_only_script) ||
                      std::ranges::count(kLikeWrites, command_->handler) != 0 ||
                      changes_libraries(*command_, parser_.arguments());
  const Micros left = context_.controls.pause.time_left(writes, context_.loop.now());
  if (left <= Micros(0)) return false;
  context_.loop.cancel(pause_timer_);
  pause_timer_ = context_.loop.call_after(left, [this] {
    pause_timer_ = {};
    on_pause_ended();
  });
  hold_back({});
  return true;
}

void Session::on_pause_ended() {
  if (held_back_) go_on();
}

void Session::reply_ok_after(Micros time) {
  const uint64_t slot = open_slot();
  pause_requests();
  sleeps_[slot] = context_.loop.call_after(time, [this, slot] {
    const SessionPtr self(this);
    sleeps_.erase(slot);
    resume_requests();
    complete(slot, [](Reply& out) { out.ok(); });
  });
}

void Session::begin_monitor() {
  const uint64_t slot = open_slot();
  monitor_ =
      std::make_unique<Monitor>(context_.controls.monitors, context_.loop_number, *this, slot, context_.waiting_bytes);
  complete(slot, [](Reply& out) { out.ok(); });
}

void Session::show_to_monitors(Arguments arguments) {
  static const uint32_t kAdmin = acl::find_category("admin");
  if (monitor_ != nullptr || (acl::commands()[rule_name(*command_, arguments)].categories & kAdmin) != 0) return;
  const uint64_t millis = wall_now().value();
  context_.controls.monitors.show(
      context_.loop_number,
      fmt::format("{}.{:03}000 [{} {}]{}", millis / 1000, millis % 1000, keyspace_.is_default() ? "0" : info_.keyspace,
                  info_.address, monitored_words(*command_, arguments)));
}

void Session::count_error(std::string_view error) {
  ++context_.stats.errors;
  context_.controls.errors.add(error);
}

// --- Subscribers -----------------------------------------------------------------------------------------------------

Subscriptions& Session::subscriptions() {
  if (subscriptions_ == nullptr) {
    subscriptions_ = std::make_unique<Subscriptions>(*this, context_.loop, context_.pubsub, context_.loop_number,
                                                     context_.waiting_bytes);
  }
  return *subscriptions_;
}

void Session::push(uint64_t after, absl::FunctionRef<void(Reply&)> write) {
  const bool waits = after >= first_slot_;
  std::string& out = waits ? pushes_[after] : stream_->outbox();
  const size_t before = out.size();
  Reply reply(out, protocol_);
  write(reply);
  if (waits) queued_bytes_ += out.size() - before;
  context_.stats.usage.sent(out.size() - before);
  count_waiting();
  stream_->wrote();
}

void Session::disconnect(std::string_view why) {
  if (is_closing()) return;
  log::info("the subscriber {} is disconnected: {}", info_.address, why);
  ++context_.stats.subscribers_disconnected;
  close_soon();
}

}  // namespace flux::server::resp
