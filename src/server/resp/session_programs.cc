// A script or a transaction on its way: to the store, and then with its messages to the subscribers.
#include <utility>

#include "base/log.h"
#include "server/resp/session.h"

namespace flux::server::resp {

// A program cannot run again when there is room for its reply. So a client with this much unread is disconnected.
constexpr size_t kUnreadResultsBytesMax = 256_MiB;

// Each step hands the object on to the callback of the next one.
struct Session::Program {
  using Ptr = std::unique_ptr<Program>;

  SessionPtr session;
  uint64_t slot = 0;
  ProgramTraits traits;
  MessagesOf messages_of;
  ProgramDone done;
  OpenProgram open = {};

  static void send(Ptr self, const api::WriteRequest& request) {
    Program& program = *self;
    Session& session = *self->session;
    auto answered = [self = std::move(self)](api::WriteReply answer) mutable {
      on_answer(std::move(self), std::move(answer));
    };
    if (!session.replies_.at(program.slot).is_queued) {
      if (program.traits.publishes) program.open.open(session, [] {});
      return session.kv().write(session.settings_.applied_to(request, session.info_), std::move(answered));
    }
    if (!program.traits.publishes)
      return session.mixed_.add_whole(program.slot, request, program.traits.may_use_other_keys, std::move(answered));
    session.mixed_.add_whole(
        program.slot, request, program.traits.may_use_other_keys, std::move(answered),
        [&program](env::Task announced) { return program.open.open(*program.session, std::move(announced)); });
    session.mixed_.send_soon();
  }

  static void on_answer(Ptr self, api::WriteReply&& answer) {
    Session& session = *self->session;
    ReplyQueue& replies = session.replies_;
    replies.note_end(replies.at(self->slot), answer.status.code(), answer.stages);
    if (answer.status.ok()) session.history_.note_written(answer);
    if (session.tracking_ != nullptr) session.tracking_->own_writes().on_answer(self->slot, answer);
    if (session.unread_bytes() > (replies.is_budget_exceeded() ? kUnsentBytesMax : kUnreadResultsBytesMax)) {
      log::warn("{} does not read the replies of its scripts or transactions -> closed", session.info_.address);
      session.end();
    }
    if (!self->traits.publishes) return self->done(self->slot, std::move(answer), {});
    publish_in_turn(std::move(self), std::move(answer));
  }

  // The messages follow the earlier requests, as those of PUBLISH do. No request on data waits for them.
  static void publish_in_turn(Ptr self, api::WriteReply&& answer) {
    const SessionPtr session = self->session;
    const uint64_t number = self->slot;
    ReplySlot& slot = session->replies_.at(number);
    if (!std::exchange(slot.is_queued, false)) session->order_.end(slot.touch);
    slot.touch = {.is_message = true, .is_program = true};
    session->order_.begin(slot.touch, slot.command);
    session->replies_.await_turn(
        number,
        [self = std::move(self), answer = std::move(answer)](uint64_t) mutable {
          publish(std::move(self), std::move(answer));
        },
        ReplyQueue::AtClose::kRuns);
    session->mixed_.send_soon();
    if (session->is_held_back() && !session->closed()) session->go_on();
  }

  static void publish(Ptr self, api::WriteReply&& answer) {
    const uint64_t slot = self->slot;
    const SessionPtr session = self->session;
    const OpenProgram open = self->open;
    std::vector<Message> messages = answer.status.ok() ? self->messages_of(answer) : std::vector<Message>();
    const Version commit = answer.position.version;
    open.publish(*session, slot, commit, std::move(messages),
                 [self = std::move(self), answer = std::move(answer)](ReceiverCounts counts) mutable {
                   self->done(self->slot, std::move(answer), std::move(counts));
                 });
  }
};

void Session::send_program(const api::WriteRequest& request, const ProgramTraits& traits, MessagesOf messages_of,
                           ProgramDone done) {
  current_.touch.is_message = current_.touch.is_program = traits.publishes;
  // At a gateway, it waits there until the node knows of it.
  if (traits.publishes && has_version(kVersion4) &&
      (context_.proxy != nullptr || mixed_.wants(current_.command, current_.touch, false)))
    current_.form = Form::kInRound;
  current_.bytes = traits.bytes;
  const bool is_sent = !request.commands.empty();
  if (tracking_ != nullptr && is_sent) tracking_->own_writes().on_program(replies_.next(), request.commands);
  auto program = std::make_unique<Program>(this, open_slot(), traits, std::move(messages_of), std::move(done));
  if (!is_sent) return Program::publish_in_turn(std::move(program), {});
  Program::send(std::move(program), request);
}

}  // namespace flux::server::resp
