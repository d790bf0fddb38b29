#include "server/resp/pending_reply.h"

#include <utility>

#include "server/resp/session.h"

namespace flux::server::resp {

Pause::Pause() = default;
Pause::Pause(Pause&& other) noexcept = default;
Pause::~Pause() { end(); }

Pause::Pause(Session& session, api::Wait why) {
  if (why == api::Wait::kNone) return;
  session_ = &session;
  ++session.pauses_;
  session.paused_for_ = why;
}

Pause& Pause::operator=(Pause&& other) noexcept {
  end();
  session_ = std::move(other.session_);
  return *this;
}

void Pause::end() {
  const SessionPtr session = std::move(session_);
  if (session != nullptr && --session->pauses_ == 0 && !session->is_detached_) session->on_pause_ended();
}

PendingReply::PendingReply(Session& session, api::Wait why)
    : session_(&session), slot_(session.open_slot()), pause_(session, why) {}

PendingReply::PendingReply(PendingReply&& other) noexcept = default;

// In another turn, because the owner of the callback may be in the middle of its own end.
PendingReply::~PendingReply() {
  if (session_ == nullptr || session_->is_detached_) return;
  session_->context().loop.post([session = session_, slot = slot_, pause = std::move(pause_)] {
    if (session->is_detached_) return;
    const Status dropped(ErrorCode::kOutcomeUnknown, "the command has ended without a reply");
    session->complete(slot, [&](Reply& reply) { reply.error(dropped); });
  });
}

void PendingReply::finish(absl::FunctionRef<void(Reply&)> write) {
  const SessionPtr session = std::move(session_);
  const Pause pause = std::move(pause_);
  session->complete(slot_, write);
}

void PendingReply::finish(const Status& status) {
  finish(status, [](Reply& reply) { reply.ok(); });
}

void PendingReply::finish(const Status& status, absl::FunctionRef<void(Reply&)> write) {
  finish([&](Reply& reply) { status.ok() ? write(reply) : reply.error(status); });
}

}  // namespace flux::server::resp
