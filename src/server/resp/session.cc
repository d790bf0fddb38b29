#include "server/resp/session.h"

#include <fmt/core.h>

#include <algorithm>
#include <functional>

#include "api/command_scope.h"
#include "api/limits.h"
#include "api/read_codec.h"
#include "base/log.h"
#include "base/portion.h"
#include "base/probe.h"
#include "base/text.h"
#include "server/resp/pipeline/sink_stream.h"

namespace flux::server::resp {
namespace {

// The number of requests that one connection may have under way.
constexpr size_t kPendingMax = 4096;
constexpr size_t kPendingResume = kPendingMax / 2;
// The size of the writes that one connection may have under way.
constexpr size_t kWriteBytesMax = 8_MiB;
// A command that writes a whole value again counts as this large. So all that are under way end in time, even if their
// values are as large as they can be.
constexpr size_t kUnknownWorkBytes = 32_KiB;
// A connection lets others have their turn after this time, and earlier if the turn of the loop is long already.
constexpr Micros kTurnMax = Millis(2);
constexpr Micros kLongLoopTurn = Millis(10);
constexpr Micros kTurnMin{100};
// Requests of a client that writes before it reads. Beyond this, and beyond the node's budget, the connection is not
// read from; it is closed unless the client begins to read in time.
constexpr size_t kBacklogBytesMax = 256_MiB;
constexpr size_t kBacklogTurnBytes = 64_KiB;  // then other connections have their turn
constexpr Micros kStallTimeout = Millis(10'000);
// A request that is larger than this and not complete is refused then.
constexpr size_t kPartBytesMax = 1_MiB;

constexpr ParserLimits kLimits{.arguments_max = api::kElementsPerCommandMax * 2 + 8,
                               .bulk_bytes_max = api::kWholeStringBytesMax,
                               .request_bytes_max = api::kLargeRequestBytesMax,
                               .skipped_length_max = 1_GiB};

// A client that has to log in (compare CVE-2021-32675, CVE-2025-21605).
constexpr ParserLimits kStrangerLimits{
    .arguments_max = 10, .bulk_bytes_max = 16_KiB, .inline_bytes_max = 16_KiB, .excess = "unauthenticated"};
constexpr Micros kLoginTimeout = Millis(10'000);

// Whether the command may change the user, the keyspace, the subscriptions or another setting.
bool may_change_connection(const Command& command, const Touch& touch) {
  if (!command.needs_connection() || touch.is_message || command.runs_script() || command.sets_caching) return false;
  if (command.in_multi == InMulti::kCommits) return touch.reads_afterwards;
  return command.in_multi != InMulti::kAtOnce && command.name != "unwatch";
}

// Lets the next requests wait for another turn of the loop, if those since `began` have taken long.
void yield_if_long(Session& session, MonoTime began) {
  env::Loop& loop = session.context().loop;
  const MonoTime now = loop.precise_now();
  if (now - began < (now - loop.now() < kLongLoopTurn ? kTurnMax : kTurnMin)) return;
  loop.post([pause = Pause(session, Wait::kOtherClients)]() mutable { pause.end(); });
}

// The further arguments of a request are probably like its first ones. The last few are mostly options.
ClientRoom::Size size_of(const Parser::Announced& request, size_t queued_bytes) {
  constexpr size_t kOptionsMax = 4, kOptionsBytes = 64_KiB;
  const size_t further = request.missing_arguments > kOptionsMax ? request.missing_arguments : 0;
  const size_t expected =
      request.bytes + kOptionsBytes + further * (request.bytes / std::max<size_t>(request.arguments, 1));
  return {queued_bytes + request.bytes, request.arguments + request.missing_arguments,
          std::min(queued_bytes + expected, api::kLargeRequestBytesMax)};
}

// Returns false if the next request must wait for memory; the session is paused then. Sets `refusal` if it never fits.
bool claim_memory(Session& session, const ClientRoom::Size& size, Status& refusal) {
  ClientRoom& room = session.replies().room();
  const Result<bool> is_granted = room.claim(size);
  if (!is_granted.ok()) return refusal = is_granted.status(), true;
  if (!*is_granted) room.retry_later([pause = Pause(session, Wait::kOtherClients)]() mutable { pause.end(); });
  return *is_granted;
}

// Returns false if the next request, a write, must wait for those of other clients; the session is paused then.
bool enter_window(Session& session, size_t bytes) {
  WriteWindow::Share& share = session.replies().room().writes();
  if (share.admits(bytes)) [[likely]]
    return true;
  share.await(bytes, [pause = Pause(session, Wait::kOtherClients)]() mutable { pause.end(); });
  return false;
}

void show_to_monitors(Session& session, Arguments arguments) {
  static const uint32_t kAdmin = acl::find_category("admin");
  if ((acl::commands()[session.command().rule].categories & kAdmin) != 0) return;
  const uint64_t millis = session.wall_now().value();
  session.context().controls.monitors.show(
      session.context().loop_number,
      fmt::format("{}.{:03}000 [{} {}]{}", millis / 1000, millis % 1000,
                  session.settings().keyspace.is_default() ? "0" : session.info().keyspace, session.info().address,
                  monitored_words(session.command(), arguments)));
}

}  // namespace

Session::Session(SessionContext& context, std::unique_ptr<env::Stream> stream, uint64_t id,
                 std::function<void()> on_closed)
    : context_(context),
      replies_(context, info_, std::move(stream)),
      parser_(kLimits),
      principal_(context.loop, context.access, replies_.stream().peer_address(), "resp", context.proxy),
      on_closed_(std::move(on_closed)) {
  info_.id = id;
  info_.address = replies_.stream().peer_address();
  info_.local_address = replies_.stream().local_address();
  info_.connected = info_.last_request = context_.loop.now();
  replies_.stream().set_handler(this);
  set_read_level({});
  settings_.set_cross_group(api::CrossGroup::kDefault, context_);
  if (principal_.account() != nullptr) return;
  login_timeout_ = context_.loop.call_after(kLoginTimeout, [this] {
    login_timeout_ = {};
    if (principal_.account() == nullptr) finish_and_close();
  });
}

Session::~Session() { detach(); }

void Session::detach() {
  is_detached_ = true;
  replies_.is_closed() ? blocking_.hang_up() : blocking_.abandon();
  if (!replies_.is_closed()) mixed_.abandon();
  monitor_.reset();
  tracking_link_.detach();
  tracking_.reset();
  replies_.detach();
  for (env::TimerId* const timer : {&login_timeout_, &pause_timer_, &stall_timer_}) {
    if (*timer != env::TimerId()) context_.loop.cancel(std::exchange(*timer, {}));
  }
  for (const auto& [slot, timer] : std::exchange(sleeps_, {})) context_.loop.cancel(timer);
}

size_t Session::on_data(env::Stream&, std::string_view data) {
  const SessionPtr self(this);
  info_.last_request = context_.loop.now();
  context_.stats.command_rate.note(info_.last_request, context_.stats.commands);
  principal_.set_certified_name(replies_.stream().peer_name());
  if (backlog_.empty()) {
    const size_t consumed = take_requests(data, SIZE_MAX);
    if (!is_held_back() || closing_ || replies_.is_closed()) return consumed;
    data.remove_prefix(consumed);
    // The stream drops its input if the client leaves.
    if (data.size() > kPartBytesMax && !replies_.is_full() && !watches_for_hangup_) return consumed;
    backlog_.append(data);
    input_bytes_ = 0;
    read_ahead();
    return consumed + data.size();
  }
  backlog_.append(data);
  is_held_back() ? read_ahead() : take_backlog();
  return data.size();
}

// A client may write its whole pipeline before it reads. If this side stopped reading, too, both would wait for ever.
void Session::read_ahead() {
  count_waiting();
  if (closing_ || !(replies_.is_full() || watches_for_hangup_))
    return replies_.stream().pause_reading();  // it waits for the store, which will go on
  const size_t bytes_max = is_stranger_ || replies_.is_budget_exceeded() ? kPartBytesMax : kBacklogBytesMax;
  if (backlog_.size() <= bytes_max) return replies_.stream().resume_reading();
  replies_.stream().pause_reading();
  if (stall_timer_ != env::TimerId()) return;
  stall_timer_ =
      context_.loop.call_after(kStallTimeout, [this, replied = replies_.first(), unsent = replies_.unsent_bytes()] {
        stall_timer_ = {};
        if (!is_held_back()) return;
        if (replies_.first() != replied || replies_.unsent_bytes() < unsent) return read_ahead();
        log::warn("{} has sent {} bytes of requests and reads no replies -> closed", info_.address, backlog_.size());
        close_soon();
      });
}

void Session::take_backlog() {
  const size_t consumed = take_requests(backlog_.view(), kBacklogTurnBytes);
  backlog_.consume(consumed);
  input_bytes_ = 0;
  if (replies_.is_closed()) return;
  count_waiting();
  if (is_held_back()) return read_ahead();
  if (consumed >= kBacklogTurnBytes) return take_backlog_soon();
  has_input_ended_ ? finish_and_close() : replies_.stream().resume_reading();
}

void Session::take_backlog_soon() {
  replies_.stream().pause_reading();
  context_.loop.post([self = SessionPtr(this)] {
    if (!self->replies_.is_closed() && !self->is_held_back()) self->take_backlog();
  });
}

size_t Session::take_requests(std::string_view data, size_t bytes_max) {
  const commands::Table& table = command_table();
  size_t consumed = 0;
  MonoTime began;  // of the first command that may take long
  const bool is_watched = context_.traffic && context_.traffic->is_watched();
  while (!closing_ && !replies_.is_closed() && consumed < bytes_max) {
    if (pauses_ != 0 || replies_.size() >= kPendingMax || write_bytes_ >= kWriteBytesMax || replies_.is_full()) {
      hold_back(pauses_ != 0 ? paused_for_ : replies_.is_full() ? Wait::kUnreadReplies : Wait::kManyRequests);
      break;
    }
    if (is_stranger_ != (principal_.account() == nullptr)) [[unlikely]] {
      is_stranger_ = !is_stranger_;
      parser_.set_limits(is_stranger_ ? kStrangerLimits : kLimits);
    }
    size_t size = 0;
    Parsed parsed = parser_.parse(data.substr(consumed), size);
    if (parsed == Parsed::kIncomplete && ClientRoom::is_large_request(parser_.announced().bytes)) [[unlikely]] {
      const size_t queued = is_queuing() && !transaction_->is_aborted ? transaction_->bytes() : 0;
      if (!claim_memory(*this, size_of(parser_.announced(), queued), current_.refusal)) continue;
      if (!current_.refusal.ok()) parsed = parser_.abandon(size);
    }
    if (parsed == Parsed::kIncomplete) {
      if (!replies_.is_budget_exceeded() || data.size() - consumed <= waiting_budget(kPartBytesMax)) break;
      if (replies_.room().has_claim() && context_.controls.process.room->is_enforced()) break;
      FLUX_PROBE("the clients of a node send and ask for more than it can hold");
      current_.touch = {};
      close_after_reply();
      reply_error("ERR the clients of this node have too many bytes under way; try again later");
      break;
    }
    if (parsed == Parsed::kError) {
      ++context_.stats.protocol_errors;
      current_.touch = {};
      close_after_reply();
      reply_error("ERR " + parser_.error());
      break;
    }
    if (parser_.arguments().empty()) {
      if (parsed == Parsed::kTooLarge) {
        current_.command = nullptr, current_.touch = {}, current_.bytes = size;
        dispatch({});
      }
      consumed += size;
      continue;
    }
    current_.command = table.find(parser_.arguments());
    if (is_watched && current_.command != nullptr && current_.paced != replies_.next()) [[unlikely]] {
      const Pace pace = pace_request(*this, parser_.arguments());
      if (pace != Pace::kAskAgain) current_.paced = replies_.next();
      if (pace != Pace::kNow) {
        hold_back(Wait::kRate);
        break;
      }
    }
    if (current_.command != nullptr && current_.command->may_need_preparing() &&
        preparation_.must_wait(*this, *current_.command, parser_.arguments())) {
      continue;
    }
    const bool runs = current_.command != nullptr && (!is_queuing() || current_.command->in_multi == InMulti::kCommits);
    current_.touch = runs ? touch_of(*current_.command, parser_.arguments()) : Touch();
    if (runs && is_queuing()) transaction_->add_to(current_.touch);
    if (context_.controls.pause.may_be_on() && must_wait_for_pause(current_.command)) {
      hold_back(Wait::kClientPause);
      break;
    }
    if (is_queuing() && ClientRoom::is_large_request(transaction_->bytes()) && !transaction_->is_aborted) [[unlikely]] {
      const bool needs_claim = current_.refusal.ok() && current_.command != nullptr &&
                               (is_queued(*current_.command) || current_.command->in_multi == InMulti::kCommits);
      if (needs_claim && !claim_memory(*this, {.bytes = transaction_->bytes() + size}, current_.refusal)) continue;
    }
    if (!is_queuing() && replies_.room().has_claim()) [[unlikely]] {
      const size_t buffers = std::max(size, backlog_.capacity() + replies_.stream().input_capacity());
      const ClientRoom::Size whole{.bytes = size, .arguments = parser_.arguments().size(), .buffer_bytes = buffers};
      if (!claim_memory(*this, whole, current_.refusal)) continue;
    }
    if (current_.touch.effect == Effect::kWrite || current_.touch.is_message) {
      if (!enter_window(*this, size + (is_queuing() ? transaction_->bytes() : 0))) continue;
    }
    current_.bytes = size;
    current_.has_followers = consumed + size < data.size();
    current_.form = choose_form(parser_.arguments());
    if (const Wait wait = make_way(); wait != Wait::kNone) {
      hold_back(wait);
      break;
    }
    consumed += size;
    // The store bounds the work of the other commands.
    const bool is_timed = consumed < data.size() && current_.command != nullptr && current_.command->needs_connection();
    if (is_timed && began == MonoTime()) began = context_.loop.precise_now();
    dispatch(parser_.arguments());
    if (is_timed) yield_if_long(*this, began);
    current_.arguments = {};
    current_.form = Form::kAlone;
  }
  current_.form = Form::kAlone;
  current_.has_followers = false;
  preparation_.forget_script();
  if (!mixed_.empty()) mixed_.send();
  if (reads_.has_unsent_runs()) reads_.send_runs();
  if (std::exchange(has_write_runs_, false)) context_.kv.send_runs();
  if (closing_ || replies_.is_closed()) consumed = data.size();
  replies_.room().writes().end_turn();
  input_bytes_ = data.size() - consumed;
  count_waiting();
  return consumed;
}

Session::Form Session::choose_form(Arguments arguments) const {
  const Touch& touch = current_.touch;
  if (touch.effect == Effect::kNone) return Form::kAlone;
  if (mixed_.wants(current_.command, touch, current_.has_followers) &&
      mixed_.takes(current_.command, arguments, touch, current_.bytes))
    return Form::kInRound;
  const bool is_in_pipeline = current_.has_followers || reads_.has_unsent_runs() || has_write_runs_;
  const bool fits_run = current_.bytes <= kRunRequestBytesMax && !current_.command->needs_connection();
  return is_in_pipeline && fits_run && settings_.cross_group != api::CrossGroup::kOrdered ? Form::kInRun : Form::kAlone;
}

Wait Session::make_way() {
  if (current_.form == Form::kInRound) return Wait::kNone;
  if (!mixed_.empty() || order_.has_messages()) {
    // The requests that wait will be sent with the settings that the connection has then.
    const bool may_change = current_.command != nullptr && may_change_connection(*current_.command, current_.touch) &&
                            !(is_queuing() && is_queued(*current_.command));
    if (!mixed_.empty() && (current_.touch.effect != Effect::kNone || may_change) && !mixed_.make_way())
      return Wait::kRound;
    if (may_change && order_.has_messages()) return Wait::kEarlierMessages;
  }
  const Wait wait = mixed_.wait_of(current_.command, current_.touch);
  if (wait == Wait::kNone && current_.form == Form::kAlone && reads_.has_unsent_runs()) reads_.send_runs();
  return wait;
}

void Session::dispatch(Arguments arguments) {
  ++context_.stats.commands;
  context_.stats.usage.received(current_.bytes);
  if (settings_.muted_requests != 0) --settings_.muted_requests;
  current_.arguments = arguments;
  const bool is_too_large = arguments.empty() || !current_.refusal.ok();
  if (is_too_large) [[unlikely]] {
    const Status refusal = std::exchange(current_.refusal, {});
    reply([&](Reply& out) { refusal.ok() ? out.error("ERR " + parser_.error()) : out.error(refusal); });
  }
  if (is_too_large || !admit(*this, current_.command, arguments, current_.bytes)) {
    context_.stats.usage.rejected(current_.command);
    if (is_queuing()) transaction_->is_aborted = true;
    // As in Redis, an EXEC ends its transaction even if it is refused.
    if (current_.command != nullptr && current_.command->in_multi == InMulti::kCommits) transaction_.reset();
    if (tracking_ != nullptr && !is_queuing()) tracking_->end_exception();
    return;
  }
  context_.stats.usage.called(current_.command);
  if (context_.controls.monitors.any() && monitor_ == nullptr) show_to_monitors(*this, arguments);
  if (is_queuing() && is_queued(*current_.command)) return queue_command(*this, arguments);
  if (current_.command->is_audited()) [[unlikely]]
    audit_request(*this, arguments);
  if (tracking_ != nullptr) [[unlikely]]
    return run_tracked(arguments);
  current_.command->run(*this, arguments);
}

uint64_t Session::open_slot() {
  const MonoTime now = context_.loop.now();
  replies_.add({.touch = current_.touch,
                .is_queued = current_.form == Form::kInRound,
                .follows_in_run = current_.form != Form::kAlone && !replies_.empty() && replies_.back().began == now,
                .is_muted = settings_.muted_requests != 0,
                .protocol = settings_.protocol,
                .command = current_.command,
                .began = now,
                .held = std::exchange(last_wait_, {}),
                .claim = is_queuing() ? nullptr : replies_.room().take_claim()});
  if (current_.command != nullptr && current_.command->first_key > 0 && context_.requests != nullptr) {
    const auto first = static_cast<size_t>(current_.command->first_key);
    if (first < current_.arguments.size()) replies_.back().key.set(current_.arguments[first]);
  }
  if (current_.form != Form::kInRound) order_.begin(current_.touch, current_.command);
  if (current_.touch.effect == Effect::kWrite || current_.touch.is_message)
    replies_.room().writes().set_under_way(write_bytes_ += replies_.back().write_bytes = current_.bytes);
  return replies_.next() - 1;
}

void Session::write(std::span<const api::Command> commands, WriteFormatter format, int64_t extra, bool all_or_nothing) {
  if (current_.form == Form::kInRun && current_.has_followers && commands.size() == 1 &&
      mixed_.wants(commands.front()) &&
      mixed_.takes(current_.command, current_.arguments, current_.touch, current_.bytes))
    current_.form = Form::kInRound;
  if (current_.form != Form::kInRound && !commands.empty() && api::writes_more(commands.front()))
    current_.bytes += kUnknownWorkBytes;
  const uint64_t number = open_slot();
  ReplySlot& slot = replies_.back();
  slot.write_format = format;
  slot.extra = extra;
  if (slot.is_queued && commands.size() == 1 && !all_or_nothing && api::fits_mixed_run(commands.front()) &&
      !api::is_lone_read(commands))
    return mixed_.add_write(number, commands.front());
  const bool may_join_run = current_.form == Form::kInRun && &kv() == &context_.kv;
  has_write_runs_ = has_write_runs_ || may_join_run;
  const api::WriteRequest request = settings_.applied_to({.commands = commands,
                                                          .keyspace = settings_.keyspace,
                                                          .all_or_nothing = all_or_nothing,
                                                          .may_join_run = may_join_run},
                                                         info_);
  auto done = [self = SessionPtr(this), number](const api::WriteReply& answer) {
    if (answer.status.ok()) self->history_.note_written(answer);
    if (self->tracking_ != nullptr) self->tracking_->own_writes().on_answer(number, answer);
    self->replies_.write_answer(number, answer);
    self->finish(number);
  };
  slot.is_queued ? mixed_.add_whole(number, request, false, std::move(done)) : kv().write(request, std::move(done));
}

void Session::read(api::ReadRequest request, ReadFormatter format, int64_t extra) {
  const uint64_t number = open_slot();
  ReplySlot& slot = replies_.back();
  slot.read_format = format;
  slot.extra = extra;
  slot.is_queued ? mixed_.add_read(number, request) : reads_.begin(number, request, current_.form == Form::kInRun);
}

void Session::set_read_level(const ReadLevel& level) {
  const ReadLevel& chosen = level.consistency == api::Consistency::kDefault && context_.default_level != nullptr
                                ? *context_.default_level
                                : level;
  settings_.read_level = {.consistency = chosen.consistency, .after = {}, .age_max = chosen.age_max};
  if (level.consistency != api::Consistency::kSession) return;
  history_.seen = {};
  history_.seen_since = replies_.next();
  history_.seen.note(level.after);
}

void Session::in_turn(Wait why, absl::AnyInvocable<void(PendingReply)> task, ReplyQueue::AtClose at_close) {
  PendingReply reply = defer(why);
  const uint64_t slot = reply.slot();
  if (replies_.has_turn(slot)) return task(std::move(reply));
  replies_.await_turn(
      slot, [reply = std::move(reply), task = std::move(task)](uint64_t) mutable { task(std::move(reply)); }, at_close);
}

void Session::watch_for_hangup(bool on) {
  watches_for_hangup_ = on;
  if (on && !replies_.is_closed() && !has_input_ended_) replies_.stream().resume_reading();
}

void Session::count_waiting() {
  const size_t requests = input_bytes_ + backlog_.size() + (transaction_ != nullptr ? transaction_->bytes() : 0);
  replies_.count_waiting(requests);
}

void Session::finish(uint64_t number) {
  if (const ReplySlot& slot = replies_.at(number); !slot.done) [[likely]] {
    if (!slot.is_queued) order_.end(slot.touch);
    if (slot.write_bytes != 0) replies_.room().writes().set_under_way(write_bytes_ -= slot.write_bytes);
    replies_.finish(number);
  } else {
    replies_.write_done();
  }
  mixed_.send_soon();
  if (replies_.is_closed()) return;
  if (tracking_ != nullptr) [[unlikely]]
    tracking_->send_due(replies_.first());
  count_waiting();
  replies_.flush();
  if (closing_ && replies_.empty()) return replies_.close_after_flush();
  if (reads_.has_postponed()) reads_.repeat_postponed();
  if (replies_.is_turn_due()) replies_.take_turns_soon(SessionPtr(this));
  if (!is_held_back()) return;
  if (replies_.is_full() || (replies_.size() <= kPendingResume && write_bytes_ <= kWriteBytesMax / 2)) go_on();
}

void Session::hold_back(Wait why) {
  held_back_ = why;
  held_since_ = context_.loop.now();
  context_.stats.usage.began_to_wait(why);
  replies_.stream().pause_reading();
}

// The request that waits for earlier ones is still the current one.
void Session::go_on() {
  if (replies_.is_full()) return read_ahead();
  if (pauses_ != 0 || mixed_.holds_back() || (held_back_ == Wait::kEarlierMessages && order_.has_messages())) return;
  const bool follows = held_back_ == Wait::kEarlierWrites || held_back_ == Wait::kEarlierReads;
  if (follows && mixed_.wait_of(current_.command, current_.touch) != Wait::kNone) return;
  const Micros time = context_.loop.now() - held_since_;
  last_wait_ = longer(last_wait_, api::Waited::of(held_back_, time));
  context_.stats.usage.waited(std::exchange(held_back_, Wait::kNone), time);
  backlog_.empty() ? replies_.stream().resume_reading() : take_backlog_soon();
}

void Session::on_drained(env::Stream&) {
  const SessionPtr self(this);
  const bool has_all = replies_.refill_stream();
  if (has_all && replies_.is_writing_in_pieces()) finish(replies_.first());
  count_waiting();
  if (has_all && subscriptions_ != nullptr) subscriptions_->on_drained();
  reads_.repeat_postponed();
  mixed_.send_soon();
  if (is_held_back()) go_on();
}

// The client may still wait for replies. Input that is left in the stream is only a part of a request.
bool Session::on_input_end(env::Stream&) {
  has_input_ended_ = true;
  blocking_.hang_up();
  if (backlog_.empty() || !is_held_back()) finish_and_close();
  return true;
}

void Session::finish_and_close() {
  if (replies_.is_closed()) return;
  closing_ = true;
  if (replies_.empty()) replies_.close_after_flush();
  blocking_.hang_up();
}

// --- Transactions and scripts ----------------------------------------------------------------------------------------

Transaction& Session::transaction() {
  if (transaction_ == nullptr) transaction_ = std::make_unique<Transaction>();
  return *transaction_;
}

void Session::run_queued(const Command& queued, Arguments arguments) {
  // A committed transaction publishes its messages and changes its libraries even if its client is gone.
  if (replies_.is_closed() && !queued.publishes() && !queued.changes_libraries) return;
  current_.command = &queued;
  current_.touch = touch_of(queued, arguments);
  current_.bytes = 0;
  current_.is_in_exec = true;
  if (queued.is_audited()) audit_request(*this, arguments);
  queued.run(*this, arguments);
  current_.is_in_exec = false;
}

void Session::close_soon() {
  closing_ = true;
  context_.loop.post([self = SessionPtr(this)] {
    if (self->replies_.has_stream()) self->end();
  });
}

// The requests that have arrived run all the same, as in Redis.
void Session::on_closed(env::Stream&, const Status&) {
  if (!replies_.has_turns() && mixed_.empty() && (closing_ || backlog_.empty())) return end();
  FLUX_PROBE("a client leaves before its last requests have run");
  const SessionPtr self(this);
  const auto drain_soon = [this] {
    if (!replies_.is_writing_in_pieces()) return;
    context_.loop.post([held = SessionPtr(this)] {
      if (!held->closed()) held->on_drained(held->replies_.stream());
    });
  };
  replies_.replace_stream(std::make_unique<SinkStream>(drain_soon, [this] { close_soon(); }));
  unsubscribe_all();
  has_input_ended_ = true;
  blocking_.hang_up();
  if (backlog_.empty() || closing_) finish_and_close();
  if (!closing_ && !is_held_back()) take_backlog_soon();  // it may have only a part of a request
  on_drained(replies_.stream());
}

void Session::end() {
  const SessionPtr self(this);
  replies_.close();
  while (replies_.has_turns()) replies_.take_turn();
  unsubscribe_all();
  detach();
  libraries_.finish(*this);
  count_waiting();
  replies_.drop_stream();
  on_closed_();
}

}  // namespace flux::server::resp
