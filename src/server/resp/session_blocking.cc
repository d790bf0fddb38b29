// How a session runs a blocking command.
#include "base/text.h"
#include "server/blocking_call.h"
#include "server/resp/formatters.h"
#include "server/resp/session.h"

namespace flux::server::resp {

void Session::block(const types::Row& row, Arguments arguments) {
  // The count orders the clients of one millisecond. The rest tells doors apart.
  const uint64_t number = context_.stats.commands.value() << 32 | (fnv1a(info_.address) + info_.id) % UINT32_MAX;
  auto call = std::make_shared<BlockingCall>(context_.loop, row, arguments, types::Ticket{wall_now(), number});
  pause_requests();
  in_turn([this, call = std::move(call), &blocking = *command_](uint64_t slot) mutable {
    const auto check_rights = [this, &blocking] { return principal_.check(use_of(blocking, blocked_->words())); };
    const auto done = [self = SessionPtr(this), slot, &blocking](const BlockingCall::Outcome& outcome) {
      if (self->tracking_ != nullptr && !outcome.answer.empty()) {
        self->tracking_->on_unblocked(slot, blocking, self->blocked_->words());
      }
      if (std::exchange(self->blocked_, nullptr)->has_waited()) ++self->context_.stats.waits_ended;
      if (outcome.position.index != Index()) self->note_written({.position = outcome.position});
      if (outcome.is_client_gone) self->closing_ = true;
      self->slots_[slot - self->first_slot_].began = self->context_.loop.now();  // waiting is not being slow
      self->watch_for_hangup(false);
      self->resume_requests();
      self->complete(slot, [&](Reply& reply) {
        if (outcome.is_client_gone) return;
        if (outcome.status.message().starts_with("UNBLOCKED")) return reply.error(outcome.status.message());
        if (!outcome.status.ok()) return reply.error(outcome.status);
        outcome.answer.empty() ? reply.null_array() : write_answer(reply, outcome.answer);
      });
    };
    blocked_ = std::move(call);
    watch_for_hangup(true);
    if (has_input_ended_ || closing_) blocked_->hang_up();
    blocked_->start(kv(), {.keyspace = keyspace_,
                           .lane = lane(),
                           .durability = durability_,
                           .check_rights = check_rights,
                           .on_wait = [this] { ++context_.stats.waits_begun; },
                           .done = done});
  });
}

bool Session::is_blocked() const { return blocked_ != nullptr && blocked_->has_waited(); }

void Session::unblock(Status with) { std::shared_ptr(blocked_)->unblock(std::move(with)); }

void Session::hang_up() {
  if (const std::shared_ptr<BlockingCall> call = blocked_) call->hang_up();
}

void Session::abandon_blocked() {
  if (const std::shared_ptr<BlockingCall> call = std::move(blocked_)) call->abandon();
}

}  // namespace flux::server::resp
