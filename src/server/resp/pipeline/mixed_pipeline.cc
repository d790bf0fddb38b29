#include "server/resp/pipeline/mixed_pipeline.h"

#include <absl/container/flat_hash_set.h>

#include <algorithm>
#include <numeric>

#include "api/command_scope.h"
#include "api/read_codec.h"
#include "api/request_codec.h"
#include "base/probe.h"
#include "server/resp/tracking/tracking.h"
#include "types/row.h"

namespace flux::server::resp {
namespace {

// A larger request is worth a commit of its own.
constexpr size_t kQueuedRequestBytesMax = 256_KiB;
constexpr size_t kQueuedReadKeysMax = 256;
constexpr size_t kRoundBytesTarget = 1_MiB;
constexpr uint8_t kExpectedRounds = 4;
// A write whose size does not bound its work is released only while fewer writes are under way.
constexpr size_t kReleasedWritesMax = 256;
// A connection keeps the memory of a short pipeline.
constexpr size_t kKeptRequestsMax = 32;
constexpr size_t kKeptQueueBytesMax = 4_KiB;

std::string_view key_in_run(const api::Command& command) {
  const api::CommandScope scope = api::scope_of(command);
  return scope.keys().front().key;
}

bool reads_string(const api::Command& command) {
  const auto* const look = std::get_if<api::Look>(&command);
  return look != nullptr && look->query.aspect == api::Aspect::kString;
}

// Whether the command's handler sends at most one write of one key, or one read with an answer for each key.
bool is_one_request(const Command& command, Arguments arguments, const Touch& touch) {
  static const uint32_t kBlocking = acl::find_category("blocking");
  if (command.needs_connection()) return false;
  if (command.row != nullptr && (acl::commands()[command.rule].categories & kBlocking) != 0) return false;
  if (touch.effect == Effect::kWrite) return touch.key != 0;
  if (command.is_further_form != nullptr && std::ssize(arguments) != command.arity) return false;
  if (touch.key != 0) return true;
  // The other reads of src/types have one answer for several keys. OBJECT may need the leader's evictor.
  if (command.row != nullptr || command.first_key != 1) return false;
  return command.last_key == 1 || (touch.effect == Effect::kReadValue && arguments.size() <= kQueuedReadKeysMax);
}

// Whether each write of a run would have failed in the same way by itself, or may have happened.
bool concerns_all_writes(ErrorCode code) {
  constexpr ErrorCode kOfSome[] = {ErrorCode::kTooLarge,      ErrorCode::kPrecondition,    ErrorCode::kOutOfMemory,
                                   ErrorCode::kNoSpace,       ErrorCode::kCrossShard,      ErrorCode::kPermissionDenied,
                                   ErrorCode::kAlreadyExists, ErrorCode::kInvalidArgument, ErrorCode::kUnsupported};
  return std::ranges::find(kOfSome, code) == std::end(kOfSome);
}

api::WriteReply lost_read() {
  FLUX_PROBE("a read of a mixed run cannot be repeated");
  return {.status = {ErrorCode::kUnavailable,
                     "the read has no answer, and a later write of this connection may have changed its key"}};
}

}  // namespace

// Tracking needs the version of each write, which a run over groups does not tell.
bool MixedPipeline::takes(const Command* command, Arguments arguments, const Touch& touch, size_t bytes) const {
  return touch.effect != Effect::kNone && bytes <= kQueuedRequestBytesMax && (tracking_ == nullptr || !is_ordered()) &&
         is_one_request(*command, arguments, touch) && parts_.owner.has_version(kVersion3);
}

// The router of a node joins plain writes by itself, and can have many runs of them under way.
bool MixedPipeline::wants(const api::Command& write) const {
  return (parts_.context.proxy != nullptr || !api::fits_run(write)) && api::fits_mixed_run(write);
}

// --- The queue -------------------------------------------------------------------------------------------------------

MixedPipeline::Queued& MixedPipeline::add(uint64_t slot, Queued::Kind kind) {
  is_awaited_ = false;
  ++open_;
  return queue_.emplace_back(Queued{.slot = slot, .begin = bytes_.size(), .end = bytes_.size(), .kind = kind});
}

void MixedPipeline::add_command(Queued& queued, const api::Command& command) {
  api::append_bare_command(bytes_, command);
  queued.end = bytes_.size();
  ++queued.commands;
}

void MixedPipeline::add_write(uint64_t slot, std::span<const api::Command> commands, bool all_or_nothing) {
  const bool fits =
      commands.size() == 1 && !all_or_nothing && api::fits_mixed_run(commands.front()) && !api::is_lone_read(commands);
  Queued& queued =
      add(slot, fits && api::fits_run(commands.front()) ? Queued::Kind::kPlainWrite : Queued::Kind::kWrite);
  queued.all_or_nothing = all_or_nothing;
  if (!fits) queued.state = Queued::State::kToRelease;
  if (parts_.order.has_reads()) expected_rounds_ = kExpectedRounds;
  for (const api::Command& command : commands) add_command(queued, command);
}

void MixedPipeline::add_read(uint64_t slot, const api::ReadRequest& request) {
  const auto& get = std::get<api::GetRequest>(request.what);
  Queued& queued = add(slot, Queued::Kind::kRead);
  for (const std::string_view key : get.keys) add_command(queued, api::Look{.key = key, .query = get.wanted()});
}

void MixedPipeline::decode(const Queued& queued, std::vector<api::Command>& commands) const {
  const Status decoded = api::decode_bare_commands({bytes_.data() + queued.begin, queued.end - queued.begin}, commands);
  FLUX_CHECK(decoded.ok(), "{}", decoded.to_string());
}

// REQUIRES: no run is under way.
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

void MixedPipeline::send() {
  while (!empty() && runs_under_way_ == 0) {
    Queued& next = queue_[first_];
    if (!has_room(next.slot) || is_paused(next)) break;
    if (next.state == Queued::State::kToRelease) {
      if (!release(next)) break;
      ++first_;
      continue;
    }
    // A read that is under way by itself may be repeated, and must not see the writes of the round then.
    if (parts_.order.has_reads()) break;
    std::vector<api::Command> commands;
    const std::span<Queued> round = next_round(commands);
    if (round.empty() || !is_worth_runs(round)) {
      for (Queued& queued : round) queued.state = Queued::State::kToRelease;
      continue;
    }
    // A write of several keys fails if a move lets a later request pass it.
    if (parts_.order.has_wide_writes()) break;
    send_round(round.size(), commands);
  }
  if (reads_.has_unsent_runs()) reads_.send_runs();
  parts_.context.kv.send_runs();
  if (runs_under_way_ == 0) drop_gone();
}

bool MixedPipeline::is_paused(const Queued& queued) const {
  return parts_.context.controls.pause.may_be_on() &&
         parts_.owner.must_wait_for_pause(parts_.replies.at(queued.slot).command);
}

std::optional<GroupId> MixedPipeline::group_of(Commands commands) const {
  if (is_ordered()) return kNoGroup;  // the whole round is one transaction
  std::optional<GroupId> common;
  for (const api::Command& command : commands) {
    const std::optional<GroupId> group = parts_.owner.kv().group_for_run(parts_.settings.keyspace, key_in_run(command));
    if (!group || (common && common != group)) return std::nullopt;
    common = group;
  }
  return common;
}

// All groups are looked up now. If a shard moved between two lookups, one key would be in two runs.
std::span<MixedPipeline::Queued> MixedPipeline::next_round(std::vector<api::Command>& commands) {
  commands.reserve(std::min(open_, kKeptRequestsMax));
  size_t end = first_;
  for (; end < queue_.size(); ++end) {
    Queued& next = queue_[end];
    const bool is_full =
        commands.size() + next.commands > round_commands_max_ || next.begin - queue_[first_].begin >= kRoundBytesTarget;
    if (end > first_ && (is_full || next.state != Queued::State::kForRun || is_paused(next))) break;
    next.first_command = commands.size();
    decode(next, commands);
    const std::optional<GroupId> group = group_of(Commands(commands).last(next.commands));
    if (!group) {
      next.state = Queued::State::kToRelease;
      commands.resize(next.first_command);
      break;
    }
    next.group = *group;
  }
  return std::span(queue_).subspan(first_, end - first_);
}

bool MixedPipeline::is_worth_runs(std::span<const Queued> round) {
  const auto count = [&](Queued::Kind kind) { return std::ranges::count(round, kind, &Queued::kind); };
  const auto reads = count(Queued::Kind::kRead);
  const bool mixes = reads > 0 && (reads < std::ssize(round) || parts_.order.writes() > 0);
  if (mixes) return expected_rounds_ = kExpectedRounds, true;
  if (expected_rounds_ > 0) --expected_rounds_;
  if (round.size() == 1) return false;
  if (reads > 0) return is_ordered();
  // Writes that are released can share their commit with the requests around them.
  const size_t end = first_ + round.size();
  const bool is_followed = end == queue_.size() ? is_awaited_ : queue_[end].state == Queued::State::kToRelease;
  if (is_followed || parts_.order.has_wide_writes()) return false;
  return is_ordered() || parts_.context.proxy != nullptr || count(Queued::Kind::kWrite) > 0;
}

void MixedPipeline::send_round(size_t count, Commands commands) {
  if (is_ordered() && parts_.order.writes() == 0 && std::ranges::all_of(commands, reads_string))
    return send_as_one_read(count, commands);
  queued_at_round_ = queue_.size();
  const auto group_at = [this](uint32_t place) { return queue_[place].group; };
  round_.resize(count);
  std::iota(round_.begin(), round_.end(), static_cast<uint32_t>(first_));
  if (std::ranges::count(round_, group_at(round_.front()), group_at) == std::ssize(round_))
    return send_run(round_, commands);
  std::ranges::sort(round_, {}, [&](uint32_t place) { return std::pair(group_at(place), place); });
  std::vector<api::Command> of_run;
  of_run.reserve(commands.size());
  for (auto begin = round_.begin(); begin != round_.end(); of_run.clear()) {
    const auto end = std::ranges::upper_bound(begin, round_.end(), group_at(*begin), {}, group_at);
    const Run run(std::exchange(begin, end), end);
    for (const uint32_t place : run)
      std::ranges::copy(commands.subspan(queue_[place].first_command, queue_[place].commands),
                        std::back_inserter(of_run));
    send_run(run, of_run);
  }
}

// Reads that all see one moment are in order, and need no entry in a log.
void MixedPipeline::send_as_one_read(size_t count, Commands looks) {
  std::vector<std::string_view> keys(looks.size());
  std::ranges::transform(looks, keys.begin(), key_in_run);
  ++runs_under_way_;
  parts_.owner.kv().read(
      {.what = api::GetRequest{.keys = keys},
       .keyspace = parts_.settings.keyspace,
       .consistency = api::Consistency::kLinearizable,
       .cross_group = parts_.settings.cross_group},
      [this, held = ReadOwnerPtr(&parts_.owner), count, wanted = keys.size()](const api::ReadReply& answer) {
        const size_t end = first_ + count;
        const bool is_usable = answer.status.ok() && answer.items.size() == wanted && answer.shared == nullptr;
        if (is_usable) parts_.history.seen.note(answer.positions());
        api::ReadReply own = answer;
        while (is_usable && first_ < end && has_room(queue_[first_].slot)) {
          Queued& queued = queue_[first_++];
          own.items = answer.items.subspan(queued.first_command, queued.commands);
          answer_read(queued, own);
        }
        for (size_t place = first_; place < end; ++place) queue_[place].state = Queued::State::kToRelease;
        --runs_under_way_;
        post_send();
      });
}

void MixedPipeline::send_run(Run run, Commands commands) {
  FLUX_PROBE("a pipeline travels as a mixed run");
  const bool writes = std::ranges::any_of(run, [this](uint32_t at) { return queue_[at].kind != Queued::Kind::kRead; });
  ++runs_under_way_;
  parts_.owner.kv().write(
      {.commands = commands,
       .keyspace = parts_.settings.keyspace,
       .lane = parts_.client.lane(),
       .durability = writes ? parts_.settings.durability : ReplicationMode::kAsync,
       .cross_group = parts_.settings.cross_group,
       .mixed_run = mark_firm_reads(run, commands)},
      [this, held = ReadOwnerPtr(&parts_.owner), run, writes, count = commands.size()](api::WriteReply answer) {
        if (answer.status.ok() && answer.results.size() != count)
          answer.status = {ErrorCode::kOutcomeUnknown, "the answer of the group lacks results"};
        if (answer.status.ok() && writes) parts_.history.written.note(answer.positions());
        answer.status.ok() ? on_answer(run, answer) : on_failure(run, answer);
        if (--runs_under_way_ > 0) return;
        drop_gone();
        send_soon();
      });
}

// A read whose key is overwritten cannot be repeated. Nor can an earlier read, which would then see a newer state.
// A read that the RequestOrder lets no write pass is firm before a write of any key.
api::MixedRun MixedPipeline::mark_firm_reads(Run run, Commands commands) {
  const auto is_look = [](const api::Command& command) { return std::holds_alternative<api::Look>(command); };
  const auto first_read = static_cast<size_t>(std::ranges::find_if(commands, is_look) - commands.begin());
  absl::flat_hash_set<std::string_view> written;
  written.reserve(commands.size() - first_read);
  api::MixedRun marked;
  for (size_t end = commands.size(), i = run.size(); end > first_read;) {
    Queued& queued = queue_[run[--i]];
    const std::span<const api::Command> own = commands.first(end).last(queued.commands);
    if (queued.kind == Queued::Kind::kRead) {
      const auto is_written = [&](const api::Command& look) { return written.contains(std::get<api::Look>(look).key); };
      queued.is_overwritten = !written.empty() && std::ranges::any_of(own, is_written);
      const bool is_passed = !written.empty() && parts_.replies.at(queued.slot).touch.key == 0;
      if ((queued.is_overwritten || is_passed) && marked.firm_commands == 0)
        marked.firm_commands = static_cast<uint32_t>(end);
      queued.is_firm = marked.firm_commands > 0;
    } else {
      written.insert(key_in_run(own.front()));
    }
    end -= own.size();
  }
  return marked;
}

bool MixedPipeline::release(Queued& queued) {
  RequestOrder& order = parts_.order;
  ReplySlot& slot = parts_.replies.at(queued.slot);
  const RequestOrder::Way way =
      is_ordered() ? order.way_over_groups(slot.touch, open_ > 1) : order.way_of(slot.touch, false);
  if (way == RequestOrder::Way::kWait) return false;
  if (queued.kind == Queued::Kind::kWrite && order.writes() >= kReleasedWritesMax) return false;
  slot.is_queued = false;
  slot.in_log = way == RequestOrder::Way::kInLog;
  order.begin(slot.touch, slot.in_log);
  remove(queued);
  std::vector<api::Command> commands;
  decode(queued, commands);
  const bool may_join_run = !is_ordered() && !slot.in_log && queued.end - queued.begin <= kRunRequestBytesMax;
  if (queued.kind == Queued::Kind::kRead) {
    absl::InlinedVector<std::string_view, 1> keys;
    for (const api::Command& look : commands) keys.push_back(std::get<api::Look>(look).key);
    const api::Query& query = std::get<api::Look>(commands.front()).query;
    api::ReadRequest request{
        .what = api::GetRequest{.keys = keys, .values = query.aspect != api::Aspect::kNothing, .query = query}};
    reads_.begin(queued.slot, request, may_join_run);
    return true;
  }
  api::KvService& kv = parts_.owner.kv();
  kv.write({.commands = commands,
            .keyspace = parts_.settings.keyspace,
            .all_or_nothing = queued.all_or_nothing,
            .lane = parts_.client.lane(),
            .durability = parts_.settings.durability,
            .may_join_run = may_join_run && &kv == &parts_.context.kv,
            .cross_group = parts_.settings.cross_group},
           [this, held = ReadOwnerPtr(&parts_.owner), number = queued.slot](const api::WriteReply& answer) {
             if (answer.status.ok()) parts_.history.note_written(answer);
             if (answer.status.ok()) parts_.order.written(parts_.replies.at(number).touch, answer.position.version);
             answer_write(number, answer);
           });
  return true;
}

// --- Answers ---------------------------------------------------------------------------------------------------------

void MixedPipeline::on_answer(Run run, api::WriteReply& answer) {
  const auto is_left_out = [](const api::CommandResult& result) { return result.code == ErrorCode::kOverloaded; };
  round_commands_max_ = std::min(round_commands_max_ + round_commands_max_ / 4 + 1, api::kMixedRunCommandsMax);
  parts_.history.seen.note(answer.positions());
  api::WriteReply own{.results = {api::CommandResult()}, .position = answer.position, .stages = answer.stages};
  if (tracking_ != nullptr) own.parts = answer.parts;
  std::span<api::CommandResult> left = answer.results;
  bool repeats = false;  // after one read, all later ones: they must not show an older state
  for (const uint32_t place : run) {
    Queued& queued = queue_[place];
    const std::span<api::CommandResult> results = left.first(queued.commands);
    left = left.subspan(queued.commands);
    const bool lacks_result = std::ranges::any_of(results, is_left_out);
    if (queued.kind != Queued::Kind::kRead) {
      own.status = lacks_result ? Status(ErrorCode::kOverloaded, results.front().value) : Status();
      // The answer has the version of the last command, and those of the others precede it without a gap.
      if (tracking_ != nullptr) own.position.version = answer.position.version - left.size();
      own.results.front() = std::move(results.front());
      remove(queued);
      answer_write(queued.slot, own);
      continue;
    }
    repeats = repeats || lacks_result || (!queued.is_firm && !has_room(queued.slot));
    repeats ? repeat_read(queued) : answer_read(queued, results, answer.stages);
  }
}

void MixedPipeline::on_failure(Run run, const api::WriteReply& answer) {
  constexpr size_t kHalvedRunMin = 4;
  const ErrorCode code = answer.status.code();
  const bool has_firm_reads = std::ranges::any_of(run, [this](uint32_t place) { return queue_[place].is_firm; });
  if (code == ErrorCode::kTooLarge && has_firm_reads && run.size() >= kHalvedRunMin) {
    round_commands_max_ = std::min(round_commands_max_, round_.size() / 2);
    return;
  }
  // If a group is away, each further round would wait for its own timeout.
  if (concerns_all_writes(code)) round_commands_max_ = api::kMixedRunCommandsMax;
  for (const uint32_t place : run) {
    Queued& queued = queue_[place];
    queued.state = Queued::State::kToRelease;
    if (queued.kind == Queued::Kind::kRead) {
      if (is_indeterminate(code)) repeat_read(queued);
    } else if (concerns_all_writes(code)) {
      remove(queued);
      answer_write(queued.slot, answer);
    }
  }
  if (code == ErrorCode::kUnavailable) fail_left_over(queue_[run.front()].group, answer);
}

void MixedPipeline::fail_left_over(GroupId group, const api::WriteReply& answer) {
  std::vector<api::Command> commands;
  for (size_t place = first_ + round_.size(); place < queued_at_round_; ++place, commands.clear()) {
    Queued& queued = queue_[place];
    if (queued.kind == Queued::Kind::kRead || queued.state != Queued::State::kForRun) continue;
    decode(queued, commands);
    if (group_of(commands) != group) continue;
    remove(queued);
    answer_write(queued.slot, answer);
  }
}

void MixedPipeline::repeat_read(Queued& queued) {
  queued.state = Queued::State::kToRelease;
  if (!queued.is_overwritten) return;
  remove(queued);
  answer_write(queued.slot, lost_read());
}

void MixedPipeline::answer_read(Queued& queued, std::span<const api::CommandResult> results,
                                const api::Stages& stages) {
  absl::InlinedVector<api::Item, 1> items(results.size());
  api::ReadReply found{.items = items, .stages = stages};
  for (size_t i = 0; i < results.size() && found.status.ok(); ++i)
    found.status = api::read_look_result(results[i], items[i], found.clock);
  answer_read(queued, found);
}

void MixedPipeline::answer_read(Queued& queued, const api::ReadReply& found) {
  const uint64_t number = queued.slot;
  const ReplySlot& slot = parts_.replies.at(number);
  parts_.replies.note_end(slot, found.status.code(), found.stages);
  if (found.status.ok()) parts_.context.stats.usage.looked_up(*slot.command, found.items);
  parts_.history.last_read = {.served = api::Consistency::kLinearizable};
  parts_.replies.write(number, [&](Reply& reply) {
    found.status.ok() ? slot.read_format(reply, found, slot.extra) : reply.error(found.status);
  });
  remove(queued);
  parts_.owner.finish(number);
}

void MixedPipeline::answer_write(uint64_t slot, const api::WriteReply& answer) {
  if (tracking_ != nullptr) tracking_->own_writes().on_answer(slot, answer);
  parts_.replies.write_answer(slot, answer);
  parts_.owner.finish(slot);
}

}  // namespace flux::server::resp
