// A round on its way: its chains, their links, and the answers to these.
#include <absl/container/flat_hash_set.h>

#include <algorithm>
#include <numeric>

#include "api/command_scope.h"
#include "api/elements.h"
#include "api/errors.h"
#include "api/read_codec.h"
#include "base/probe.h"
#include "server/resp/pipeline/mixed_pipeline.h"
#include "server/resp/tracking/tracking.h"
#include "types/table.h"

namespace flux::server::resp {
namespace {

std::string_view key_of_look(const api::Command& look) { return std::get<api::Look>(look).key; }

bool reads_string(const api::Command& command) {
  const auto* const look = std::get_if<api::Look>(&command);
  return look != nullptr && look->query.aspect == api::Aspect::kString;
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

// --- Sending ---------------------------------------------------------------------------------------------------------

void MixedPipeline::send_round(const Round& round) {
  if (is_ordered() && parts_.order.writes() == 0 && std::ranges::all_of(round.requests, &Queued::fits_run) &&
      std::ranges::all_of(round.commands, reads_string))
    return send_as_one_read(round);
  queued_at_round_ = queue_.size();
  round_.resize(round.requests.size());
  std::iota(round_.begin(), round_.end(), static_cast<uint32_t>(first_));
  if (round.is_transaction) {
    for (Queued& queued : round.requests) queued.group = kNoGroup;
  }
  const auto group_at = [this](uint32_t place) { return queue_[place].group; };
  if (std::ranges::count(round_, group_at(round_.front()), group_at) == std::ssize(round_))
    return send_chain(round_, round);
  std::ranges::sort(round_, {}, [&](uint32_t place) { return std::pair(group_at(place), place); });
  for (auto begin = round_.begin(); begin != round_.end();) {
    const auto end = std::ranges::upper_bound(begin, round_.end(), group_at(*begin), {}, group_at);
    send_chain({std::exchange(begin, end), end}, round);
  }
}

// Reads that all see one moment are in order, and need no entry in a log.
void MixedPipeline::send_as_one_read(const Round& round) {
  std::vector<std::string_view> keys(round.commands.size());
  std::ranges::transform(round.commands, keys.begin(), key_of_look);
  ++links_under_way_;
  parts_.owner.kv().read({.what = api::GetRequest{.keys = keys},
                          .keyspace = parts_.settings.keyspace,
                          .consistency = api::Consistency::kLinearizable,
                          .cross_group = parts_.settings.cross_group},
                         [this, held = ReadOwnerPtr(&parts_.owner), end = first_ + round.requests.size(),
                          wanted = keys.size()](const api::ReadReply& answer) {
                           const bool is_usable =
                               answer.status.ok() && answer.items.size() == wanted && answer.shared == nullptr;
                           if (is_usable) parts_.history.seen.note(answer.positions());
                           api::ReadReply own = answer;
                           while (is_usable && first_ < end && has_room(queue_[first_].slot)) {
                             Queued& queued = queue_[first_++];
                             own.items = answer.items.subspan(queued.first_command, queued.commands);
                             answer_read(queued, own);
                           }
                           for (size_t place = first_; place < end; ++place)
                             queue_[place].state = Queued::State::kToRelease;
                           --links_under_way_;
                           post_send();
                         });
}

void MixedPipeline::send_chain(Places places, const Round& round) {
  const auto fits_run = [this](uint32_t place) { return queue_[place].fits_run(); };
  mark_firm_reads(places, round);
  if (places.size() == 1 || std::ranges::all_of(places, fits_run)) {
    auto done = [this, held = ReadOwnerPtr(&parts_.owner), places](api::WriteReply answer) {
      bool repeats = false;
      answer.status.ok() ? on_answer(places, answer, repeats) : on_failure(places, answer, true);
      end_link();
    };
    return send_link(places, round, std::nullopt, std::move(done));
  }
  FLUX_PROBE("a pipeline travels as a chain");
  const auto chain = std::make_shared<Chain>();
  api::ChainLink link{.chain = ++chains_};
  for (; !places.empty(); ++link.place) {
    const auto run_end = std::ranges::find_if_not(places, fits_run);
    const Places own = places.first(std::max<size_t>(static_cast<size_t>(run_end - places.begin()), 1));
    places = places.subspan(own.size());
    link.is_last = places.empty();
    chain->links.emplace_back(own, api::WriteReply());
    ++chain->unanswered;
    send_link(own, round, link,
              [this, held = ReadOwnerPtr(&parts_.owner), chain, place = link.place](api::WriteReply answer) {
                chain->links[place].second = std::move(answer);
                if (--chain->unanswered == 0) on_chain_answered(*chain);
                end_link();
              });
  }
}

// A read whose key is overwritten cannot be repeated. Nor can an earlier read, which would then see a newer state.
// A read of several keys is firm before a write of any key.
void MixedPipeline::mark_firm_reads(Places places, const Round& round) {
  const auto first_read = std::ranges::find_if(places, [this](uint32_t place) { return queue_[place].reads(); });
  absl::flat_hash_set<std::string_view> written;
  written.reserve(static_cast<size_t>(places.end() - first_read));
  bool may_write_any = false, is_firm = false;
  for (auto place = places.end(); place != first_read;) {
    Queued& queued = queue_[*--place];
    if (queued.reads()) {
      const auto is_written = [&](const api::Command& look) { return written.contains(key_of_look(look)); };
      queued.is_overwritten = may_write_any || (!written.empty() && std::ranges::any_of(round.of(queued), is_written));
      const bool is_passed = !written.empty() && !parts_.replies.at(queued.slot).touch.has_one_key;
      queued.is_firm = is_firm = is_firm || queued.is_overwritten || is_passed;
      continue;
    }
    may_write_any = may_write_any || (queued.whole != nullptr && queued.whole->may_use_other_keys);
    for (const api::Command& command : round.of(queued)) {
      const api::CommandScope scope = api::scope_of(command);
      for (const api::KeyAccess& each : scope.keys()) written.insert(each.key);
    }
  }
}

void MixedPipeline::send_link(Places places, const Round& round, std::optional<api::ChainLink> link,
                              api::WriteDone done) {
  const Queued& first = queue_[places.front()];
  api::WriteRequest request = request_of(first, round.of(first));
  request.link = link;
  std::vector<api::Command> commands;
  std::string key_list;
  if (first.kind == Queued::Kind::kWideRead) {
    // With the empty script, the leader answers it without logging it.
    api::Strings keys;
    for (const api::Command& look : request.commands) keys.push_back(key_of_look(look));
    key_list = api::write_strings(keys);
    const std::string_view query = std::get<api::Look>(request.commands.front()).query.arguments;
    commands = {types::operation_of(query, key_list).value(), api::Script{.key = keys.front()}};
    request.commands = commands;
  } else if (first.fits_run()) {
    FLUX_PROBE("a pipeline travels as a mixed run");
    const bool is_whole_round = places.size() == round.requests.size();
    api::MixedRun& run = request.mixed_run.emplace();
    size_t count = 0;
    for (const uint32_t place : places) {
      const Queued& queued = queue_[place];
      count += queued.commands;
      if (queued.reads() && queued.is_firm) run.firm_commands = static_cast<uint32_t>(count);
      if (!is_whole_round) std::ranges::copy(round.of(queued), std::back_inserter(commands));
    }
    request.commands = is_whole_round ? Commands(round.commands) : Commands(commands);
    if (round.is_transaction) request.cross_group = api::CrossGroup::kOrdered;
  }
  if (std::ranges::all_of(places, [this](uint32_t place) { return queue_[place].reads(); }))
    request.durability = ReplicationMode::kAsync;
  ++links_under_way_;
  parts_.owner.kv().write(request, std::move(done));
}

// --- Answers ---------------------------------------------------------------------------------------------------------

void MixedPipeline::end_link() {
  if (--links_under_way_ > 0) return;
  drop_gone();
  send_soon();
}

void MixedPipeline::on_chain_answered(Chain& chain) {
  size_t through_last_success = chain.links.size();
  while (through_last_success > 0 && !chain.links[through_last_success - 1].second.status.ok()) --through_last_success;
  bool repeats = false;
  for (size_t i = 0; i < chain.links.size(); ++i) {
    auto& [places, answer] = chain.links[i];
    if (answer.status.ok()) {
      on_answer(places, answer, repeats);
    } else if (i >= through_last_success) {
      on_failure(places, answer, i == 0);
    } else {
      // The state machine has refused the link, or its answer was lost. Its writes must not follow the later ones.
      for (const uint32_t place : places) {
        Queued& queued = queue_[place];
        repeats = repeats || queued.reads();
        queued.reads() ? repeat_read(queued) : answer_write(queued, answer);
      }
    }
  }
}

void MixedPipeline::on_answer(Places places, api::WriteReply& answer, bool& repeats) {
  const auto is_left_out = [](const api::CommandResult& result) { return result.code == ErrorCode::kOverloaded; };
  round_commands_max_ = std::min(round_commands_max_ + round_commands_max_ / 4 + 1, api::kMixedRunCommandsMax);
  if (Queued& first = queue_[places.front()]; first.whole != nullptr) {
    remove(first);
    return std::exchange(first.whole->done, nullptr)(std::move(answer));
  }
  size_t count = 0;
  for (const uint32_t place : places)
    count += queue_[place].kind == Queued::Kind::kWideRead ? 2 : queue_[place].commands;
  if (answer.results.size() != count) {
    answer.status = {ErrorCode::kOutcomeUnknown, "the answer of the group lacks results"};
    repeats = true;
    return on_failure(places, answer, true);
  }
  parts_.history.seen.note(answer.positions());
  api::WriteReply own{.results = {api::CommandResult()}, .position = answer.position, .stages = answer.stages};
  if (tracking_ != nullptr) own.parts = answer.parts;
  std::span<api::CommandResult> left = answer.results;
  bool has_written = false;
  for (const uint32_t place : places) {
    Queued& queued = queue_[place];
    const std::span<api::CommandResult> results = left.first(queued.fits_run() ? queued.commands : 1);
    left = left.subspan(results.size());
    const bool lacks_result = std::ranges::any_of(results, is_left_out);
    if (queued.reads()) {
      repeats = repeats || lacks_result || (!queued.is_firm && !has_room(queued.slot));
      repeats ? repeat_read(queued) : answer_read(queued, results, answer);
      continue;
    }
    if (!std::exchange(has_written, true)) parts_.history.written.note(answer.positions());
    own.status = lacks_result ? Status(ErrorCode::kOverloaded, results.front().value) : Status();
    // The answer has the version of the last command, and those of the others precede it without a gap.
    if (tracking_ != nullptr) own.position.version = answer.position.version - left.size();
    own.results.front() = std::move(results.front());
    answer_write(queued, own);
  }
}

void MixedPipeline::on_failure(Places places, api::WriteReply& answer, bool is_first) {
  constexpr size_t kHalvedRunMin = 4;
  const ErrorCode code = answer.status.code();
  const bool is_out_of_turn = api::is_out_of_turn(answer.status);
  if (is_out_of_turn && !is_first) {
    FLUX_PROBE("a link of a chain comes again in the next round");
    // Otherwise a pipeline whose links fail one by one would be sent as often as it is long.
    round_commands_max_ = std::min(round_commands_max_, 2 * (queue_[places.front()].first_command + 1));
    return;
  }
  const auto is_firm = [this](uint32_t place) { return queue_[place].is_firm; };
  if (code == ErrorCode::kTooLarge && places.size() >= kHalvedRunMin && std::ranges::any_of(places, is_firm)) {
    round_commands_max_ = std::min(round_commands_max_, round_.size() / 2);
    return;
  }
  // If a group is away, each further round would wait for its own timeout.
  const bool is_final = concerns_all_writes(code) && !is_out_of_turn;
  if (is_final) round_commands_max_ = api::kMixedRunCommandsMax;
  for (const uint32_t place : places) {
    Queued& queued = queue_[place];
    queued.state = Queued::State::kToRelease;
    if (queued.reads()) {
      if (is_indeterminate(code)) repeat_read(queued);
    } else if (is_final || (queued.whole != nullptr && !is_out_of_turn)) {
      answer_write(queued, answer);
    }
  }
  if (code == ErrorCode::kUnavailable && is_first) fail_left_over(queue_[places.front()].group, answer);
}

void MixedPipeline::fail_left_over(GroupId group, const api::WriteReply& answer) {
  const bool has_all_keys = group == kNoGroup || parts_.owner.kv().only_group();
  std::vector<api::Command> commands;
  for (size_t place = first_ + round_.size(); place < queued_at_round_; ++place, commands.clear()) {
    Queued& queued = queue_[place];
    if (queued.reads() || queued.state != Queued::State::kForRound) continue;
    decode(queued, commands);
    if (has_all_keys || group_of(queued, commands) == group) answer_write(queued, answer);
  }
}

void MixedPipeline::repeat_read(Queued& queued) {
  queued.state = Queued::State::kToRelease;
  if (queued.is_overwritten) answer_write(queued, lost_read());
}

void MixedPipeline::answer_read(Queued& queued, std::span<const api::CommandResult> results,
                                const api::WriteReply& answer) {
  absl::InlinedVector<api::Item, 1> items(results.size());
  api::ReadReply found{.items = items, .stages = answer.stages};
  if (queued.kind == Queued::Kind::kWideRead) {
    const api::CommandResult& result = results.front();
    if (result.code != ErrorCode::kOk) found.status = {result.code, result.value};
    items.front() = {.found = true, .value = result.value};
    found.clock = wall_of(answer.position.version);
    return answer_read(queued, found);
  }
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

void MixedPipeline::answer_write(Queued& queued, const api::WriteReply& answer) {
  remove(queued);
  queued.whole != nullptr ? std::exchange(queued.whole->done, nullptr)(answer) : answer_slot(queued.slot, answer);
}

void MixedPipeline::answer_slot(uint64_t slot, const api::WriteReply& answer) {
  if (tracking_ != nullptr) tracking_->own_writes().on_answer(slot, answer);
  parts_.replies.write_answer(slot, answer);
  parts_.owner.finish(slot);
}

}  // namespace flux::server::resp
