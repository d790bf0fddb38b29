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
// A program cannot run again when there is room for its reply. So a client with this much unread is disconnected.
constexpr size_t kUnreadResultsBytesMax = 256_MiB;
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
  replies_.is_closed() ? blocking_.hang_up() : blocking_.abandon();
  monitor_.reset();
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
  principal_.set_certified_name(replies_.stream().peer_name());
  if (backlog_.empty()) {
    const size_t consumed = take_requests(data, SIZE_MAX);
    if (!held_back_ || closing_ || replies_.is_closed() || !(replies_.is_full() || watches_for_hangup_))
      return consumed;
    data.remove_prefix(consumed);
    backlog_.append(data);
    input_bytes_ = 0;
    read_ahead();
    return consumed + data.size();
  }
  backlog_.append(data);
  held_back_ ? read_ahead() : take_backlog();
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
  stall_timer_ = context_.loop.call_after(
      kStallTimeout, [this, replied = replies_.first(), unsent = replies_.stream().unsent_bytes()] {
        stall_timer_ = {};
        if (!held_back_) return;
        if (replies_.first() != replied || replies_.stream().unsent_bytes() < unsent) return read_ahead();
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
  if (held_back_) return read_ahead();
  if (consumed >= kBacklogTurnBytes) return take_backlog_soon();
  has_input_ended_ ? finish_and_close() : replies_.stream().resume_reading();
}

void Session::take_backlog_soon() {
  replies_.stream().pause_reading();
  context_.loop.post([self = SessionPtr(this)] {
    if (!self->replies_.is_closed() && !self->held_back_) self->take_backlog();
  });
}

size_t Session::take_requests(std::string_view data, size_t bytes_max) {
  const commands::Table& table = command_table();
  size_t consumed = 0;
  MonoTime began;  // of the first command that may take long
  const bool is_watched = context_.traffic && context_.traffic->is_watched();
  while (!closing_ && !replies_.is_closed() && consumed < bytes_max) {
    if (pauses_ != 0 || replies_.size() >= kPendingMax || write_bytes_ >= kWriteBytesMax || replies_.is_full()) {
      hold_back({});
      break;
    }
    set_parser_limits();
    size_t size = 0;
    const Parsed parsed = parser_.parse(data.substr(consumed), size);
    if (parsed == Parsed::kIncomplete) {
      if (!replies_.is_budget_exceeded() || data.size() - consumed <= waiting_budget(kPartBytesMax)) break;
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
        current_.command = nullptr, current_.touch = {}, current_.in_log = false, current_.bytes = size;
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
        hold_back({});
        break;
      }
    }
    if (current_.command != nullptr && current_.command->may_need_preparing() &&
        preparation_.must_wait(*this, *current_.command, parser_.arguments())) {
      continue;
    }
    const bool runs = current_.command != nullptr && (!is_queuing() || current_.command->in_multi == InMulti::kCommits);
    current_.touch = runs ? touch_of(*current_.command, parser_.arguments(), settings_.keyspace.id) : Touch();
    if (transaction_ != nullptr && runs && is_queuing())
      current_.touch.reads_afterwards = transaction_->has_read_of_connection();
    if (context_.controls.pause.may_be_on() && must_wait_for_pause(current_.command)) {
      hold_back({});
      break;
    }
    current_.bytes = size;
    current_.has_followers = consumed + size < data.size();
    if (!choose_way(parser_.arguments())) break;
    consumed += size;
    // The store bounds the work of the other commands.
    const bool is_timed = consumed < data.size() && current_.command != nullptr && current_.command->needs_connection();
    if (is_timed && began == MonoTime()) began = context_.loop.precise_now();
    dispatch(parser_.arguments());
    if (is_timed) yield_if_long(began);
    current_.arguments = {};
    current_.may_join_run = current_.is_queued = false;
  }
  current_.has_followers = false;
  preparation_.forget_script();
  if (!mixed_.empty()) mixed_.send();
  if (reads_.has_unsent_runs()) reads_.send_runs();
  if (std::exchange(has_write_runs_, false)) context_.kv.send_runs();
  if (closing_ || replies_.is_closed()) consumed = data.size();
  if (consumed == data.size()) order_.end_of_input();
  input_bytes_ = data.size() - consumed;
  count_waiting();
  return consumed;
}

