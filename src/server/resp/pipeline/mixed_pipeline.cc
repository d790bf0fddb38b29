// The queue, and the choice of what leaves it next.
#include "server/resp/pipeline/mixed_pipeline.h"

#include <algorithm>

#include "api/command_scope.h"
#include "api/request_codec.h"
#include "base/planted.h"
#include "base/probe.h"
#include "types/row.h"
#include "types/table.h"

namespace flux::server::resp {
namespace {

// A larger request is worth a commit of its own.
constexpr size_t kQueuedRequestBytesMax = 256_KiB;
constexpr size_t kQueuedReadKeysMax = 256;
constexpr size_t kRoundBytesTarget = 1_MiB;
constexpr uint8_t kExpectedRounds = 4;
// A write whose size does not bound its work is released only while fewer writes are under way.
constexpr int kReleasedWritesMax = 256;
// A connection keeps the memory of a short pipeline.
constexpr size_t kKeptRequestsMax = 32;
constexpr size_t kKeptQueueBytesMax = 4_KiB;

// Whether the command's handler sends at most one write, or one read of the keys that it names.
bool is_one_request(const Command& command, Arguments arguments, const Touch& touch) {
  static const uint32_t kBlocking = acl::find_category("blocking");
  if (command.needs_connection()) return command.runs_script() || command.in_multi == InMulti::kCommits;
  if (command.row != nullptr && (acl::commands()[command.rule].categories & kBlocking) != 0 &&
      (!command.takes(arguments) || types::parse(*command.row, arguments, {}, 0).blocking))
    return false;
  if (touch.effect == Effect::kWrite) return true;
  if (command.is_further_form != nullptr && std::ssize(arguments) != command.arity) return false;
  if (touch.has_one_key) return true;
  if (command.asks_evictor || (command.row == nullptr && command.first_key == 0)) return false;
  return arguments.size() <= kQueuedReadKeysMax || (command.row == nullptr && command.last_key == 1);
}

bool names_its_keys(const api::Command& command) {
  return api::scope_of(command).kind == api::CommandScope::Kind::kKeys &&
         !std::holds_alternative<api::UseKeyspace>(command);
}

bool reads_any_key(const api::Command& command) {
  const auto* const operation = std::get_if<api::Operation>(&command);
  return operation != nullptr && operation->has(api::Operation::kReadsAnyKey);
}

}  // namespace

bool MixedPipeline::takes(const Command* command, Arguments arguments, const Touch& touch, size_t bytes) const {
  return touch.effect != Effect::kNone && !touch.reads_afterwards && bytes <= kQueuedRequestBytesMax &&
         is_one_request(*command, arguments, touch) && parts_.owner.has_version(kVersion3);
}

// The router of a node joins plain writes by itself, and can have many runs of them under way.
bool MixedPipeline::wants(const api::Command& write) const {
  return (parts_.context.proxy != nullptr || !api::fits_run(write)) && api::fits_mixed_run(write);
}

// With one group, a node's router keeps the order. A gateway cannot count on that: its node may know more groups.
bool MixedPipeline::orders_jobs() const {
  const api::CrossGroup chosen = parts_.settings.cross_group, of_node = parts_.context.kv.cross_group();
  const api::CrossGroup level = chosen == api::CrossGroup::kDefault ? of_node : chosen;
  const bool is_atomic = level == api::CrossGroup::kDefault || level == api::CrossGroup::kAtomic;
  const bool is_left_to_router = of_node != api::CrossGroup::kDefault && parts_.owner.kv().only_group();
  return is_atomic && !is_left_to_router && !is_planted("job_passes_its_data");
}

// --- The queue -------------------------------------------------------------------------------------------------------

MixedPipeline::Queued& MixedPipeline::add(uint64_t slot, Queued::Kind kind) {
  is_awaited_ = false;
  ++open_;
  Queued& queued =
      queue_.emplace_back(Queued{.slot = slot, .begin = bytes_.size(), .end = bytes_.size(), .kind = kind});
  if (!queued.reads() && parts_.order.has_reads()) expected_rounds_ = kExpectedRounds;
  if (!queued.fits_run() && !parts_.owner.has_version(kVersion4)) queued.state = Queued::State::kToRelease;
  return queued;
}

void MixedPipeline::add_command(Queued& queued, const api::Command& command) {
  api::append_bare_command(bytes_, command);
  queued.end = bytes_.size();
  ++queued.commands;
}

void MixedPipeline::add_write(uint64_t slot, const api::Command& command) {
  add_command(add(slot, api::fits_run(command) ? Queued::Kind::kPlainWrite : Queued::Kind::kWrite), command);
}

// A script keeps its text where it is.
void MixedPipeline::add_whole(uint64_t slot, const api::WriteRequest& request, bool may_use_other_keys,
                              api::WriteDone done, Open open) {
  Queued& queued = add(slot, Queued::Kind::kWhole);
  queued.whole = std::make_unique<Whole>(
      Whole{.keyspace = request.keyspace,
            .all_or_nothing = request.all_or_nothing,
            .branches = request.branches,
            .may_use_other_keys = may_use_other_keys || std::ranges::any_of(request.commands, reads_any_key),
            .script_head = nullptr,
            .done = std::move(done),
            .open = std::move(open)});
  if (request.commands.empty() || !std::ranges::all_of(request.commands, names_its_keys))
    queued.state = Queued::State::kToRelease;
  for (const api::Command& command : request.commands) {
    const auto* const script = std::get_if<api::Script>(&command);
    if (script == nullptr || script->head == nullptr || &command != &request.commands.back()) {
      add_command(queued, command);
      continue;
    }
    api::Script headless = *script;
    queued.whole->script_head = *std::exchange(headless.head, nullptr);
    add_command(queued, headless);
  }
  if (queued.is_unopened() &&
      (queued.end - queued.begin > kQueuedRequestBytesMax || parts_.replies.at(slot).touch.reads_afterwards))
    queued.state = Queued::State::kToRelease;
}

void MixedPipeline::add_read(uint64_t slot, const api::ReadRequest& request) {
  const auto& get = std::get<api::GetRequest>(request.what);
  const bool is_wide = get.wanted().aspect == api::Aspect::kOperation && !parts_.replies.at(slot).touch.has_one_key;
  Queued& queued = add(slot, is_wide ? Queued::Kind::kWideRead : Queued::Kind::kRead);
  if (is_wide) {
    const Result<api::Operation> operation = types::operation_of(get.query.arguments, {});
    const bool is_bounded = operation.ok() && !reads_any_key(*operation);
    if (!is_bounded && !parts_.owner.kv().only_group()) queued.state = Queued::State::kToRelease;
  }
  for (const std::string_view key : get.keys) add_command(queued, api::Look{.key = key, .query = get.wanted()});
}

void MixedPipeline::decode(const Queued& queued, std::vector<api::Command>& commands) const {
  const Status decoded = api::decode_bare_commands({bytes_.data() + queued.begin, queued.end - queued.begin}, commands);
  FLUX_CHECK(decoded.ok(), "{}", decoded.to_string());
  if (queued.whole != nullptr && queued.whole->script_head != nullptr)
    std::get<api::Script>(commands.back()).head = &queued.whole->script_head;
}

// REQUIRES: no link is under way.
void MixedPipeline::drop_gone() {
  if (empty()) {
    if (queue_.capacity() > kKeptRequestsMax) queue_ = std::vector<Queued>(), round_ = std::vector<uint32_t>();
    if (bytes_.capacity() > kKeptQueueBytesMax) std::string().swap(bytes_);
    queue_.clear(), bytes_.clear(), first_ = 0;
    return;
  }
  if (open_ == queue_.size()) return;
  std::erase_if(queue_, [](const Queued& queued) { return queued.state == Queued::State::kGone; });
  first_ = 0;
  const size_t dropped = queue_.front().begin;
  if (dropped < bytes_.size() / 2) return;
  bytes_.erase(0, dropped);
  for (Queued& queued : queue_) queued.begin -= dropped, queued.end -= dropped;
}

// --- Sending ---------------------------------------------------------------------------------------------------------

// An answer may come from inside a replica, which takes no request then.
void MixedPipeline::post_send() {
  is_send_posted_ = true;
  parts_.context.loop.post([this, held = ReadOwnerPtr(&parts_.owner)] {
    is_send_posted_ = false;
    send();
  });
}

bool MixedPipeline::make_way() {
  is_awaited_ = true;
  send();
  return empty();
}

void MixedPipeline::abandon() {
  for (Queued& queued : queue_) {
    if (queued.whole == nullptr) continue;
    queued.whole->open = nullptr;
    queued.whole->done = [](const api::WriteReply&) {};
  }
}

void MixedPipeline::send() {
  while (!empty() && links_under_way_ == 0 && opening_ == 0) {
    Queued& next = queue_[first_];
    if (!has_room(next.slot) || is_paused(next)) break;
    if (next.state == Queued::State::kToRelease) {
      if (!release(next)) break;
      ++first_;
      continue;
    }
    // A read that is under way by itself may be repeated, and must not see the writes of the round then.
    const ReplySlot& slot = parts_.replies.at(next.slot);
    if (parts_.order.has_reads() || must_follow(slot.command, slot.touch)) break;
    // A write of several keys fails if a move lets a later request pass it, so no round follows one that is under way.
    if (parts_.order.has_wide_writes()) {
      if (next.reads() || expected_rounds_ > 0) break;
      next.state = Queued::State::kToRelease;
      continue;
    }
    const Round round = next_round();
    if (!open_all(round.requests)) break;
    if (!round.requests.empty() && is_worth_links(round)) {
      send_round(round);
    } else {
      for (Queued& queued : round.requests) queued.state = Queued::State::kToRelease;
    }
  }
  if (reads_.has_unsent_runs()) reads_.send_runs();
  parts_.context.kv.send_runs();
  if (links_under_way_ == 0) drop_gone();
}

bool MixedPipeline::open_all(std::span<Queued> requests) {
  for (Queued& queued : requests) {
    if (!queued.is_unopened()) continue;
    const auto announced = [this, held = ReadOwnerPtr(&parts_.owner)] {
      if (--opening_ == 0) send_soon();
    };
    opening_ += std::exchange(queued.whole->open, nullptr)(announced) ? 0U : 1U;
  }
  has_opened_ = opening_ != 0;
  return opening_ == 0;
}

bool MixedPipeline::is_paused(const Queued& queued) const {
  return parts_.context.controls.pause.may_be_on() &&
         parts_.owner.must_wait_for_pause(parts_.replies.at(queued.slot).command);
}

std::optional<GroupId> MixedPipeline::group_of(const Queued& queued, Commands commands) const {
  if (queued.whole != nullptr && queued.whole->may_use_other_keys) return std::nullopt;
  const api::KeyspaceRef keyspace = queued.whole != nullptr ? queued.whole->keyspace : parts_.settings.keyspace;
  std::optional<GroupId> common;
  for (const api::Command& command : commands) {
    const api::CommandScope scope = api::scope_of(command);
    for (const api::KeyAccess& each : scope.keys()) {
      const std::optional<GroupId> group = parts_.owner.kv().group_for_run(keyspace, each.key);
      if (!group || (common && common != group)) return std::nullopt;
      common = group;
    }
  }
  return common;
}

// All groups are looked up now. If a shard moved between two lookups, one key would be in two chains.
MixedPipeline::Round MixedPipeline::next_round() {
  const std::optional<GroupId> only_group = parts_.owner.kv().only_group();
  const bool follows_data = orders_jobs();
  // Tracking needs the version of each write, which a run over groups does not tell.
  const auto fits_transaction = [this](const Queued& each) {
    return each.fits_run() && (tracking_ == nullptr || each.reads());
  };
  Round round{.requests = {}, .commands = {}, .is_transaction = !only_group && is_ordered()};
  round.commands.reserve(std::min(open_, kKeptRequestsMax));
  bool may_be_transaction = true;
  RequestOrder earlier = parts_.order;  // with the writes of the round
  std::optional<GroupId> written;       // the group of these; kNoGroup if they have several, or unknown ones
  if (earlier.writes() > 0) written = kNoGroup;
  size_t end = first_;
  for (; end < queue_.size(); ++end) {
    Queued& next = queue_[end];
    const bool is_full = round.commands.size() + next.commands > round_commands_max_ ||
                         next.begin - queue_[first_].begin >= kRoundBytesTarget;
    if (end > first_ && (is_full || next.state != Queued::State::kForRound || is_paused(next))) break;
    if (end > first_ && has_opened_ && next.is_unopened()) break;
    may_be_transaction = may_be_transaction && fits_transaction(next);
    next.first_command = round.commands.size();
    decode(next, round.commands);
    std::optional<GroupId> group = only_group;
    if (!only_group && !round.is_transaction) group = group_of(next, round.of(next));
    if (round.is_transaction && may_be_transaction) group = kNoGroup;
    if (!group && (end == first_ || !round.is_transaction)) next.state = Queued::State::kToRelease;
    if (group && follows_data && !round.is_transaction && !next.reads()) {
      const ReplySlot& slot = parts_.replies.at(next.slot);
      if (earlier.has_writes_before(slot.command, slot.touch) && written != group) {
        FLUX_PROBE("a job follows its data in another group");
        round.is_transaction = may_be_transaction && parts_.order.writes() == 0;
        if (!round.is_transaction) group.reset();
      }
      earlier.begin(slot.touch, slot.command);
      written = !written || written == group ? group : kNoGroup;
    }
    if (!group) {
      round.commands.resize(next.first_command);
      break;
    }
    next.group = *group;
  }
  round.requests = std::span(queue_).subspan(first_, end - first_);
  return round;
}

bool MixedPipeline::is_worth_links(const Round& round) {
  const std::span<const Queued> requests = round.requests;
  const auto reads = std::ranges::count_if(requests, &Queued::reads);
  const bool mixes = reads > 0 && (reads < std::ssize(requests) || parts_.order.writes() > 0);
  if (mixes) {
    expected_rounds_ = kExpectedRounds;
    return true;
  }
  if (expected_rounds_ > 0) --expected_rounds_;
  if (requests.size() == 1) return false;
  if (reads > 0) return is_ordered();
  if (round.is_transaction && !is_ordered()) return true;
  // By themselves, programs that publish would wait for each other.
  const auto publishes = [this](const Queued& each) { return parts_.replies.at(each.slot).touch.is_program; };
  if (std::ranges::count_if(requests, publishes) > 1 && orders_jobs()) return true;
  // Writes that are released can share their commit with the requests around them.
  const size_t end = first_ + requests.size();
  const bool is_followed = end == queue_.size() ? is_awaited_ : queue_[end].state == Queued::State::kToRelease;
  if (is_followed || !std::ranges::all_of(requests, &Queued::fits_run)) return false;
  return is_ordered() || parts_.context.proxy != nullptr ||
         std::ranges::count(requests, Queued::Kind::kWrite, &Queued::kind) > 0;
}

api::WriteRequest MixedPipeline::request_of(const Queued& write, Commands commands) const {
  api::WriteRequest request =
      parts_.settings.applied_to({.commands = commands, .keyspace = parts_.settings.keyspace}, parts_.client);
  if (write.whole == nullptr) return request;
  request.keyspace = write.whole->keyspace;
  request.all_or_nothing = write.whole->all_or_nothing;
  request.branches = write.whole->branches;
  return request;
}

bool MixedPipeline::release(Queued& queued) {
  RequestOrder& order = parts_.order;
  ReplySlot& slot = parts_.replies.at(queued.slot);
  if (wait_of(slot.command, slot.touch) != Wait::kNone) return false;
  const bool has_bounded_work =
      queued.kind == Queued::Kind::kPlainWrite || queued.reads() || slot.command->needs_connection();
  if (!has_bounded_work && order.writes() >= kReleasedWritesMax) return false;
  if (queued.is_unopened() && !open_all({&queued, 1})) return false;
  slot.is_queued = false;
  order.begin(slot.touch, slot.command);
  remove(queued);
  std::vector<api::Command> commands;
  decode(queued, commands);
  const bool may_join_run = !is_ordered() && queued.fits_run() && queued.end - queued.begin <= kRunRequestBytesMax;
  if (queued.reads()) {
    absl::InlinedVector<std::string_view, 1> keys;
    for (const api::Command& look : commands) keys.push_back(std::get<api::Look>(look).key);
    const api::Query& query = std::get<api::Look>(commands.front()).query;
    api::ReadRequest request{
        .what = api::GetRequest{.keys = keys, .values = query.aspect != api::Aspect::kNothing, .query = query}};
    reads_.begin(queued.slot, request, may_join_run);
    return true;
  }
  api::KvService& kv = parts_.owner.kv();
  api::WriteRequest request = request_of(queued, commands);
  if (queued.whole != nullptr) {
    kv.write(request, std::move(queued.whole->done));
    return true;
  }
  request.may_join_run = may_join_run && &kv == &parts_.context.kv;
  kv.write(request, [this, held = ReadOwnerPtr(&parts_.owner), number = queued.slot](const api::WriteReply& answer) {
    if (answer.status.ok()) parts_.history.note_written(answer);
    answer_slot(number, answer);
  });
  return true;
}

}  // namespace flux::server::resp
