#include "history/transaction_load.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/text.h"
#include "history/list_commands.h"

namespace flux::history {
namespace {

using LoadRequest = TransactionLoad::Request;
using ReplyType = RespReply::Type;

constexpr size_t kCopies = 4;
constexpr size_t kTokenPlaces = 4;
constexpr std::string_view kToken = "token";
constexpr size_t kListStepsMax = 4;
// A new key replaces a list after this many appends that were not refused, because every read returns the whole list.
constexpr size_t kAppendsPerList = 32;
constexpr size_t kAppendsPerLargeList = 2 * kLargeListLength;
constexpr size_t kFinalReadsAtOnce = 64;

void add_command(LoadRequest& request, const std::vector<std::string>& words) {
  request.bytes += fmt::format("*{}\r\n", words.size());
  for (const std::string& word : words) request.bytes += fmt::format("${}\r\n{}\r\n", word.size(), word);
  ++request.commands;
}

void add_multi(LoadRequest& request, const std::vector<std::vector<std::string>>& commands) {
  request.is_multi = true;
  add_command(request, {"MULTI"});
  for (const std::vector<std::string>& words : commands) add_command(request, words);
  add_command(request, {"EXEC"});
}

bool is_error_reply(const RespReply& reply) { return reply.type == ReplyType::kError; }

}  // namespace

TransactionCounts& TransactionCounts::operator+=(const TransactionCounts& other) {
  ok += other.ok;
  failed += other.failed;
  unknown += other.unknown;
  list_transactions += other.list_transactions;
  large_reads += other.large_reads;
  msets += other.msets;
  transfers += other.transfers;
  renames += other.renames;
  audits += other.audits;
  return *this;
}

std::string to_text(const TransactionCounts& counts) {
  return fmt::format(
      "{} ok, {} failed, {} unknown; ok were {} on lists ({} large reads), {} MSETs, {} transfers, "
      "{} RENAMEs, {} MGETs of their keys",
      counts.ok, counts.failed, counts.unknown, counts.list_transactions, counts.large_reads, counts.msets,
      counts.transfers, counts.renames, counts.audits);
}

TransactionLoad::TransactionLoad(TransactionLoadOptions options, Rng rng)
    : options_(std::move(options)), rng_(rng), lists_(options_.lists) {
  FLUX_CHECK(options_.lists > 0 && options_.pipeline_max > 0);
  for (size_t slot = 0; slot < lists_.size(); ++slot) renew(slot);
}

// --- Requests --------------------------------------------------------------------------------------------------------

void TransactionLoad::renew(size_t slot) {
  const bool is_large = large_lists_ < options_.large_lists_max && rng_.chance(options_.large_share);
  if (is_large) ++large_lists_;
  list_keys_.push_back(list_key(options_.prefix, list_keys_.size(), options_.strings_only || slot % 2 == 0, is_large));
  lists_[slot] = {.key = list_keys_.back(), .appends_left = is_large ? kAppendsPerLargeList : kAppendsPerList};
}

std::string TransactionLoad::account(size_t index) const { return fmt::format("{}{}:account", options_.prefix, index); }

std::string TransactionLoad::token_place(size_t index) const {
  return fmt::format("{}{}:place{}", options_.prefix, index, token_generation_);
}

std::vector<std::string> TransactionLoad::keys_of(Type type) const {
  std::vector<std::string> keys;
  if (type == Type::kReadBank) {
    for (size_t i = 0; i < kAccounts; ++i) keys.push_back(account(i));
  } else if (type == Type::kFindToken) {
    for (size_t i = 0; i < kTokenPlaces; ++i) keys.push_back(token_place(i));
  } else {
    for (size_t i = 0; i < kCopies; ++i) keys.push_back(fmt::format("{}{}:copy", options_.prefix, i));
  }
  return keys;
}

TransactionLoad::Pipeline TransactionLoad::draw(uint64_t client, int64_t now_us) {
  Pipeline pipeline;
  const bool is_ordered = client <= options_.ordered_clients;
  if (unread_) {
    pipeline = draw_final_reads(client, now_us);
  } else {
    const size_t size = rng_.chance(is_ordered ? 0.5 : 0.25) ? rng_.between(1, options_.pipeline_max) : 1;
    // Nothing may follow a WATCH, because another EXEC would end it.
    while (pipeline.size() < size && (pipeline.empty() || pipeline.back().type != Type::kWatch)) {
      pipeline.push_back(draw_request(client, now_us));
    }
  }
  // Each pipeline asks, because its connection may be a new one.
  if (is_ordered && pipeline.size() > 1)
    add_command(*pipeline.insert(pipeline.begin(), {.type = Type::kOrder}), {"CLIENT", "CROSS-GROUP", "ORDERED"});
  for (Request& request : pipeline) request.client = client;
  return pipeline;
}

LoadRequest TransactionLoad::draw_request(uint64_t client, int64_t now_us) {
  if (set_up_ == SetUp::kDue) return set_up();
  const uint64_t percent = rng_.below(set_up_ == SetUp::kDone ? 100 : 70);
  if (percent < 58) return draw_lists(client, now_us);
  if (percent < 64) {
    Request request{.type = Type::kWriteCopies, .index = copies_.size()};
    copies_.push_back(Copy::kSent);
    std::vector<std::string> keys = keys_of(Type::kReadCopies);
    std::swap(keys[0], keys[rng_.below(keys.size())]);
    std::vector<std::string> words = {"MSET"};
    for (const std::string& key : keys) words.insert(words.end(), {key, std::to_string(request.index)});
    add_command(request, words);
    return request;
  }
  if (percent < 70) return audit(Type::kReadCopies);
  if (percent < 82) return draw_transfer();
  if (percent < 88) return audit(Type::kReadBank);
  if (percent < 94) return audit(Type::kFindToken);
  Request request{.type = Type::kMoveToken, .from = rng_.chance(0.8) ? token_at_ : rng_.below(kTokenPlaces)};
  request.to = (request.from + rng_.between(1, kTokenPlaces - 1)) % kTokenPlaces;
  add_command(request, {"RENAME", token_place(request.from), token_place(request.to)});
  return request;
}

// An earlier attempt may still take effect. That does no harm to an account, which exists by then. But it could create
// a second token, so each attempt has new keys for the token.
LoadRequest TransactionLoad::set_up() {
  set_up_ = SetUp::kUnderWay;
  ++token_generation_;
  Request request{.type = Type::kSetUp};
  const std::string balance = std::to_string(kBankTotal / static_cast<int64_t>(kAccounts));
  std::vector<std::string> accounts = {"MSETNX"};  // at once, or a flush could take a part of the bank
  for (size_t i = 0; i < kAccounts; ++i) accounts.insert(accounts.end(), {account(i), balance});
  add_command(request, accounts);
  add_command(request, {"SETNX", token_place(0), std::string(kToken)});
  return request;
}

LoadRequest TransactionLoad::audit(Type type) const {
  Request request{.type = type};
  std::vector<std::string> words = keys_of(type);
  words.insert(words.begin(), "MGET");
  add_command(request, words);
  return request;
}

LoadRequest TransactionLoad::draw_transfer() {
  Request request{.type = rng_.chance(0.5) ? Type::kTransfer : Type::kWatch, .from = rng_.below(kAccounts)};
  request.to = (request.from + rng_.between(1, kAccounts - 1)) % kAccounts;
  request.amount = static_cast<int64_t>(rng_.between(1, 100));
  const std::string from = account(request.from), to = account(request.to), amount = std::to_string(request.amount);
  if (request.type == Type::kTransfer) {
    add_multi(request, {{"DECRBY", from, amount}, {"INCRBY", to, amount}});
  } else {
    add_command(request, {"WATCH", from, to});
    add_command(request, {"GET", from});
    add_command(request, {"GET", to});
  }
  return request;
}

ListStep TransactionLoad::draw_step(bool reads) {
  const size_t slot = rng_.below(lists_.size());
  if (lists_[slot].appends_left == 0) renew(slot);
  if (!reads) --lists_[slot].appends_left;
  return {.key = lists_[slot].key, .appended = reads ? 0 : ++elements_};
}

LoadRequest TransactionLoad::draw_lists(uint64_t client, int64_t now_us) {
  static constexpr Form kForms[] = {Form::kPlain, Form::kPlain,  Form::kPlain,
                                    Form::kMget,  Form::kMulti,  Form::kMulti,
                                    Form::kMulti, Form::kScript, Form::kUndeclaredScript};
  const Form form = kForms[rng_.below(std::size(kForms))];
  // A transaction that only reads takes another path through the store.
  const double reads = rng_.chance(0.15) ? 1 : 0.4;
  std::vector<ListStep> steps(form == Form::kPlain ? 1 : rng_.between(2, kListStepsMax));
  for (ListStep& step : steps) {
    if (form == Form::kMget) {
      step.key = lists_[2 * rng_.below((lists_.size() + 1) / 2)].key;
    } else {
      step = draw_step(rng_.chance(reads));
    }
  }
  return record(client, now_us, form, std::move(steps));
}

LoadRequest TransactionLoad::record(uint64_t client, int64_t now_us, Form form, std::vector<ListStep> steps) {
  Request request{.type = Type::kLists, .is_single = form == Form::kPlain, .index = history_.size()};
  std::string_view how;
  switch (form) {
    case Form::kPlain:
      how = "command";
      add_command(request, command_of(steps.front()));
      break;
    case Form::kMget: {
      how = "MGET";
      std::vector<std::string> words = {"MGET"};
      for (const ListStep& step : steps) words.push_back(step.key);
      add_command(request, words);
      break;
    }
    case Form::kMulti: {
      how = "MULTI";
      std::vector<std::vector<std::string>> commands;
      for (const ListStep& step : steps) commands.push_back(command_of(step));
      add_multi(request, commands);
      break;
    }
    case Form::kScript:
      how = "EVAL";
      add_command(request, eval_of(steps, steps.size()));
      break;
    case Form::kUndeclaredScript:
      how = "EVAL with undeclared keys";
      add_command(request, eval_of(steps, rng_.below(2)));
      break;
  }
  history_.push_back(
      {.client = client, .number = history_.size() + 1, .how = how, .steps = std::move(steps), .called_us = now_us});
  return request;
}

void TransactionLoad::begin_final_reads() {
  unread_.emplace();
  unread_->push_back({.type = Type::kReadCopies});
  if (set_up_ == SetUp::kDone) unread_->insert(unread_->end(), {{.type = Type::kReadBank}, {.type = Type::kFindToken}});
  for (const std::string& key : list_keys_) unread_->push_back({.key = key});
}

TransactionLoad::Pipeline TransactionLoad::draw_final_reads(uint64_t client, int64_t now_us) {
  Pipeline pipeline;
  for (auto each = unread_->rbegin(); each != unread_->rend() && pipeline.size() < kFinalReadsAtOnce; ++each) {
    pipeline.push_back(each->type == Type::kLists ? record(client, now_us, Form::kPlain, {{.key = each->key}})
                                                  : audit(each->type));
  }
  return pipeline;
}

// --- Replies ---------------------------------------------------------------------------------------------------------

void TransactionLoad::report(const Request& request, std::string_view what) {
  if (!problem_.empty()) return;
  problem_ = fmt::format("{}: client {} got {}", what, request.client, to_text(request.replies.back()));
  if (request.type == Type::kLists) problem_ += "\n  " + to_text(history_[request.index]);
}

// An error that begins with UNKNOWN is indeterminate; every other error is definite.
Outcome TransactionLoad::outcome_of(const Request& request) {
  if (!request.is_answered()) return Outcome::kUnknown;
  const RespReply& last = request.replies.back();
  if (std::ranges::count(request.replies, ReplyType::kInvalid, &RespReply::type) > 0) {
    report(request, "a reply is not RESP");
    return Outcome::kUnknown;
  }
  // EXEC speaks for all commands of its transaction.
  const auto error =
      request.is_multi ? request.replies.end() - 1 : std::ranges::find_if(request.replies, is_error_reply);
  if (error != request.replies.end() && is_error_reply(*error)) {
    if (error->text.starts_with("UNKNOWN")) return Outcome::kUnknown;
    // EXEC and scripts may put their own words before the code.
    const auto says = [&](std::string_view code) { return error->text.find(code) != std::string::npos; };
    if (says("WRONGTYPE")) report(request, "a key has changed its type");
    if (says("CROSSSLOT")) report(request, "a request was refused because its keys are in several groups");
    return Outcome::kFailed;
  }
  if (!request.is_multi) return Outcome::kOk;
  if (last.type == ReplyType::kNull) {
    if (may_watch_.erase(request.client) == 0 && request.type != Type::kWatchedTransfer)
      report(request, "a MULTI without WATCH was answered with null");
    return Outcome::kFailed;
  }
  if (last.items.size() != request.commands - 2 || std::ranges::any_of(last.items, is_error_reply)) {
    report(request, "EXEC lacks the result of a command");
    return Outcome::kUnknown;
  }
  return Outcome::kOk;
}

std::optional<LoadRequest> TransactionLoad::finish(const Request& request, int64_t now_us) {
  const Outcome outcome = outcome_of(request);
  if (request.type == Type::kOrder) {
    if (outcome == Outcome::kOk) last_in_order_.try_emplace(request.client);
    if (outcome != Outcome::kOk) last_in_order_.erase(request.client);
    return std::nullopt;
  }
  if (request.type == Type::kWatch && request.is_answered()) return second_round(request, outcome);
  if (request.type == Type::kUnwatch)
    outcome == Outcome::kFailed ? void(may_watch_.insert(request.client)) : void(may_watch_.erase(request.client));
  // A transfer ends with UNWATCH if its first round has failed.
  const bool ok = outcome == Outcome::kOk && request.type != Type::kUnwatch;
  ++(ok ? counts_.ok : outcome == Outcome::kUnknown ? counts_.unknown : counts_.failed);
  if (request.type == Type::kSetUp) set_up_ = ok ? SetUp::kDone : SetUp::kDue;
  if (request.type == Type::kLists) finish_lists(request, outcome, now_us);
  if (request.type == Type::kWriteCopies && outcome == Outcome::kFailed)
    mark_copy(request, request.index, Copy::kRefused);
  if (!ok) return std::nullopt;
  switch (request.type) {
    case Type::kWriteCopies:
      ++counts_.msets;
      break;
    case Type::kTransfer:
    case Type::kWatchedTransfer:
      ++counts_.transfers;
      break;
    case Type::kMoveToken:
      ++counts_.renames;
      token_at_ = request.to;
      break;
    case Type::kReadCopies:
      check_copies(request);
      break;
    case Type::kReadBank:
      check_bank(request);
      break;
    case Type::kFindToken:
      check_token(request);
      break;
    default:
      break;
  }
  if (unread_) {
    // The reads are drawn from the end, so the search is short.
    const Unread read{.type = request.type,
                      .key = request.type == Type::kLists ? history_[request.index].steps.front().key : ""};
    const auto found = std::find(unread_->rbegin(), unread_->rend(), read);
    if (found != unread_->rend()) unread_->erase(std::next(found).base());
  }
  return std::nullopt;
}

LoadRequest TransactionLoad::second_round(const Request& watch, Outcome outcome) {
  const std::optional<int64_t> from = parse_integer(watch.replies[1].text);
  const std::optional<int64_t> to = parse_integer(watch.replies[2].text);
  if (outcome != Outcome::kOk || !from || !to) {
    if (outcome == Outcome::kOk && !expects_flushes_) report(watch, "one of two accounts has no balance");
    Request request{.type = Type::kUnwatch, .client = watch.client};
    add_command(request, {"UNWATCH"});
    return request;
  }
  Request request{.type = Type::kWatchedTransfer, .client = watch.client};
  add_multi(request, {{"SET", account(watch.from), std::to_string(*from - watch.amount)},
                      {"SET", account(watch.to), std::to_string(*to + watch.amount)}});
  return request;
}

void TransactionLoad::finish_lists(const Request& request, Outcome outcome, int64_t now_us) {
  ListTransaction& transaction = history_[request.index];
  std::vector<ListStep>& steps = transaction.steps;
  if (outcome == Outcome::kOk) {
    const RespReply& reply = request.replies.back();
    bool fits = request.is_single || reply.items.size() == steps.size();
    for (size_t i = 0; fits && i < steps.size(); ++i) {
      fits = take_result(steps[i], request.is_single ? reply : reply.items[i]);
    }
    if (!fits) return report(request, "a reply does not fit its request, or has a damaged element");
    ++counts_.list_transactions;
  }
  transaction.outcome = outcome;
  transaction.returned_us = now_us;
  if (const auto last = last_in_order_.find(request.client); last != last_in_order_.end()) {
    transaction.follows = last->second;
    if (outcome == Outcome::kOk) last->second = transaction.number;
  }
  if (outcome != Outcome::kFailed) return;
  for (const ListStep& step : steps) {
    const auto list = std::ranges::find(lists_, step.key, &List::key);
    if (!step.is_read() && list != lists_.end()) ++list->appends_left;
  }
}

bool TransactionLoad::take_result(ListStep& step, const RespReply& reply) {
  if (!step.is_read()) return reply.type == ReplyType::kInteger;
  std::optional<std::vector<uint64_t>> elements = elements_of(step.key, reply);
  if (!elements) return false;
  step.seen = std::move(*elements);
  if (is_padded_key(step.key) && step.seen.size() >= kLargeListLength) ++counts_.large_reads;
  return true;
}

void TransactionLoad::check_copies(const Request& request) {
  ++counts_.audits;
  const std::vector<RespReply>& values = request.replies.back().items;
  const auto differs = [&](const RespReply& each) {
    return each.type != values[0].type || each.text != values[0].text;
  };
  if (values.size() != kCopies || std::ranges::any_of(values, differs)) {
    return report(request, "MGET sees different values in keys that MSET only writes together");
  }
  if (values[0].type == ReplyType::kNull) return;
  const auto value = static_cast<size_t>(parse_integer(values[0].text).value_or(-1));
  if (value >= copies_.size()) return report(request, "MGET sees a value that no MSET has written");
  mark_copy(request, value, Copy::kSeen);
}

// The refusal and the read may arrive in either order.
void TransactionLoad::mark_copy(const Request& request, size_t value, Copy state) {
  const Copy before = std::exchange(copies_[value], state);
  if (before == Copy::kSent || before == state) return;
  report(request, fmt::format("the MSET of {} was refused, but MGET sees that value", value));
}

void TransactionLoad::check_bank(const Request& request) {
  ++counts_.audits;
  const std::vector<RespReply>& balances = request.replies.back().items;
  int64_t total = 0;
  for (const RespReply& each : balances) {
    const std::optional<int64_t> balance = parse_integer(each.text);
    if (!balance && !expects_flushes_) return report(request, "an account has no balance");
    total += balance.value_or(0);
  }
  if (expects_flushes_ && total == 0) return;
  bank_total_ = total;
  if (total != kBankTotal) report(request, fmt::format("the bank has {} instead of {}", total, kBankTotal));
}

void TransactionLoad::check_token(const Request& request) {
  ++counts_.audits;
  const std::vector<RespReply>& places = request.replies.back().items;
  const auto token = std::ranges::find(places, kToken, &RespReply::text);
  const auto empty = static_cast<size_t>(std::ranges::count(places, ReplyType::kNull, &RespReply::type));
  if (expects_flushes_ && empty == kTokenPlaces) return;
  if (places.size() != kTokenPlaces || token == places.end() || empty != kTokenPlaces - 1) {
    return report(request, "MGET does not see exactly one token in the keys between which RENAME moves it");
  }
  token_at_ = static_cast<size_t>(token - places.begin());
}

void TransactionLoad::expect_flushes() {
  problem_ = check();
  expects_flushes_ = true;
}

std::string TransactionLoad::check() const {
  if (!problem_.empty() || expects_flushes_) return problem_;
  const ListVerdict verdict = check_list_appends(history_);
  return verdict.anomaly == Anomaly::kNone ? "" : "not strictly serializable: " + verdict.explanation;
}

}  // namespace flux::history