bool Session::choose_way(Arguments arguments) {
  const Touch& touch = current_.touch;
  const bool more_follow = current_.has_followers;
  current_.in_log = false;
  current_.is_queued =
      mixed_.wants(touch, more_follow) && mixed_.takes(current_.command, arguments, touch, current_.bytes);
  if (current_.is_queued) return true;
  // The queued requests will be sent with the settings that the connection has then.
  const bool needs_connection = current_.command != nullptr && current_.command->needs_connection();
  const bool may_change_settings = needs_connection && !current_.command->sets_caching;
  if (!mixed_.empty() && (touch.effect != Effect::kNone || may_change_settings) && !mixed_.make_way())
    return hold_back(touch), false;
  const bool is_ordered = settings_.cross_group == api::CrossGroup::kOrdered;
  const RequestOrder::Way way =
      is_ordered ? order_.way_over_groups(touch, more_follow) : order_.way_of(touch, more_follow);
  if (way == RequestOrder::Way::kWait) {
    order_.held_back(touch);
    return hold_back(touch), false;
  }
  current_.in_log = way == RequestOrder::Way::kInLog;
  const bool is_in_pipeline = more_follow || reads_.has_unsent_runs() || has_write_runs_;
  current_.may_join_run = is_in_pipeline && !is_ordered && touch.effect != Effect::kNone && !current_.in_log &&
                          current_.bytes <= kRunRequestBytesMax && !needs_connection;
  if (!current_.may_join_run && reads_.has_unsent_runs()) reads_.send_runs();
  return true;
}

void Session::yield_if_long(MonoTime began) {
  const MonoTime now = context_.loop.precise_now();
  if (now - began < (now - context_.loop.now() < kLongLoopTurn ? kTurnMax : kTurnMin)) return;
  pause_requests();
  context_.loop.post([self = SessionPtr(this)] {
    self->resume_requests();
    if (self->held_back_ && !self->replies_.is_closed()) self->go_on();
  });
}

