#include "server/resp/pubsub/publishing.h"

#include <algorithm>
#include <utility>

#include "base/text.h"
#include "server/resp/nodes/deliveries.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

using Counted = absl::AnyInvocable<void(Result<int64_t>)>;

// A lost node may still deliver a message of this connection, so the relay refuses all its later ones.
void close_behind_stray(Session& session) {
  session.context().loop.post([held = SessionPtr(&session)] {
    if (!held->closed()) held->finish_and_close();
  });
}

// `done` may run inside the call. REQUIRES: the message has got room.
void send_now(Session& session, Message message, Version commit, Counted done) {
  SessionContext& context = session.context();
  const bool counts_all = covers_cluster(session);
  if (RelayLink* const relay = relay_of(session)) {
    std::shared_ptr<bool>& has_stray = session.history().messages.has_stray;
    if (has_stray == nullptr) has_stray = std::make_shared<bool>(false);
    const size_t own = counts_all ? 0 : context.pubsub.count_receivers(message.channel, message.is_sharded);
    return relay->send({.subscriber = commit.value(),
                        .words = {message.is_sharded ? "spublish" : "publish", message.channel, message.payload},
                        .has_stray = has_stray},
                       [held = SessionPtr(&session), counts_all, own,
                        done = std::move(done)](const Result<std::string_view>& answer) mutable {
                         if (answer.status().code() == ErrorCode::kOutcomeUnknown) close_behind_stray(*held);
                         if (!answer.ok()) return done(answer.status());
                         done(counts_all ? parse_integer(*answer).value_or(0) : static_cast<int64_t>(own));
                       });
  }
  const Deliveries::Sent sent = context.deliveries->publish(std::move(message), commit, counts_all);
  const auto count = static_cast<int64_t>(sent.receivers);
  if (!sent.is_under_way) return done(count);
  env::Task answer = [count, done = std::move(done)]() mutable { done(count); };
  commit == Version() ? context.deliveries->await_arrival(std::move(answer))
                      : context.deliveries->await_delivery(std::move(answer));
}

void send_message(Session& session, Message message, Version commit, Counted done) {
  if (relay_of(session) != nullptr) return send_now(session, std::move(message), commit, std::move(done));
  session.context().deliveries->with_room(
      [held = SessionPtr(&session), message = std::move(message), commit, done = std::move(done)]() mutable {
        send_now(*held, std::move(message), commit, std::move(done));
      });
}

// While messages of the connection's programs are under way, its later ones must take their place behind them.
Version place_of_next_message(Session& session, Version commit) {
  ClientHistory::Messages& own = session.history().messages;
  if (!session.has_version(kVersion4)) return Version();
  return own.newest_commit = own.programs_under_way == 0 ? commit : std::max(own.newest_commit, commit);
}

void let_later_slots_go_on(Session& session, uint64_t slot) {
  ReplyQueue& replies = session.replies();
  replies.at(slot).is_sent_message = true;
  if (replies.is_turn_due()) replies.take_turns_soon(SessionPtr(&session));
}

void publish_now(PendingReply pending, Message message) {
  Session& session = *pending;
  const uint64_t slot = pending.slot();
  Counted answer = [pending = std::move(pending)](const Result<int64_t>& count) mutable {
    pending.finish([&](Reply& reply) { write_count(reply, count); });
  };
  if (session.history().messages.programs_under_way != 0) {
    return OpenProgram().publish(
        session, slot, Version(), {std::move(message)},
        [answer = std::move(answer)](ReceiverCounts counts) mutable { answer(counts.front()); });
  }
  // A subscriber at a gateway gets its next own message after this reply.
  if (relay_of(session) == nullptr || !session.is_subscriber()) let_later_slots_go_on(session, slot);
  send_now(session, std::move(message), Version(), std::move(answer));
}

}  // namespace

void write_count(Reply& reply, const Result<int64_t>& count) {
  count.ok() ? reply.integer(*count) : reply.error(count.status());
}

void publish_message(PendingReply pending, Message message) {
  Deliveries* const deliveries = pending->context().deliveries;
  if (deliveries == nullptr) return publish_now(std::move(pending), std::move(message));
  deliveries->with_room([pending = std::move(pending), message = std::move(message)]() mutable {
    publish_now(std::move(pending), std::move(message));
  });
}

void publish_unannounced(Session& session, Message message) {
  send_message(session, std::move(message), place_of_next_message(session, Version()), [](const Result<int64_t>&) {});
}

// If the node cannot be told, the program runs all the same.
bool OpenProgram::open(Session& session, env::Task announced) {
  if (!session.has_version(kVersion4)) return true;
  RelayLink* const relay = relay_of(session);
  number_ = relay != nullptr ? ++session.context().relayed_programs : session.context().deliveries->open_program();
  if (relay == nullptr) return true;
  relay->send({.subscriber = number_, .words = {kRelayedProgram, "open"}},
              [announced = std::move(announced)](const auto&) mutable { announced(); });
  return false;
}

void OpenProgram::publish(Session& session, uint64_t slot, Version commit, std::vector<Message> messages,
                          absl::AnyInvocable<void(ReceiverCounts)> done) const {
  struct Gathering {
    SessionPtr session;
    ReceiverCounts counts;
    size_t left;
    absl::AnyInvocable<void(ReceiverCounts)> done;

    void end_one() {
      if (--left != 0) return;
      --session->history().messages.programs_under_way;
      done(std::move(counts));
    }
  };
  const Version place = place_of_next_message(session, commit);
  ++session.history().messages.programs_under_way;
  let_later_slots_go_on(session, slot);
  const auto all = std::make_shared<Gathering>(
      Gathering{&session, ReceiverCounts(messages.size(), int64_t{0}), messages.size() + 1, std::move(done)});
  for (size_t i = 0; i < messages.size(); ++i) {
    send_message(session, std::move(messages[i]), place, [all, i](Result<int64_t> count) {
      all->counts[i] = std::move(count);
      all->end_one();
    });
  }
  RelayLink* const relay = relay_of(session);
  if (relay == nullptr && number_ != 0) session.context().deliveries->end_program(number_);
  if (relay == nullptr || (number_ == 0 && place == Version())) return all->end_one();
  // The node answers after the delivery.
  const bool waits = !messages.empty();
  relay->send({.subscriber = number_, .words = {kRelayedProgram, "end"}}, [all, waits](const auto&) {
    if (waits) all->end_one();
  });
  if (!waits) all->end_one();
}

}  // namespace flux::server::resp
