#include "server/resp/session.h"

#include <fmt/core.h>

#include <algorithm>
#include <functional>

#include "api/command_scope.h"
#include "api/limits.h"
#include "api/read_codec.h"
#include "base/log.h"
#include "base/probe.h"
#include "base/text.h"
#include "server/resp/write_weight.h"

namespace flux::server::resp {
namespace {

// The number of requests that one connection may have under way.
constexpr size_t kPendingMax = 4096;
constexpr size_t kPendingResume = kPendingMax / 2;
// A run copies its requests, which pays only for small ones.
constexpr size_t kRunRequestBytesMax = 4_KiB;
// Requests of a client that writes before it reads. Beyond this, and beyond the node's budget, the connection is not
// read from; it is closed unless the client begins to read in time.
constexpr size_t kBacklogBytesMax = 256_MiB;
constexpr size_t kBacklogTurnBytes = 64_KiB;  // then other connections have their turn
constexpr Micros kStallTimeout = Millis(10'000);
// The size of replies that a client has not read yet. Above it, the client's requests wait.
constexpr size_t kUnsentBytesMax = 16_MiB;
// The same while all clients of the node have too much together.
constexpr size_t kUnsentBytesMin = ByteShare::kSmallBytes;
// A program cannot run again when there is room for its reply. So a client with this much unread is disconnected.
constexpr size_t kUnreadResultsBytesMax = 256_MiB;
// A request that is larger than this and not complete is refused then.
constexpr size_t kPartBytesMax = 1_MiB;

// The log has at most one line about HTTP requests in this time.
constexpr Micros kHttpWarningPause = std::chrono::minutes(1);

// CLIENT LIST shows subcommands up to this length.
constexpr size_t kSubcommandBytesMax = 32;

constexpr ParserLimits kLimits{.arguments_max = api::kElementsPerCommandMax * 2 + 8,
                               .bulk_bytes_max = api::kValueBytesMax + 64_KiB};

// A client that has to log in (compare CVE-2021-32675, CVE-2025-21605).
constexpr ParserLimits kStrangerLimits{
    .arguments_max = 10, .bulk_bytes_max = 16_KiB, .inline_bytes_max = 16_KiB, .excess = "unauthenticated"};
constexpr Micros kLoginTimeout = Millis(10'000);

std::string unknown_command(Arguments arguments) {
  std::string words;
  for (size_t i = 1; i < arguments.size() && words.size() < kShownBytesMax; ++i) {
    words += fmt::format("'{}' ", shown(arguments[i], kShownBytesMax - words.size()));
  }
  return fmt::format("ERR unknown command '{}', with args beginning with: {}", shown(arguments.front()), words);
}

// In RESP2, a subscriber could not tell the replies of other commands from messages.
bool is_for_subscribers(const Command& command) {
  constexpr Handler kHandlers[] = {cmd_subscribe,    cmd_psubscribe, cmd_ssubscribe, cmd_unsubscribe, cmd_punsubscribe,
                                   cmd_sunsubscribe, cmd_ping,       cmd_quit,       cmd_reset};
  return std::find(std::begin(kHandlers), std::end(kHandlers), command.handler) != std::end(kHandlers);
}

// GET keeps the arity that it has in Redis, for COMMAND and for errors.
bool is_get_as_of(const Command& command, Arguments arguments) {
  return command.handler == cmd_get && arguments.size() == 5 && equals_ignoring_case(arguments[2], "as") &&
         equals_ignoring_case(arguments[3], "of");
}

void format_read_in_log(Reply& reply, api::CommandResult& result, ReadFormatter format, int64_t extra) {
  api::OwnedReadReply found;
  found.assign({&result, 1});
  found.view().status.ok() ? format(reply, found.view(), extra) : reply.error(found.view().status);
}

}  // namespace

Session::Session(SessionContext& context, std::unique_ptr<env::Stream> stream, uint64_t id,
                 std::function<void()> on_closed)
    : context_(context),
      stream_(std::move(stream)),
      parser_(kLimits),
      principal_(context.loop, context.access, stream_->peer_address(), "resp", context.proxy),
      on_closed_(std::move(on_closed)),
      waiting_bytes_(context.waiting_bytes) {
  info_.id = id;
  info_.address = stream_->peer_address();
  info_.local_address = stream_->local_address();
  info_.connected = info_.last_request = context_.loop.now();
  stream_->set_handler(this);
  set_read_level({});
  set_cross_group(api::CrossGroup::kDefault);
  if (principal_.account() != nullptr) return;
  login_timeout_ = context_.loop.call_after(kLoginTimeout, [this] {
    login_timeout_ = {};
    if (principal_.account() == nullptr) finish_and_close();
  });
}

Session::~Session() { detach(); }

void Session::detach() {
  closed_ ? hang_up() : abandon_blocked();
  monitor_.reset();
  tracking_.reset();
  turns_.clear();
  for (env::TimerId* const timer : {&login_timeout_, &pause_timer_, &stall_timer_}) {
    if (*timer != env::TimerId()) context_.loop.cancel(std::exchange(*timer, {}));
  }
  for (const auto& [slot, timer] : std::exchange(sleeps_, {})) context_.loop.cancel(timer);
}

size_t Session::on_data(env::Stream&, std::string_view data) {
  const SessionPtr self(this);
  info_.last_request = context_.loop.now();
  principal_.set_certified_name(stream_->peer_name());
  if (backlog_.empty()) {
    const size_t consumed = take_requests(data, SIZE_MAX);
    if (!held_back_ || closing_ || closed_ || !(is_full() || watches_for_hangup_)) return consumed;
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
  if (closing_ || !(is_full() || watches_for_hangup_))
    return stream_->pause_reading();  // it waits for the store, which will go on
  const size_t bytes_max = is_stranger_ || waiting_bytes_.is_budget_exceeded() ? kPartBytesMax : kBacklogBytesMax;
  if (backlog_.size() <= bytes_max) return stream_->resume_reading();
  stream_->pause_reading();
  if (stall_timer_ != env::TimerId()) return;
  stall_timer_ =
      context_.loop.call_after(kStallTimeout, [this, replied = first_slot_, unsent = stream_->unsent_bytes()] {
        stall_timer_ = {};
        if (!held_back_) return;
        if (first_slot_ != replied || stream_->unsent_bytes() < unsent) return read_ahead();
        log::warn("{} has sent {} bytes of requests and reads no replies -> closed", info_.address, backlog_.size());
        close_soon();
      });
}

void Session::take_backlog() {
  const size_t consumed = take_requests(backlog_.view(), kBacklogTurnBytes);
  backlog_.consume(consumed);
  input_bytes_ = 0;
  if (closed_) return;
  count_waiting();
  if (held_back_) return read_ahead();
  if (consumed >= kBacklogTurnBytes) return take_backlog_soon();
  has_input_ended_ ? finish_and_close() : stream_->resume_reading();
}

void Session::take_backlog_soon() {
  stream_->pause_reading();
  context_.loop.post([self = SessionPtr(this)] {
    if (!self->closed_ && !self->held_back_) self->take_backlog();
  });
}

size_t Session::take_requests(std::string_view data, size_t bytes_max) {
  size_t consumed = 0;
  while (!closing_ && !closed_ && consumed < bytes_max) {
    if (pauses_ != 0 || slots_.size() >= kPendingMax || write_bytes_ >= kWriteBytesMax || is_full()) {
      hold_back({});
      break;
    }
    set_parser_limits();
    size_t size = 0;
    const Parsed parsed = parser_.parse(data.substr(consumed), size);
    if (parsed == Parsed::kIncomplete) {
      if (!waiting_bytes_.is_budget_exceeded() || data.size() - consumed <= kPartBytesMax) break;
      FLUX_PROBE("the clients of a node send and ask for more than it can hold");
      touch_ = {};
      close_after_reply();
      reply_error("ERR the clients of this node have too many bytes under way; try again later");
      break;
    }
    if (parsed == Parsed::kError) {
      ++context_.stats.protocol_errors;
      touch_ = {};
      close_after_reply();
      reply_error("ERR " + parser_.error());
      break;
    }
    if (parser_.arguments().empty()) {
      consumed += size;
      continue;
    }
    command_ = find_command(parser_.arguments().front());
    if (command_ != nullptr && command_->may_need_preparing &&
        (command_->runs_script ? must_prepare_script(parser_.arguments())
                               : must_create_database(parser_.arguments()))) {
      continue;
    }
    const bool runs = command_ != nullptr && (!is_queuing() || command_->handler == cmd_exec);
    touch_ = runs ? touch_of(*command_, parser_.arguments(), keyspace_.id) : Touch();
    if (transaction_ != nullptr && runs && is_queuing())
      touch_.reads_afterwards = transaction_->has_read_of_connection();
    if (context_.controls.pause.may_be_on() && must_wait_for_pause()) break;
    const bool is_ordered = cross_group_ == api::CrossGroup::kOrdered, more_follow = consumed + size < data.size();
    const RequestOrder::Way way =
        is_ordered ? order_.way_over_groups(touch_, more_follow) : order_.way_of(touch_, more_follow);
    if (way == RequestOrder::Way::kWait) {
      order_.held_back(touch_);
      hold_back(touch_);
      break;
    }
    in_log_ = way == RequestOrder::Way::kInLog;
    consumed += size;
    request_bytes_ = size;
    const bool is_in_pipeline = consumed < data.size() || !runs_.empty() || has_write_runs_;
    may_join_run_ = is_in_pipeline && !is_ordered && touch_.effect != Effect::kNone && !in_log_ &&
                    size <= kRunRequestBytesMax && command_->handler.of_call != nullptr;
    if (!may_join_run_ && !runs_.empty()) send_runs();
    dispatch(parser_.arguments());
    arguments_ = {};
    may_join_run_ = false;
  }
  found_script_.reset();
  if (!runs_.empty()) send_runs();
  if (std::exchange(has_write_runs_, false)) context_.kv.send_runs();
  if (closing_ || closed_) consumed = data.size();
  if (consumed == data.size()) order_.end_of_input();
  input_bytes_ = data.size() - consumed;
  count_waiting();
  return consumed;
}

void Session::dispatch(Arguments arguments) {
  ++context_.stats.commands;
  context_.stats.usage.received(request_bytes_);
  if (muted_requests_ != 0) --muted_requests_;
  arguments_ = arguments;
  if (!admit(arguments)) {
    context_.stats.usage.rejected(command_);
    if (is_queuing()) transaction_->is_aborted = true;
    // As in Redis, an EXEC ends its transaction even if it is refused.
    if (command_ != nullptr && command_->handler == cmd_exec) transaction_.reset();
    if (tracking_ != nullptr && !is_queuing()) tracking_->end_exception();
    return;
  }
  context_.stats.usage.called(command_);
  if (context_.controls.monitors.any()) show_to_monitors(arguments);
  if (is_queuing() && !controls_transaction(*command_)) return queue_command(*this, arguments);
  if (tracking_ != nullptr) [[unlikely]]
    return run_tracked(arguments);
  const Handler& handler = command_->handler;
  handler.of_call != nullptr ? handler.of_call(*this, arguments) : handler.of_session(*this, arguments);
}

bool Session::admit(Arguments arguments) {
  if (command_ == nullptr) {
    if (!refuse_http(arguments.front())) reply_error(unknown_command(arguments));
    return false;
  }
  if (!command_->takes(arguments) && !is_get_as_of(*command_, arguments)) {
    refuse_arity();
    return false;
  }
  if (info_.last_command != command_->name) info_.last_command = command_->name;
  if (command_->has_subcommands() && arguments.size() > 1 && arguments[1].size() <= kSubcommandBytesMax) {
    const std::string sub = lower(arguments[1]);
    const bool plain = std::all_of(sub.begin(), sub.end(), [](char c) { return (c >= 'a' && c <= 'z') || c == '-'; });
    if (plain) info_.last_command += "|" + sub;
  }
  if (!check_rights(arguments) || !check_subscriber(arguments)) return false;
  if (context_.proxy != nullptr && !check_proxy(arguments)) return false;
  if (!unselected_.empty() && command_->effect != Effect::kNone) {
    reply_error(fmt::format("ERR no database is selected, because SELECT {} failed: select one", unselected_));
    return false;
  }
  if (owners() == nullptr) return true;
  const Served served = is_read(command_->effect) ? reads_served_ : Served::kByLeader;
  const std::string elsewhere = redirection(*owners(), *command_, arguments, served);
  if (!elsewhere.empty()) reply_error(elsewhere);
  return elsewhere.empty();
}

void Session::refuse_arity() {
  const std::string_view kind = command_->handler == cmd_exec ? "EXECABORT Transaction discarded because of:" : "ERR";
  reply_error(fmt::format("{} wrong number of arguments for '{}' command", kind, command_->name));
}

bool Session::check_proxy(Arguments arguments) {
  if (command_->handler == cmd_acl && !equals_ignoring_case(arguments[1], "whoami")) {
    reply_error(fmt::format("ERR a gateway does not pass '{}' on; send it to a node", command_->name));
    return false;
  }
  // Commands of the connection are free: after a refused SELECT or AUTH, the next ones would do the wrong thing.
  if (command_->effect == Effect::kNone) return true;
  if (context_.proxy->admit().is_granted && principal_.caller()->admit().is_granted) return true;
  if (command_->handler == cmd_watch) transaction().is_dirty = true;  // see cmd_watch
  reply([](Reply& reply) { reply.error(too_many_requests()); });
  return false;
}

bool Session::check_subscriber(Arguments arguments) {
  if (protocol_ != 2 || !is_subscriber() || is_for_subscribers(*command_)) return true;
  reply_error(
      fmt::format("ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in "
                  "this context",
                  acl::commands()[rule_name(*command_, arguments)].name));
  return false;
}

void Session::set_parser_limits() {
  const bool is_stranger = principal_.account() == nullptr;
  if (is_stranger == is_stranger_) return;
  is_stranger_ = is_stranger;
  parser_.set_limits(is_stranger ? kStrangerLimits : kLimits);
}

bool Session::check_rights(Arguments arguments) {
  const access::AccountPtr& account = principal_.account();
  if (account != nullptr && account->user.may_everything()) return true;
  const acl::Use use = use_of(*command_, arguments);
  const acl::Command& rule = acl::commands()[use.command];
  if (rule.is_free) return true;
  if (account == nullptr) {
    reply_error("NOAUTH Authentication required.");
    return false;
  }
  const acl::Decision decision = account->user.check(use);
  if (decision.ok()) return true;
  using Reason = access::Refusal::Reason;
  Reason reason = Reason::kCommand;
  std::string_view object = rule.name;
  std::string error = fmt::format("NOPERM this user has no permissions to run the '{}' command", rule.name);
  if (decision.verdict == acl::Verdict::kDeniedKey) {
    reason = Reason::kKey;
    object = use.keys[decision.place];
    error = "NOPERM this user has no permissions to access one of the keys used as arguments";
  } else if (decision.verdict == acl::Verdict::kDeniedChannel) {
    reason = Reason::kChannel;
    object = use.channels[decision.place];
    error = "NOPERM this user has no permissions to access one of the channels used as arguments";
  }
  if (context_.access != nullptr) {
    context_.access->note_refusal({.reason = reason,
                                   .object = std::string(object),
                                   .user = principal_.name(),
                                   .client = client().details,
                                   .when = context_.loop.now()});
  }
  reply_error(error);
  return false;
}

access::Client Session::client() const {
  return {.user = principal_.name(), .address = info_.address, .details = client_line(describe(), context_.loop.now())};
}

void Session::log_in(access::Credentials credentials, std::function<void(Reply&)> welcome) {
  if (!principal_.has_users()) return reply_error("ERR this server has no users");
  const std::string_view way = command_->handler == cmd_hello ? "HELLO" : "AUTH";
  const uint64_t number = open_slot();
  pause_requests();
  principal_.log_in(std::move(credentials), client(), way,
                    [self = SessionPtr(this), number, welcome = std::move(welcome)](const Status& status) {
                      self->resume_requests();
                      self->complete(number, [&](Reply& reply) {
                        if (status.ok()) return welcome(reply);
                        const bool is_wrong = status.code() == ErrorCode::kUnauthenticated;
                        is_wrong ? reply.error("WRONGPASS " + status.message()) : reply.error(status);
                      });
                    });
}

// A web page can make a browser on this host send requests to the node, and their bodies may hold commands. Such a
// request has the word POST or Host: before its body.
bool Session::refuse_http(std::string_view word) {
  if (!equals_ignoring_case(word, "post") && !equals_ignoring_case(word, "host:")) return false;
  ++context_.stats.protocol_errors;
  const MonoTime now = context_.loop.now();
  if (!context_.http_refused || now - *context_.http_refused >= kHttpWarningPause) {
    context_.http_refused = now;
    log::warn("{} sent an HTTP request to the RESP door, perhaps from a web page that attacks this node -> closed",
              info_.address);
  }
  closing_ = true;
  if (slots_.empty()) stream_->close_after_flush();
  return true;
}

uint64_t Session::open_slot() {
  slots_.push_back({.touch = touch_,
                    .in_log = in_log_,
                    .is_muted = muted_requests_ != 0,
                    .protocol = protocol_,
                    .command = command_,
                    .began = context_.loop.now()});
  if (command_ != nullptr && command_->first_key > 0 && context_.requests != nullptr) {
    const auto first = static_cast<size_t>(command_->first_key);
    if (first < arguments_.size()) slots_.back().key.set(arguments_[first]);
  }
  order_.begin(touch_, in_log_);
  if (touch_.effect == Effect::kWrite) write_bytes_ += slots_.back().write_bytes = request_bytes_;
  return first_slot_ + slots_.size() - 1;
}

void Session::write(std::span<const api::Command> commands, WriteFormatter format, int64_t extra, bool all_or_nothing) {
  if (!commands.empty() && api::writes_more(commands.front()))
    request_bytes_ += weight_of_work(commands.front(), context_.controls.process);
  const uint64_t number = open_slot();
  Slot& slot = slots_.back();
  slot.write_format = format;
  slot.extra = extra;
  const bool may_join_run = may_join_run_ && &kv() == &context_.kv;
  has_write_runs_ = has_write_runs_ || may_join_run;
  kv().write({.commands = commands,
              .keyspace = keyspace_,
              .all_or_nothing = all_or_nothing,
              .lane = lane(),
              .durability = durability_,
              .may_join_run = may_join_run,
              .cross_group = cross_group_},
             [self = SessionPtr(this), number](const api::WriteReply& answer) {
               const Slot& at = self->slots_[number - self->first_slot_];
               const WriteFormatter formatter = at.write_format;
               const int64_t given = at.extra;
               self->note_end(at, answer.status.code(), answer.stages);
               if (answer.status.ok()) self->note_written(answer);
               if (self->tracking_ != nullptr) self->tracking_->own_writes().on_answer(number, answer);
               if (answer.status.ok() && at.touch.key != 0) {
                 self->order_.written(at.touch, answer.position.version);
               }
               self->complete(number, [&](Reply& reply) {
                 if (!answer.status.ok()) return reply.error(answer.status);
                 formatter(reply, answer, given);
               });
             });
}

void Session::read(api::ReadRequest request, ReadFormatter format, int64_t extra) {
  request.keyspace = keyspace_;
  request.cross_group = cross_group_;
  read_level_.set_in(request);
  // A value that is older than its watched version would pass the guard. One that is older than its invalidation would
  // stay in the client's cache.
  if (transaction_ != nullptr || tracking_ != nullptr) request.consistency = api::Consistency::kLinearizable;
  const std::optional<GroupId> group = may_join_run_ ? group_for_run(request) : std::nullopt;
  std::string bytes;
  if (const Status status = group ? Status() : api::OwnedRead::encode(request, bytes); !status.ok()) {
    return reply([&](Reply& reply) { reply.error(status); });
  }
  const uint64_t number = open_slot();
  Slot& slot = slots_.back();
  slot.read_format = format;
  slot.extra = extra;
  if (group) return join_run(*group, number, request);
  slot.bytes = std::move(bytes);
  if (may_join_run_) send_runs();  // a later read must not show an older value
  in_log_ ? read_in_log(number, std::get<api::GetRequest>(request.what)) : send_read(number, request);
}

// The positions are added only here. A slot does not store them, since a session of many groups has many.
void Session::add_positions(uint64_t number, api::ReadRequest& request) const {
  if (request.consistency != api::Consistency::kSession) return;
  if (seen_.is_complete() && number >= seen_since_) {
    request.after = seen_.all();
  } else {
    request.consistency = api::Consistency::kLinearizable;
  }
}

void Session::send_read(uint64_t number, api::ReadRequest& request) {
  add_positions(number, request);
  slots_[number - first_slot_].sent = ++sends_;
  kv().read(request, [self = SessionPtr(this), number](const api::ReadReply& answer) {
    const bool is_unusable = !self->open_runs_.empty() && self->has_passed_run(number, answer);
    if (!self->answer_read(number, answer, is_unusable)) self->postpone(number);
  });
}

bool Session::answer_read(uint64_t number, const api::ReadReply& answer, bool is_unusable) {
  Slot& at = slots_[number - first_slot_];
  if (std::exchange(at.repeated, false)) --repeated_;
  if ((is_unusable || is_overtaken(number)) && !closed_) return false;
  if (!has_room(number)) {
    size_t bytes = 1;
    for (const api::Item& item : answer.items) bytes += item.value.size();
    repeated_max_ = std::clamp<size_t>(kUnsentBytesMax / bytes, 1, kRepeatedMax);
    return false;
  }
  const ReadFormatter formatter = at.read_format;
  const int64_t given = at.extra;
  note_end(at, answer.status.code(), answer.stages);
  context_.stats.usage.looked_up(*at.command, answer.items);
  if (answer.status.code() == ErrorCode::kLost) seen_.forget_lost();  // the client is told once
  if (answer.status.ok()) {
    seen_.note(answer.positions());
    last_read_ = {.served = answer.served, .age = answer.age};
  }
  complete(number, [&](Reply& reply) {
    if (!answer.status.ok()) return reply.error(answer.status);
    formatter(reply, answer, given);
  });
  return true;
}

void Session::report(const Slot& slot, ErrorCode outcome, const api::Stages& stages) const {
  context_.requests->finished({.door = "resp",
                               .command = slot.command->name,
                               .key = slot.key.view(),
                               .client = info_.address,
                               .outcome = outcome,
                               .began = slot.began,
                               .ended = context_.loop.precise_now(),
                               .at = context_.loop.wall_now(),
                               .stages = stages});
}

void Session::set_read_level(const ReadLevel& level) {
  const ReadLevel& chosen = level.consistency == api::Consistency::kDefault && context_.default_level != nullptr
                                ? *context_.default_level
                                : level;
  read_level_ = {.consistency = chosen.consistency, .after = {}, .age_max = chosen.age_max};
  if (level.consistency != api::Consistency::kSession) return;
  seen_ = {};
  seen_since_ = first_slot_ + slots_.size();
  seen_.note(level.after);
}

void Session::forget_positions() {
  seen_ = written_ = {};
  seen_since_ = first_slot_ + slots_.size();
  last_read_ = {};
  has_written_catalog_ = false;
}

void Session::note_written(const api::WriteReply& answer) {
  seen_.note(answer.positions());
  written_.note(answer.positions());
}

void Session::in_turn(absl::AnyInvocable<void(uint64_t slot)> task) {
  turns_[open_slot()] = std::move(task);
  take_turn();
}

void Session::take_turn() {
  if (turns_.begin()->first == first_slot_) turns_.extract(turns_.begin()).mapped()(first_slot_);
}

void Session::watch_for_hangup(bool on) {
  watches_for_hangup_ = on;
  if (on && !closed_ && !has_input_ended_) stream_->resume_reading();
}

// A few bytes of requests can ask for more than the memory holds: many large values, or one of them many times. So a
// reply that finds no room is dropped, and the read is sent again when the client has read what was before it.
bool Session::has_room(uint64_t number) const {
  if (closed_) return true;
  // A later read of a key must not show an older value.
  if (!postponed_.empty() && *postponed_.begin() < number) return false;
  return number == first_slot_ ? stream_->unsent_bytes() <= unsent_bytes_max() : !is_full();
}

bool Session::is_full() const { return stream_->unsent_bytes() + queued_bytes_ > unsent_bytes_max(); }

size_t Session::unsent_bytes_max() const {
  return waiting_bytes_.is_budget_exceeded() ? kUnsentBytesMin : kUnsentBytesMax;
}

void Session::count_waiting() {
  const size_t requests = input_bytes_ + backlog_.size() + (transaction_ != nullptr ? transaction_->bytes() : 0);
  waiting_bytes_.set(closed_ ? 0 : stream_->unsent_bytes() + queued_bytes_ + requests);
}

void Session::postpone(uint64_t number) {
  postponed_.insert(number);
  repeat_postponed();  // there may be room by now, for this read or for an earlier one
  if (held_back_ && !closed_ && is_full()) read_ahead();
}

void Session::repeat_postponed() {
  std::vector<std::string_view> keys;
  while (!closed_ && repeated_ < repeated_max_ && !postponed_.empty() && has_room(*postponed_.begin())) {
    const uint64_t number = *postponed_.begin();
    Slot& slot = slots_[number - first_slot_];
    if (!open_runs_.empty() && open_runs_.begin()->first < number) return;  // it would pass that run again
    // The read leaves the log, so the log no longer orders it after the writes of its key.
    if (slot.in_log && order_.is_being_written(slot.touch)) return;
    postponed_.erase(postponed_.begin());
    slot.repeated = true;
    ++repeated_;
    note_repeated(number);
    const Result<api::OwnedRead> read = api::OwnedRead::decode(slot.bytes);
    api::ReadRequest request = read.value().view(keys);
    // The positions of a read in the log lack the writes that were under way.
    if (slot.in_log && request.consistency == api::Consistency::kSession) {
      request.consistency = api::Consistency::kLinearizable;
    }
    send_read(number, request);
  }
}

// A read that is sent again may see more than later reads that were sent before. Of the repetitions, only those are
// kept that no earlier read has had since, so both numbers of their list ascend.
void Session::note_repeated(uint64_t number) {
  while (!repetitions_.empty() && repetitions_.back().number >= number) repetitions_.pop_back();
  repetitions_.push_back({.number = number, .sent = sends_ + 1});
  while (repetitions_.size() > 1 && repetitions_[1].number < first_slot_) repetitions_.pop_front();
}

bool Session::is_overtaken(uint64_t number) const {
  const auto later = std::partition_point(repetitions_.begin(), repetitions_.end(),
                                          [number](const Repetition& each) { return each.number < number; });
  return later != repetitions_.begin() && std::prev(later)->sent > slots_[number - first_slot_].sent;
}

void Session::read_in_log(uint64_t number, const api::GetRequest& get) {
  slots_[number - first_slot_].sent = ++sends_;
  const api::Command command = api::Look{.key = get.keys.front(), .query = get.wanted()};
  kv().write({.commands = std::span(&command, 1), .keyspace = keyspace_, .lane = lane(), .cross_group = cross_group_},
             [self = SessionPtr(this), number](api::WriteReply answer) {
               const Slot& at = self->slots_[number - self->first_slot_];
               const ReadFormatter formatter = at.read_format;
               const int64_t given = at.extra;
               const Status& status = answer.status;
               const bool failed = status.code() == ErrorCode::kNoSpace || status.code() == ErrorCode::kOverloaded ||
                                   is_indeterminate(status.code());
               if (failed) self->order_.log_failed();
               const bool may_be_early =
                   status.ok() && !self->order_.saw_earlier_writes(at.touch, answer.position.version);
               if (failed || may_be_early || self->is_overtaken(number) || !self->has_room(number))
                 return self->postpone(number);
               self->note_end(at, status.code(), answer.stages);
               if (status.ok()) {
                 self->context_.stats.usage.looked_up(answer.results.front().had_value);
                 self->seen_.note(answer.positions());
                 self->last_read_ = {.served = api::Consistency::kLinearizable};
               }
               self->complete(number, [&](Reply& reply) {
                 if (!status.ok()) return reply.error(status);
                 format_read_in_log(reply, answer.results.front(), formatter, given);
               });
             });
}

void Session::finish(uint64_t number) {
  Slot& slot = slots_[number - first_slot_];
  slot.done = true;
  context_.stats.usage.answered(slot.command, context_.loop.now() - slot.began);
  queued_bytes_ += slot.bytes.size();
  order_.end(slot.touch, slot.in_log);
  write_bytes_ -= slot.write_bytes;
  while (!slots_.empty() && slots_.front().done) {
    queued_bytes_ -= slots_.front().bytes.size();
    if (!closed_ && !slots_.front().bytes.empty()) stream_->outbox().append(slots_.front().bytes);
    if (!pushes_.empty() && pushes_.begin()->first == first_slot_) {
      const std::string pushed = std::move(pushes_.extract(pushes_.begin()).mapped());
      queued_bytes_ -= pushed.size();
      if (!closed_) stream_->outbox().append(pushed);
    }
    slots_.pop_front();
    ++first_slot_;
  }
  if (closed_) return;
  if (tracking_ != nullptr) [[unlikely]]
    tracking_->send_due(first_slot_);
  count_waiting();
  stream_->wrote();
  if (closing_ && slots_.empty()) return stream_->close_after_flush();
  if (!postponed_.empty()) repeat_postponed();
  // Not from here: the task may finish its slot, and the next task the next one.
  if (!turns_.empty() && turns_.begin()->first == first_slot_) {
    context_.loop.post([self = SessionPtr(this)] {
      if (!self->turns_.empty()) self->take_turn();
    });
  }
  if (!held_back_) return;
  if (is_full() || (slots_.size() <= kPendingResume && write_bytes_ <= kWriteBytesMax / 2)) go_on();
}

void Session::hold_back(Touch next) {
  held_back_ = true;
  held_since_ = context_.loop.now();
  next_ = next;
  stream_->pause_reading();
}

void Session::go_on() {
  if (is_full()) return read_ahead();
  if (pauses_ != 0 || order_.way_of(next_, false) == RequestOrder::Way::kWait) return;
  held_back_ = false;
  order_.goes_on(context_.loop.now() == held_since_);
  backlog_.empty() ? stream_->resume_reading() : take_backlog_soon();
}

void Session::on_drained(env::Stream&) {
  count_waiting();
  if (subscriptions_ != nullptr) subscriptions_->on_drained();
  repeat_postponed();
  if (held_back_) go_on();
}

// The client may still wait for replies. Input that is left in the stream is only a part of a request.
bool Session::on_input_end(env::Stream&) {
  has_input_ended_ = true;
  hang_up();
  if (backlog_.empty() || !held_back_) finish_and_close();
  return true;
}

void Session::finish_and_close() {
  if (closed_) return;
  closing_ = true;
  if (slots_.empty()) stream_->close_after_flush();
  hang_up();
}

// --- Transactions and scripts ----------------------------------------------------------------------------------------

Transaction& Session::transaction() {
  if (transaction_ == nullptr) transaction_ = std::make_unique<Transaction>();
  return *transaction_;
}

void Session::send_program(api::WriteRequest request, size_t bytes, ProgramDone done) {
  request_bytes_ = bytes;
  request.lane = lane();
  request.durability = durability_;
  request.cross_group = cross_group_;
  if (tracking_ != nullptr) tracking_->own_writes().on_program(first_slot_ + slots_.size(), request.commands);
  kv().write(request, [self = SessionPtr(this), number = open_slot(),
                       done = std::move(done)](api::WriteReply answer) mutable {
    self->note_end(self->slots_[number - self->first_slot_], answer.status.code(), answer.stages);
    if (answer.status.ok()) self->note_written(answer);
    if (self->tracking_ != nullptr) self->tracking_->own_writes().on_answer(number, answer);
    if (self->unread_bytes() > (self->waiting_bytes_.is_budget_exceeded() ? kUnsentBytesMax : kUnreadResultsBytesMax)) {
      log::warn("{} does not read the replies of its scripts or transactions -> closed", self->info_.address);
      self->on_closed(*self->stream_, {});
    }
    done(number, std::move(answer));
  });
}

void Session::run_queued(const Command& queued, Arguments arguments) {
  // A committed transaction publishes its messages and changes its libraries even if its client is gone.
  const bool publishes = queued.handler == cmd_publish || queued.handler == cmd_spublish;
  if (closed_ && !publishes && !changes_libraries(queued, arguments)) return;
  command_ = &queued;
  touch_ = touch_of(queued, arguments, keyspace_.id);
  request_bytes_ = 0;
  is_in_exec_ = true;
  queued.handler.of_session(*this, arguments);
  is_in_exec_ = false;
}

void Session::close_soon() {
  closing_ = true;
  context_.loop.post([self = SessionPtr(this)] {
    if (self->stream_ != nullptr) self->on_closed(*self->stream_, {});
  });
}

void Session::on_closed(env::Stream&, const Status&) {
  const SessionPtr self(this);
  closed_ = true;
  unsubscribe_all();
  detach();
  finish_library_changes();
  count_waiting();
  stream_.reset();
  on_closed_();
}

}  // namespace flux::server::resp
