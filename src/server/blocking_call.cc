#include "server/blocking_call.h"

#include <absl/strings/str_join.h>

#include <algorithm>
#include <map>
#include <numeric>

#include "api/errors.h"
#include "base/probe.h"
#include "base/text.h"

namespace flux::server {
namespace {

constexpr Micros kOutagePause = Millis(100);
constexpr Micros kPollPause = Millis(250);
constexpr size_t kPollsRememberedMax = 64;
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
  groups_.assign(parsed_.blocking->wanted.size(), kNoGroup);
  for (size_t i = 0; client_.earlier != nullptr && !client_.earlier->groups.empty() && i < groups_.size(); ++i) {
    const auto known = client_.earlier->groups.find(parsed_.keys[i]);
    if (known != client_.earlier->groups.end()) groups_[i] = known->second, is_split_ = true;
  }
  make_parts();
  if (parsed_.blocking->timeout > Millis(0)) {
    timeout_.start(std::min(parsed_.blocking->timeout, kBlockedMax), [this] {
      is_late_ = true;
      if (state_ == State::kAsking && step_ == Step::kWait) ask(Step::kEnd);
    });
  }
  client_.is_at_node && !parsed_.blocking->arguments_for ? peek() : ask(Step::kBegin);
}

void BlockingCall::peek() {
  state_ = State::kAsking;
  const api::Strings keys(parsed_.keys.begin(), parsed_.keys.begin() + std::ssize(groups_));
  kv_->read({.what = api::GetRequest{.keys = keys, .values = false},
             .keyspace = client_.keyspace,
             .consistency = api::Consistency::kStale},
            [self = shared_from_this()](const api::ReadReply& reply) {
              if (self->state_ != State::kAsking) return;
              const auto found = std::ranges::find_if(reply.items, &api::Item::found);
              const auto empty_keys = static_cast<size_t>(found - reply.items.begin());
              // The client prefers the earlier keys, which may have been filled. Over groups that is a transaction.
              const bool is_cheap = empty_keys == 0 || reply.parts.size() <= 1;
              const bool pops = reply.status.ok() && found != reply.items.end() && is_cheap;
              pops ? self->pop_unasked(empty_keys + 1) : self->ask(Step::kBegin);
            });
}

void BlockingCall::pop_unasked(size_t count) {
  if (Status status = client_.check_rights ? client_.check_rights() : Status(); !status.ok())
    return end({.status = status});
  std::vector<size_t> first_keys(count);
  std::iota(first_keys.begin(), first_keys.end(), 0);
  is_unasked_ = true;
  send_command(first_keys, 0);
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
  state_ = State::kAsking;
  step_ = step;
  ++round_;
  key_to_beat_.reset();
  pause_.cancel();
  unanswered_ = parts_.size();
  for (size_t i = 0; i < parts_.size(); ++i) send(step, i);
}

void BlockingCall::make_parts() {
  parts_.clear();
  std::map<GroupId, size_t> places;
  for (size_t i = 0; i < groups_.size(); ++i) {
    const bool is_alone = is_split_ && groups_[i] == kNoGroup;
    const size_t place = is_alone ? parts_.size() : places.try_emplace(groups_[i], parts_.size()).first->second;
    if (place == parts_.size()) parts_.emplace_back();
    parts_[place].keys.push_back(i);
  }
}

void BlockingCall::send(Step step, size_t part) {
  parts_[part].is_asked = true;
  parts_[part].offered.reset();
  read(step, parts_[part].keys, [self = shared_from_this(), round = round_, part](const api::ReadReply& reply) {
    if (round == self->round_ && self->state_ == State::kAsking) self->on_offer(part, reply);
  });
}

void BlockingCall::read(Step step, std::span<const size_t> keys, api::ReadDone done) {
  types::Await await{.step = step, .ticket = ticket_, .wanted = {}, .count = parsed_.blocking->count};
  await.wanted.reserve(keys.size());
  api::Strings names;
  for (const size_t key : keys) {
    await.wanted.push_back(parsed_.blocking->wanted[key]);
    names.push_back(parsed_.keys[key]);
  }
  const std::string arguments = write_fields(await);
  // The answers to these two steps count as reads.
  const bool is_read = step == Step::kBegin || step == Step::kEnd;
  kv_->read({.what = api::GetRequest{.keys = names, .query = {api::Aspect::kAwait, arguments}},
             .keyspace = client_.keyspace,
             .consistency = is_read ? api::Consistency::kLinearizable : api::Consistency::kStale},
            std::move(done));
}

void BlockingCall::leave(Part& part) {
  const std::optional<size_t> offered = std::exchange(part.offered, std::nullopt);
  if (std::exchange(part.is_asked, false)) return read(Step::kLeave, part.keys, [](const api::ReadReply&) {});
  if (offered) read(Step::kLeave, {&*offered, 1}, [](const api::ReadReply&) {});
}

Status BlockingCall::take_offer(Part& part, const api::ReadReply& reply) {
  FLUX_RETURN_IF_ERROR(reply.status);
  FLUX_TRY(const types::Offer offer,
           read_fields<types::Offer>(reply.items.empty() ? "" : reply.items[0].value, "an offer"));
  part.is_asked = false;
  for (size_t i = 0; i < offer.last_ids.size() && i < part.keys.size(); ++i) {
    if (!offer.last_ids[i].empty()) parsed_.blocking->wanted[part.keys[i]].after = offer.last_ids[i];
  }
  if (offer.key) part.offered = part.keys[std::min<size_t>(*offer.key, part.keys.size() - 1)];
  part.offer_number = offer.key ? reply.items[0].version.value() : 0;
  if (!is_split_ || reply.position.group == GroupId()) return {};
  for (const size_t key : part.keys) {
    if (std::exchange(groups_[key], reply.position.group) == reply.position.group || client_.earlier == nullptr)
      continue;
    if (client_.earlier->groups.size() > 2 * groups_.size()) client_.earlier->groups.clear();
    client_.earlier->groups.insert_or_assign(std::string(parsed_.keys[key]), reply.position.group);
  }
  return {};
}

void BlockingCall::on_offer(size_t place, const api::ReadReply& reply) {
  Part& part = parts_[place];
  const Status status = take_offer(part, reply);
  if (key_to_beat_) return --unanswered_ == 0 ? look_at_other_parts() : void();
  if (status.code() == ErrorCode::kCrossShard && part.keys.size() > 1) {
    for (const size_t key : part.keys) groups_[key] = kNoGroup;
    is_split_ = true;
    make_parts();
    return ask(step_);
  }
  if (step_ == Step::kWait && api::is_outage(status.code())) {
    FLUX_PROBE("a blocked client outlasts an outage");
    return pause_.start(kOutagePause, [this] { ask(Step::kWait); });
  }
  if (!status.ok()) return end({.status = status});
  if (step_ == Step::kWait) return part.offered ? look_at_other_parts() : send(Step::kWait, place);
  if (--unanswered_ != 0) return;
  std::ranges::any_of(parts_, [](const Part& each) { return each.offered.has_value(); }) ? look_at_other_parts()
                                                                                         : on_nothing();
}

// One transaction may have filled keys of several groups. The client prefers the first key, or takes from all. Only a
// read that begins after the offer is sure to see that transaction. A group that cannot answer has nothing.
void BlockingCall::look_at_other_parts() {
  size_t best = SIZE_MAX;
  for (const Part& each : parts_) best = std::min(best, each.offered.value_or(SIZE_MAX));
  const auto matters = [&](const Part& each) {
    return parsed_.blocking->arguments_for ? !each.offered : each.offered != best && each.keys.front() < best;
  };
  unanswered_ = static_cast<size_t>(std::ranges::count_if(parts_, matters));
  if (unanswered_ == 0 || key_to_beat_ == best) return run();
  FLUX_PROBE("a blocked client with an offer looks at its other groups");
  ++round_;
  key_to_beat_ = best;
  step_ = Step::kEnd;
  pause_.cancel();
  for (size_t i = 0; i < parts_.size(); ++i) {
    if (matters(parts_[i])) send(Step::kEnd, i);
  }
}

// XREADGROUP creates its consumer, and notes that it is alive, even if it gets nothing. That is a write, so a consumer
// that waits more often does it only once in a while.
bool BlockingCall::is_poll_due() {
  EarlierWaits* const earlier = client_.earlier;
  if (earlier == nullptr || !parsed_.blocking->arguments_for || !parsed_.writes()) return false;
  std::erase_if(earlier->polls, [this](const auto& each) { return loop_.now() - each.second >= kPollPause; });
  if (earlier->polls.size() >= kPollsRememberedMax) earlier->polls.clear();
  return earlier->polls.try_emplace(fnv1a(absl::StrJoin(texts_, " ")), loop_.now()).second;
}

void BlockingCall::on_nothing() {
  if (step_ == Step::kBegin && state_ == State::kAsking && is_poll_due()) {
    for (Part& part : parts_) part.offered = part.keys.front();
    return run();
  }
  if (unblocked_ || is_late_) return end({.status = unblocked_.value_or(Status())});
  if (has_hung_up_) return end({.is_client_gone = true});
  const bool is_first = !std::exchange(has_waited_, true);
  if (is_first && client_.on_wait) client_.on_wait();
  if (is_first && is_split_) make_parts();
  ask(Step::kWait);
}

std::vector<size_t> BlockingCall::keys_to_run(bool is_joint) {
  std::vector<size_t> keys;
  const bool takes_all = parsed_.blocking->arguments_for != nullptr;
  for (const Part& part : parts_) {
    if (part.offered && takes_all && is_joint) keys.insert(keys.end(), part.keys.begin(), part.keys.end());
    if (part.offered && !(takes_all && is_joint)) keys.push_back(*part.offered);
  }
  std::ranges::sort(keys);
  if (takes_all && is_joint) return keys;
  // A reader that cannot take from all its streams at once must not starve one.
  return {keys[takes_all ? fnv1a(write_fields(ticket_)) % keys.size() : 0]};
}

void BlockingCall::run(bool is_joint) {
  if (Status status = client_.check_rights ? client_.check_rights() : Status(); !status.ok())
    return end({.status = status});
  pause_.cancel();
  const std::vector<size_t> chosen = keys_to_run(is_joint);
  is_joint_ = is_joint && chosen.size() > 1;
  std::vector<uint64_t> offers;
  for (Part& part : parts_) {
    part.offered&& std::ranges::binary_search(chosen, *part.offered) ? offers.push_back(part.offer_number)
                                                                     : leave(part);
  }
  send_command(chosen, offers.size() == 1 ? offers.front() : 0);
}

void BlockingCall::send_command(std::span<const size_t> chosen, uint64_t offer) {
  state_ = State::kRunning;
  const types::Blocking& blocking = *parsed_.blocking;
  api::Strings keys;
  std::vector<types::Wanted> wanted;
  for (const size_t key : chosen) {
    keys.push_back(parsed_.keys[key]);
    wanted.push_back(blocking.wanted[key]);
  }
  keys.insert(keys.end(), parsed_.keys.begin() + std::ssize(blocking.wanted), parsed_.keys.end());
  if (blocking.arguments_for) parsed_.arguments = blocking.arguments_for(wanted, has_waited_);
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
  // The leader takes a blocking command that stands alone for the pop of a waiter.
  const api::Command commands[] = {api::declared(keys.front()), operation};
  kv_->write({.commands = std::span(commands).last(is_unasked_ ? 2 : 1),
              .keyspace = client_.keyspace,
              .lane = client_.lane,
              .durability = client_.durability,
              .offer = offer},
             [self = shared_from_this()](api::WriteReply reply) {
               if (!reply.status.ok()) return self->on_result({.status = reply.status});
               api::CommandResult& result = reply.results.back();
               if (result.code != ErrorCode::kOk) return self->on_result({.status = {result.code, result.value}});
               self->on_result({.answer = std::move(result.value), .position = reply.position});
             });
}

void BlockingCall::on_result(Outcome outcome) {
  if (state_ != State::kRunning) return;
  const bool is_in_vain =
      outcome.status.ok() ? is_null(outcome.answer) : outcome.status.code() == ErrorCode::kCrossShard;
  if (std::exchange(is_unasked_, false) && is_in_vain) return ask(Step::kBegin);
  if (outcome.status.code() == ErrorCode::kCrossShard && is_joint_) return run(false);
  // The shard may have moved to a group whose log cannot take the number of an offer yet.
  if (outcome.status.code() == ErrorCode::kPrecondition && std::ranges::any_of(parts_, &Part::offer_number)) {
    for (Part& part : parts_) part.offer_number = 0;
    return run(is_joint_);
  }
  // These errors are definite, so a client that has waited so far may as well go on.
  const bool may_retry =
      has_waited_ && !is_late_ && api::is_outage(outcome.status.code()) && !is_indeterminate(outcome.status.code());
  if (may_retry && !unblocked_ && !has_hung_up_) {
    FLUX_PROBE("a waiter's pop is refused");
    // The element is still there, so the next offer would come at once, and so might the next refusal.
    state_ = State::kAsking;
    step_ = Step::kWait;
    key_to_beat_.reset();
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
  for (Part& part : parts_) leave(part);
  Client client = std::move(client_);
  abandon();
  client.done(outcome);
}

}  // namespace flux::server
