#include "node/upkeep/scrub_scheduler.h"

#include <algorithm>

#include "base/log.h"

namespace flux::node::scrub {
namespace {

constexpr Micros kIdleLook = Millis(1'000);
constexpr Micros kPollPauseMin = Millis(20);
constexpr Micros kPollPauseMax = Millis(1'000);
constexpr Micros kPauseAfterFailure = Millis(2'000);
// A member that lags or cannot be reached is left out after this time.
constexpr Micros kMemberPatience = Millis(10'000);
// A group is due this soon if it was never compared, if too few have answered, or if it has had a repair. A check at
// once after each repair would copy the state without end if a replica always diverges.
constexpr uint64_t kSoonMs = 3'600'000;

}  // namespace

Scheduler::Scheduler(const UpkeepParts& parts, SendCall send)
    : parts_(parts), send_(std::move(send)), loop_(parts.home().loop()), timer_(loop_) {}

void Scheduler::wake() {
  if (round_ == nullptr) timer_.start(Micros(0), [this] { on_timer(); });
}

const api::ScrubRecord& Scheduler::record_of(GroupId group) const {
  static const api::ScrubRecord kNever;
  const auto found = cluster().upkeep->scrubs.find(group);
  return found == cluster().upkeep->scrubs.end() ? kNever : found->second;
}

void Scheduler::on_timer() {
  timer_.start(kIdleLook, [this] { on_timer(); });
  Worker& home = parts_.home();
  if (!home.find(kControlGroup)->leads_with_newest_state() || cluster().version < kVersion2 || home.is_closed()) {
    leads_since_.reset();
    round_.reset();
    return;
  }
  if (!leads_since_) leads_since_ = loop_.now();
  if (round_ == nullptr) {
    if (const std::optional<GroupId> group = next_group()) begin(*group);
  } else if (round_->calls_open == 0) {
    round_->awaited.empty() ? report() : poll();
  }
}

bool Scheduler::is_due(const api::ScrubRecord& record) const {
  const uint64_t every = cluster().upkeep->scrub_every_ms;
  if (record.is_requested || every == 0) return record.is_requested;
  const uint64_t soon = std::min(every, kSoonMs);
  if (record.time == WallMillis()) return loop_.now() - *leads_since_ >= Millis(static_cast<int64_t>(soon));
  const auto agrees = [&](const auto& each) { return record.trusted == each.second; };
  const bool was_clean = record.trusted && std::ranges::all_of(record.hashes, agrees);
  // The time is in the future if a clock was ahead.
  const auto [earlier, later] = std::minmax({record.time, loop_.wall_now()});
  return later - earlier >= (was_clean ? every : soon);
}

// Requests come first, then the group that has waited longest.
std::optional<GroupId> Scheduler::next_group() const {
  std::optional<GroupId> next;
  const auto rank = [this](GroupId id) { return std::pair(!record_of(id).is_requested, record_of(id).time); };
  const auto consider = [&](GroupId id) {
    const auto failed = failed_until_.find(id);
    if (failed != failed_until_.end() && loop_.now() < failed->second) return;
    if (is_due(record_of(id)) && (!next || rank(id) < rank(*next))) next = id;
  };
  consider(kControlGroup);
  for (const auto& [id, group] : cluster().config->groups) {
    if (group.alive()) consider(id);
  }
  return next;
}

void Scheduler::begin(GroupId group) {
  round_ = std::make_shared<Round>(Round{.report = {.group = group},
                                         .was_requested = record_of(group).is_requested,
                                         .began = loop_.now(),
                                         .calls_open = 1});
  NodeId asked = parts_.shared.identity.node;
  if (const ctrl::Group* const known = cluster().config->group(group)) {
    round_->report.born = known->born;
    // Any replica forwards the entry to the leader.
    std::vector<NodeId> voters(known->voters.begin(), known->voters.end());
    std::erase_if(voters, [this](NodeId node) { return cluster().silent.contains(node); });
    if (voters.empty()) return end({ErrorCode::kUnavailable, "all voters are silent"});
    if (!known->has(asked) || failed_until_.contains(group)) asked = voters[failures_ % voters.size()];
  }
  send_(asked, {group, round_->report.born, BeginCheck()}, [this, round = round_](const Result<std::string>& answer) {
    if (round != round_) return;
    const Result<CheckBegun> begun = answer.ok() ? read_fields<CheckBegun>(*answer, "a check") : answer.status();
    if (!begun.ok()) return end(begun.status());
    round->calls_open = 0;
    round->report.index = begun->index;
    // Every copy has a vote on the hash. Otherwise a lone voter would outvote all its standbys.
    round->report.voters = begun->members;
    for (const NodeId member : begun->members) round->awaited[member] = loop_.now();
    poll();
  });
}

void Scheduler::poll() {
  const Call call{round_->report.group, round_->report.born, AskHash{round_->report.index}};
  for (const auto& [node, since] : round_->awaited) {
    ++round_->calls_open;
    send_(node, call, [this, round = round_, asked = node](const Result<std::string>& answer) {
      if (round == round_) on_finding(asked, answer);
    });
  }
}

void Scheduler::on_finding(NodeId node, const Result<std::string>& answer) {
  const Result<Finding> finding = answer.ok() ? read_fields<Finding>(*answer, "a finding") : answer.status();
  const MonoTime now = loop_.now();
  if (finding.ok() && !finding->is_complete) {
    round_->awaited[node] = now;
  } else if (finding.ok()) {
    round_->awaited.erase(node);
    round_->report.hashes[node] = finding->hash;
    if (!finding->damage.empty()) round_->report.damage[node] = finding->damage.substr(0, ctrl::kReasonBytesMax);
  } else if (finding.status().code() == ErrorCode::kNotFound || cluster().silent.contains(node) ||
             now - round_->awaited[node] > kMemberPatience) {
    log::info("scrub of group {}: node {} has no hash: {}", round_->report.group, node, finding.status().to_string());
    round_->awaited.erase(node);
  }
  if (--round_->calls_open > 0) return;
  const Micros pause = std::clamp((now - round_->began) / 8, kPollPauseMin, kPollPauseMax);
  timer_.start(round_->awaited.empty() ? Micros(0) : pause, [this] { on_timer(); });
}

void Scheduler::report() {
  // A report ends a request, so it must be about a check that began after the request.
  if (record_of(round_->report.group).is_requested && !round_->was_requested) return end({});
  round_->report.time = parts_.home().wall_now();
  round_->calls_open = 1;
  parts_.controller.submit_and_see({.body = round_->report}, [this, round = round_](const ctrl::Outcome& outcome) {
    if (round != round_) return;
    const auto& hashes = round->report.hashes;
    if (std::ranges::any_of(hashes, [&](const auto& each) { return each.second != hashes.begin()->second; })) {
      log::error("group {}: replicas differ at index {} -> see 'fluxctl scrub status'", round->report.group,
                 round->report.index);
    }
    end(outcome.status);
  });
}

void Scheduler::end(const Status& status) {
  const GroupId group = std::exchange(round_, nullptr)->report.group;
  failed_until_.erase(group);
  if (!status.ok()) {
    log::debug("scrub of group {}: {} -> trying again", group, status.to_string());
    failed_until_[group] = loop_.now() + kPauseAfterFailure;
    ++failures_;
  }
  wake();
}

}  // namespace flux::node::scrub
