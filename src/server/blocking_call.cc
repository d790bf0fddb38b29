#include "server/blocking_call.h"

#include <algorithm>

#include "api/errors.h"
#include "base/probe.h"

namespace flux::server {
namespace {

constexpr Micros kOutagePause = Millis(100);
constexpr Millis kBlockedMax = std::chrono::hours(24 * 365 * 100);

bool is_null(std::string_view answer) {
  Decoder decoder(answer);
  return types::read_token(decoder).kind <= types::AnswerKind::kNullArray;
}

}  // namespace

BlockingCall::BlockingCall(env::Loop& loop, const types::Row& row, std::span<const std::string_view> words,
                           types::Ticket ticket)
    : loop_(loop),
      texts_(words.begin(), words.end()),
      words_(texts_.begin(), texts_.end()),
      parsed_(types::parse(row, words_, ticket.arrival, ticket.number)),
      ticket_(ticket) {
  FLUX_CHECK(parsed_.blocking.has_value());
}

void BlockingCall::start(api::KvService& kv, Client client) {
  kv_ = &kv;
  client_ = std::move(client);
  if (parsed_.blocking->timeout > Millis(0)) {
    timeout_.start(std::min(parsed_.blocking->timeout, kBlockedMax), [this] {
      is_late_ = true;
      if (state_ == State::kAsking && step_ == Step::kWait) ask(Step::kEnd);
    });
  }
  ask(Step::kBegin);
}

void BlockingCall::unblock(Status with) {
  unblocked_ = std::move(with);
  if (state_ == State::kAsking) end({.status = *unblocked_});
}

void BlockingCall::hang_up() {
  has_hung_up_ = true;
  if (state_ == State::kAsking && has_waited_) end({.is_client_gone = true});
}

void BlockingCall::abandon() {
  state_ = State::kEnded;
  timeout_.cancel();
  pause_.cancel();
  client_ = {};
}

void BlockingCall::ask(Step step) {
  if (state_ != State::kEnded) state_ = State::kAsking;
  step_ = step;
  ++round_;
  offered_.reset();
  pause_.cancel();
  unanswered_ = is_split_ ? parsed_.blocking->wanted.size() : 1;
  for (size_t i = 0, parts = unanswered_; i < parts; ++i) send(step, i);
}

void BlockingCall::send(Step step, size_t first) {
  const std::span<const types::Wanted> all = parsed_.blocking->wanted;
  const std::span<const types::Wanted> wanted = is_split_ ? all.subspan(first, 1) : all;
  const std::string arguments =
      write_fields(types::Await{step, ticket_, {wanted.begin(), wanted.end()}, parsed_.blocking->count});
  // The answers to these two steps count as reads.
  const bool is_read = step == Step::kBegin || step == Step::kEnd;
  kv_->read({.what = api::GetRequest{.keys = std::span(parsed_.keys).subspan(first, wanted.size()),
                                     .query = {api::Aspect::kAwait, arguments}},
             .keyspace = client_.keyspace,
             .consistency = is_read ? api::Consistency::kLinearizable : api::Consistency::kStale},
            [self = shared_from_this(), round = round_, first](const api::ReadReply& reply) {
              self->on_offer(round, first, reply);
            });
}

void BlockingCall::on_offer(uint64_t round, size_t first, const api::ReadReply& reply) {
  if (round != round_ || state_ != State::kAsking) return;
  const ErrorCode code = reply.status.code();
  if (code == ErrorCode::kCrossShard && !std::exchange(is_split_, true)) return ask(step_);
  if (step_ == Step::kWait && api::is_outage(code)) {
    FLUX_PROBE("a blocked client outlasts an outage");
    return pause_.start(kOutagePause, [this] { ask(Step::kWait); });
  }
  if (!reply.status.ok()) return end({.status = reply.status});
  const Result<types::Offer> offer =
      read_fields<types::Offer>(reply.items.empty() ? "" : reply.items[0].value, "an offer");
  if (!offer.ok()) return end({.status = offer.status()});
  std::vector<types::Wanted>& wanted = parsed_.blocking->wanted;
  for (size_t i = 0; i < offer->last_ids.size() && first + i < wanted.size(); ++i) {
    if (!offer->last_ids[i].empty()) wanted[first + i].after = offer->last_ids[i];
  }
  if (offer->key) offered_ = std::min({offered_.value_or(SIZE_MAX), first + *offer->key, wanted.size() - 1});
  if (step_ == Step::kWait) return offered_ ? run(*offered_) : send(Step::kWait, first);
  if (--unanswered_ == 0) offered_ ? run(*offered_) : on_nothing();
}

void BlockingCall::on_nothing() {
  if (unblocked_ || is_late_) return end({.status = unblocked_.value_or(Status())});
  if (has_hung_up_) return end({.is_client_gone = true});
  const bool is_first = !std::exchange(has_waited_, true);
  if (is_first && client_.on_wait) client_.on_wait();
  ask(Step::kWait);
}

void BlockingCall::run(size_t offered) {
  if (Status status = client_.check_rights ? client_.check_rights() : Status(); !status.ok())
    return end({.status = status});
  state_ = State::kRunning;
  pause_.cancel();
  const types::Blocking& blocking = *parsed_.blocking;
  const bool takes_all = blocking.arguments_for && !is_split_;
  const size_t first = takes_all ? 0 : offered, count = takes_all ? blocking.wanted.size() : 1;
  api::Strings keys(&parsed_.keys[first], &parsed_.keys[first] + count);
  keys.insert(keys.end(), parsed_.keys.begin() + std::ssize(blocking.wanted), parsed_.keys.end());
  if (blocking.arguments_for)
    parsed_.arguments = blocking.arguments_for(std::span(blocking.wanted).subspan(first, count), has_waited_);
  parsed_.key_list = api::write_strings(keys);
  const api::Operation operation = parsed_.operation();
  if (!operation.has(api::Operation::kWrites)) {
    const std::string query = types::query_of(operation);
    return kv_->read({.what = api::GetRequest{.keys = keys, .query = {api::Aspect::kOperation, query}},
                      .keyspace = client_.keyspace,
                      .consistency = api::Consistency::kLinearizable},
                     [self = shared_from_this()](const api::ReadReply& reply) {
                       self->on_result({.status = reply.status,
                                        .answer = std::string(reply.items.empty() ? "" : reply.items[0].value),
                                        .position = reply.position});
                     });
  }
  const api::Command command = operation;
  kv_->write(
      {.commands = {&command, 1}, .keyspace = client_.keyspace, .lane = client_.lane, .durability = client_.durability},
      [self = shared_from_this()](api::WriteReply reply) {
        if (!reply.status.ok()) return self->on_result({.status = reply.status});
        api::CommandResult& result = reply.results.front();
        if (result.code != ErrorCode::kOk) return self->on_result({.status = {result.code, result.value}});
        self->on_result({.answer = std::move(result.value), .position = reply.position});
      });
}

void BlockingCall::on_result(Outcome outcome) {
  if (state_ != State::kRunning) return;
  if (outcome.status.code() == ErrorCode::kCrossShard && parsed_.blocking->wanted.size() > 1 &&
      !std::exchange(is_split_, true)) {
    return ask(step_);
  }
  // These errors are definite, so a client that has waited so far may as well go on.
  const bool may_retry =
      has_waited_ && !is_late_ && api::is_outage(outcome.status.code()) && !is_indeterminate(outcome.status.code());
  if (may_retry && !unblocked_ && !has_hung_up_) {
    // The element is still there, so the next offer would come at once, and so might the next refusal.
    state_ = State::kAsking;
    step_ = Step::kWait;
    ++round_;
    return pause_.start(kOutagePause, [this] { ask(Step::kWait); });
  }
  if (may_retry || (outcome.status.ok() && is_null(outcome.answer))) {
    FLUX_PROBE("an element is gone before its waiter takes it");
    return on_nothing();
  }
  if (outcome.status.ok() && has_hung_up_ && has_waited_ && !parsed_.blocking->undo.empty()) {
    put_back(outcome.answer);
    outcome = {.is_client_gone = true};
  }
  end(outcome);
}

// The texts of the answer are the key, and then the elements, or members and their scores.
void BlockingCall::put_back(std::string_view answer) {
  FLUX_PROBE("a client is gone when its element comes");
  std::vector<std::string_view> words = {parsed_.blocking->undo};
  for (Decoder decoder(answer); decoder.remaining() > 0;) {
    const types::AnswerToken token = types::read_token(decoder);
    if (token.kind < types::AnswerKind::kArray) words.push_back(token.text);
  }
  if (words.size() < 3) return;
  std::reverse(words.begin() + 2, words.end());
  if (words.front() == "zadd") words.insert(words.begin() + 2, "nx");
  const types::Parsed undo = types::parse(*types::find_row(words.front()), words, ticket_.arrival, 0);
  const api::Command command = undo.operation();
  kv_->write({.commands = {&command, 1}, .keyspace = client_.keyspace, .lane = client_.lane},
             [](const api::WriteReply&) {});
}

void BlockingCall::end(const Outcome& outcome) {
  const std::shared_ptr<BlockingCall> self = shared_from_this();
  state_ = State::kEnded;
  ask(Step::kLeave);
  const Client client = std::move(client_);
  abandon();
  client.done(outcome);
}

}  // namespace flux::server
