#include "server/resp/blocking.h"

#include "base/text.h"
#include "commands/formatters.h"
#include "server/blocking_call.h"
#include "server/resp/session.h"

namespace flux::server::resp {

void Blocking::begin(Session& session, const types::Row& row, Arguments arguments) {
  // The count orders the clients of one millisecond. The rest tells doors apart.
  const uint64_t number =
      session.context().stats.commands.value() << 32 | (fnv1a(session.info().address) + session.info().id) % UINT32_MAX;
  auto call =
      std::make_shared<BlockingCall>(session.context().loop, row, arguments, types::Ticket{session.wall_now(), number});
  session.in_turn(Wait::kBlockingCommand, [this, &session, call = std::move(call),
                                           &blocking = session.command()](PendingReply pending) mutable {
    const auto check_rights = [this, &session, &blocking] {
      return session.principal().check(use_in(session.keyspace_name(), blocking, blocked_->words()));
    };
    session.replies().at(pending.slot()).claim.reset();  // the wait may last for ever
    auto done = [this, self = std::move(pending), &blocking](const BlockingCall::Outcome& outcome) mutable {
      if (self->tracking() != nullptr && !outcome.answer.empty()) {
        self->tracking()->on_unblocked(self.slot(), blocking, blocked_->words());
      }
      if (std::exchange(blocked_, nullptr)->has_waited()) ++self->context().stats.waits_ended;
      if (outcome.position.index != Index()) self->history().note_written({.position = outcome.position});
      if (outcome.is_client_gone) self->close_after_reply();
      self->replies().at(self.slot()).began = self->context().loop.now();  // waiting is not being slow
      self->watch_for_hangup(false);
      self.finish([&](Reply& reply) {
        if (outcome.is_client_gone) return;
        if (outcome.status.message().starts_with("UNBLOCKED")) return reply.error(outcome.status.message());
        if (!outcome.status.ok()) return reply.error(outcome.status);
        outcome.answer.empty() ? reply.null_array() : commands::write_answer(reply, outcome.answer);
      });
    };
    blocked_ = std::move(call);
    if (earlier_ == nullptr) earlier_ = std::make_unique<EarlierWaits>();
    session.watch_for_hangup(true);
    if (session.has_input_ended() || session.is_closing()) blocked_->hang_up();
    blocked_->start(session.kv(), {.keyspace = session.settings().keyspace,
                                   .lane = session.info().lane(),
                                   .durability = session.settings().durability,
                                   .check_rights = check_rights,
                                   .on_wait = [&session] { ++session.context().stats.waits_begun; },
                                   .done = std::move(done),
                                   .earlier = earlier_.get(),
                                   .is_at_node = session.context().proxy == nullptr});
  });
}

bool Blocking::is_blocked() const { return blocked_ != nullptr && blocked_->has_waited(); }

void Blocking::unblock(Status with) { std::shared_ptr(blocked_)->unblock(std::move(with)); }

void Blocking::hang_up() {
  if (const std::shared_ptr<BlockingCall> call = blocked_) call->hang_up();
}

void Blocking::abandon() {
  if (const std::shared_ptr<BlockingCall> call = std::move(blocked_)) call->abandon();
}

}  // namespace flux::server::resp
