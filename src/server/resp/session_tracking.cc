// How a session tells its Tracking of requests and replies.
#include "server/resp/session.h"

namespace flux::server::resp {

Tracking& Session::begin_tracking() {
  if (tracking_ == nullptr) tracking_ = std::make_unique<Tracking>(*this);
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
  // The store never answers inside a call, so a request that has its reply has failed. A blocking one is left to the
  // feed: invalidations must not wait for it.
  const bool is_under_way = slot >= first_slot_ && slot - first_slot_ < slots_.size() && !slots_[slot - first_slot_].done;
  if (is_under_way && !is_exec && blocked_ == nullptr && !turns_.contains(slot))
    tracking_->on_request(slot, command, arguments);
  if (command.handler != cmd_client && !is_queuing()) tracking_->end_exception();
}

void Session::join_replies(uint64_t first) {
  for (size_t i = first - first_slot_ + 1; i < slots_.size(); ++i) slots_[i].continues_reply = true;
}

void Session::push_between_replies(absl::FunctionRef<void(Reply&)> write) {
  push(is_inside_reply() ? first_slot_ + slots_.size() - 1 : 0, write);
}

}  // namespace flux::server::resp