void Session::dispatch(Arguments arguments) {
  ++context_.stats.commands;
  context_.stats.usage.received(current_.bytes);
  if (settings_.muted_requests != 0) --settings_.muted_requests;
  current_.arguments = arguments;
  if (arguments.empty()) [[unlikely]]
    reply_error("ERR " + parser_.error());
  if (arguments.empty() || !admit(*this, current_.command, arguments, current_.bytes)) {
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

void Session::set_parser_limits() {
  const bool is_stranger = principal_.account() == nullptr;
  if (is_stranger == is_stranger_) return;
  is_stranger_ = is_stranger;
  parser_.set_limits(is_stranger ? kStrangerLimits : kLimits);
}

uint64_t Session::open_slot() {
  const MonoTime now = context_.loop.now();
  replies_.add({.touch = current_.touch,
                .in_log = current_.in_log,
                .is_queued = current_.is_queued,
                .follows_in_run =
                    (current_.is_queued || current_.may_join_run) && !replies_.empty() && replies_.back().began == now,
                .is_muted = settings_.muted_requests != 0,
                .protocol = settings_.protocol,
                .command = current_.command,
                .began = now});
  if (current_.command != nullptr && current_.command->first_key > 0 && context_.requests != nullptr) {
    const auto first = static_cast<size_t>(current_.command->first_key);
    if (first < current_.arguments.size()) replies_.back().key.set(current_.arguments[first]);
  }
  if (!current_.is_queued) order_.begin(current_.touch, current_.in_log);
  if (current_.touch.effect == Effect::kWrite) write_bytes_ += replies_.back().write_bytes = current_.bytes;
  return replies_.next() - 1;
}

void Session::write(std::span<const api::Command> commands, WriteFormatter format, int64_t extra, bool all_or_nothing) {
  if (!current_.is_queued && current_.may_join_run && current_.has_followers && commands.size() == 1)
    current_.is_queued = mixed_.wants(commands.front()) &&
                         mixed_.takes(current_.command, current_.arguments, current_.touch, current_.bytes);
  if (!current_.is_queued && !commands.empty() && api::writes_more(commands.front()))
    current_.bytes += kUnknownWorkBytes;
  const uint64_t number = open_slot();
  ReplySlot& slot = replies_.back();
  slot.write_format = format;
  slot.extra = extra;
  if (slot.is_queued) return mixed_.add_write(number, commands, all_or_nothing);
  const bool may_join_run = current_.may_join_run && &kv() == &context_.kv;
  has_write_runs_ = has_write_runs_ || may_join_run;
  kv().write({.commands = commands,
              .keyspace = settings_.keyspace,
              .all_or_nothing = all_or_nothing,
              .lane = info_.lane(),
              .durability = settings_.durability,
              .may_join_run = may_join_run,
              .cross_group = settings_.cross_group},
             [self = SessionPtr(this), number](const api::WriteReply& answer) {
               if (answer.status.ok()) self->history_.note_written(answer);
               if (self->tracking_ != nullptr) self->tracking_->own_writes().on_answer(number, answer);
               const Touch& touch = self->replies_.at(number).touch;
               if (answer.status.ok() && touch.key != 0) self->order_.written(touch, answer.position.version);
               self->replies_.write_answer(number, answer);
               self->finish(number);
             });
}

void Session::read(api::ReadRequest request, ReadFormatter format, int64_t extra) {
  const uint64_t number = open_slot();
  ReplySlot& slot = replies_.back();
  slot.read_format = format;
  slot.extra = extra;
  slot.is_queued ? mixed_.add_read(number, request) : reads_.begin(number, request, current_.may_join_run);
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

void Session::in_turn(absl::AnyInvocable<void(uint64_t slot)> task) {
  replies_.await_turn(open_slot(), std::move(task));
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
    if (!slot.is_queued) order_.end(slot.touch, slot.in_log);
    write_bytes_ -= slot.write_bytes;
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
  if (closing_ && replies_.empty()) return replies_.stream().close_after_flush();
  if (reads_.has_postponed()) reads_.repeat_postponed();
  // Not from here: the task may finish its slot, and the next task the next one.
  if (replies_.is_turn_due()) context_.loop.post([self = SessionPtr(this)] { self->replies_.take_turn(); });
  if (!held_back_) return;
  if (replies_.is_full() || (replies_.size() <= kPendingResume && write_bytes_ <= kWriteBytesMax / 2)) go_on();
}

void Session::hold_back(Touch next) {
  held_back_ = true;
  held_since_ = context_.loop.now();
  next_ = next;
  replies_.stream().pause_reading();
}

void Session::go_on() {
  if (replies_.is_full()) return read_ahead();
  if (pauses_ != 0 || mixed_.holds_back() || order_.way_of(next_, false) == RequestOrder::Way::kWait) return;
  held_back_ = false;
  order_.goes_on(context_.loop.now() == held_since_);
  backlog_.empty() ? replies_.stream().resume_reading() : take_backlog_soon();
}

void Session::on_drained(env::Stream&) {
  const SessionPtr self(this);
  if (replies_.is_writing_in_pieces()) finish(replies_.first());
  count_waiting();
  if (subscriptions_ != nullptr) subscriptions_->on_drained();
  reads_.repeat_postponed();
  mixed_.send_soon();
  if (held_back_) go_on();
}

// The client may still wait for replies. Input that is left in the stream is only a part of a request.
bool Session::on_input_end(env::Stream&) {
  has_input_ended_ = true;
  blocking_.hang_up();
  if (backlog_.empty() || !held_back_) finish_and_close();
  return true;
}

void Session::finish_and_close() {
  if (replies_.is_closed()) return;
  closing_ = true;
  if (replies_.empty()) replies_.stream().close_after_flush();
  blocking_.hang_up();
}

// --- Transactions and scripts ----------------------------------------------------------------------------------------

Transaction& Session::transaction() {
  if (transaction_ == nullptr) transaction_ = std::make_unique<Transaction>();
  return *transaction_;
}

void Session::send_program(api::WriteRequest request, size_t bytes, ProgramDone done) {
  current_.bytes = bytes;
  request.lane = info_.lane();
  request.durability = settings_.durability;
  request.cross_group = settings_.cross_group;
  if (tracking_ != nullptr) tracking_->own_writes().on_program(replies_.next(), request.commands);
  kv().write(
      request, [self = SessionPtr(this), number = open_slot(), done = std::move(done)](api::WriteReply answer) mutable {
        self->replies_.note_end(self->replies_.at(number), answer.status.code(), answer.stages);
        if (answer.status.ok()) self->history_.note_written(answer);
        if (self->tracking_ != nullptr) self->tracking_->own_writes().on_answer(number, answer);
        if (self->unread_bytes() > (self->replies_.is_budget_exceeded() ? kUnsentBytesMax : kUnreadResultsBytesMax)) {
          log::warn("{} does not read the replies of its scripts or transactions -> closed", self->info_.address);
          self->on_closed(self->replies_.stream(), {});
        }
        done(number, std::move(answer));
      });
}

void Session::run_queued(const Command& queued, Arguments arguments) {
  // A committed transaction publishes its messages and changes its libraries even if its client is gone.
  if (replies_.is_closed() && !queued.publishes() && !queued.changes_libraries) return;
  current_.command = &queued;
  current_.touch = touch_of(queued, arguments, settings_.keyspace.id);
  current_.bytes = 0;
  current_.is_in_exec = true;
  if (queued.is_audited()) audit_request(*this, arguments);
  queued.run(*this, arguments);
  current_.is_in_exec = false;
}

void Session::close_soon() {
  closing_ = true;
  context_.loop.post([self = SessionPtr(this)] {
    if (self->replies_.has_stream()) self->on_closed(self->replies_.stream(), {});
  });
}

void Session::on_closed(env::Stream&, const Status&) {
  const SessionPtr self(this);
  replies_.close();
  unsubscribe_all();
  detach();
  libraries_.finish(*this);
  count_waiting();
  replies_.drop_stream();
  on_closed_();
}

}  // namespace flux::server::resp
