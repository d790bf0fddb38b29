#include "node/upkeep/cutter.h"

#include <fmt/core.h>

#include "base/probe.h"

namespace flux::node {
namespace {

constexpr Micros kHoldMin = Millis(10);
// No write waits longer for a cut.
constexpr Micros kHoldMax = Millis(500);
constexpr uint32_t kCutTriesMax = 3;

// A group that is being created has no shards yet.
std::set<api::GroupLife> groups_with_data(const ctrl::Config& config) {
  std::set<api::GroupLife> lives{{.group = kControlGroup}};
  for (const auto& [id, group] : config.groups) {
    if (group.alive() && group.state != ctrl::GroupState::kCreating) lives.insert({id, group.born});
  }
  return lives;
}

}  // namespace

api::TimelineId timeline_of(const NodeShared& shared, const Worker& worker) {
  return worker.is_recovering() ? shared.known_peers.fence() : worker.cluster_state()->upkeep->timeline();
}

struct Cutter::Attempt {
  enum class Stage : uint8_t { kHolding, kReleasing, kOver };

  api::TakeCut call;
  api::CallDone done;
  uint32_t number = 0;
  Stage stage = Stage::kHolding;
  api::Cut cut;
  std::set<api::GroupLife> groups;
  std::vector<NodeId> nodes;
  std::optional<CutJudge> judge;
};

void Cutter::take(const api::TakeCut& call, api::CallDone done) {
  begin(std::make_shared<Attempt>(Attempt{.call = call, .done = std::move(done)}));
}

void Cutter::begin(const AttemptPtr& attempt) {
  parts_.controller.catch_up([this, attempt](const Status& caught_up) {
    const auto refuse = [&](std::string why) { attempt->done(Status(ErrorCode::kUnavailable, std::move(why))); };
    if (!caught_up.ok()) return refuse("the controller does not answer: " + caught_up.message());
    Worker& home = parts_.home();
    const ctrl::State& state = parts_.controller.state();
    if (state.config().keyspaces.empty()) return refuse("the cluster is being set up");
    if (state.upkeep.restore) return refuse("a whole restore is under way");
    if (home.is_recovering() && !attempt->call.may_be_torn) return refuse("a recovery is under way");
    attempt->cut = {
        .timeline = timeline_of(parts_.shared, home), .version = state.version, .is_torn = home.is_recovering()};
    if (attempt->cut.timeline == api::TimelineId() && state.version >= kVersion2) {
      const ctrl::BeginTimeline first{.id = api::TimelineId(home.fork_rng().next() | 1), .time = home.wall_now()};
      return parts_.controller.submit_and_see(
          {.body = first}, [this, attempt](const ctrl::Outcome& out) { try_again(attempt, out.status); });
    }
    attempt->groups = groups_with_data(state.config());
    for (const auto& [id, node] : state.config().nodes) {
      if (node.state != ctrl::NodeState::kRemoved) attempt->nodes.push_back(id);
    }
    hold(attempt);
  });
}

void Cutter::hold(const AttemptPtr& attempt) {
  attempt->judge.emplace(attempt->groups);
  const Micros hold = std::min((kHoldMin + 2 * round_trip_) * (1 << attempt->number), kHoldMax);
  const MonoTime began = parts_.home().loop().precise_now();
  const auto waiting = std::make_shared<size_t>(attempt->nodes.size());
  for (const NodeId node : attempt->nodes) {
    auto answered = [this, attempt, node, waiting, began](const Result<std::string>& answer) {
      if (attempt->stage != Attempt::Stage::kHolding) return;
      const Result<NodePositions> survey =
          answer.ok() ? read_fields<NodePositions>(*answer, "a survey") : answer.status();
      if (survey.ok()) attempt->judge->add_first(node, *survey);
      const bool is_complete = attempt->judge->leaderless().empty();
      if (is_complete) round_trip_ = parts_.home().loop().precise_now() - began;
      if (is_complete || --*waiting == 0) release(attempt);
    };
    send_(node, {.hold_us = static_cast<uint64_t>(hold.count())}, kHoldMax, std::move(answered));
  }
}

void Cutter::release(const AttemptPtr& attempt) {
  attempt->stage = Attempt::Stage::kReleasing;
  // A write with this time may be in the cut, so a restore to that time must not choose it.
  attempt->cut.time = parts_.home().wall_now() + 1;
  for (const api::GroupLife& life : attempt->judge->leaderless()) {
    if (attempt->cut.is_torn && life.group != kControlGroup) attempt->judge->leave_out(life);
  }
  const std::vector<api::GroupLife> leaderless = attempt->judge->leaderless();
  if (!leaderless.empty()) attempt->stage = Attempt::Stage::kOver;
  const auto waiting = std::make_shared<size_t>(attempt->nodes.size());
  for (const NodeId node : attempt->nodes) {
    send_(node, {}, 2 * kHoldMax, [this, attempt, node, waiting](const Result<std::string>& answer) {
      if (attempt->stage != Attempt::Stage::kReleasing) return;
      const Result<NodePositions> survey =
          answer.ok() ? read_fields<NodePositions>(*answer, "a survey") : answer.status();
      if (survey.ok()) attempt->judge->add_second(node, *survey);
      Result<std::map<api::GroupLife, EntryId>> last = attempt->judge->verdict();
      if (!last.ok() && --*waiting > 0) return;
      attempt->stage = Attempt::Stage::kOver;
      if (!last.ok()) return try_again(attempt, last.status());
      attempt->cut.last = std::move(last).value();
      confirm(attempt, std::move(attempt->cut));
    });
  }
  if (leaderless.empty()) return;
  attempt->done(Status(ErrorCode::kUnavailable, fmt::format("group {} has no leader", leaderless.front().group)));
}

// A group that has begun to serve meanwhile may have got a shard.
void Cutter::confirm(const AttemptPtr& attempt, api::Cut cut) {
  parts_.controller.catch_up([this, attempt, cut = std::move(cut)](const Status& caught_up) {
    if (!caught_up.ok()) return try_again(attempt, caught_up);
    const ctrl::State& state = parts_.controller.state();
    const bool is_same = groups_with_data(state.config()) == attempt->groups && !state.upkeep.restore &&
                         timeline_of(parts_.shared, parts_.home()) == cut.timeline && state.version == cut.version;
    if (is_same) return attempt->done(write_fields(cut));
    try_again(attempt, Status(ErrorCode::kUnavailable, "the cluster has changed meanwhile"));
  });
}

void Cutter::try_again(const AttemptPtr& attempt, const Status& why) {
  FLUX_PROBE("a cut is taken again");
  if (attempt->number + 1 == kCutTriesMax) {
    return attempt->done(Status(ErrorCode::kUnavailable, "no cut can be taken: " + why.message()));
  }
  // Late answers still find the old attempt.
  begin(std::make_shared<Attempt>(
      Attempt{.call = attempt->call, .done = std::move(attempt->done), .number = attempt->number + 1}));
}

void Cutter::survey(const CutRound& call, api::CallDone done) {
  struct Gathering {
    size_t waiting;
    api::CallDone done;
    NodePositions all;
  };
  const auto gathering = std::make_shared<Gathering>(Gathering{parts_.workers.size(), std::move(done), {}});
  const Micros hold(std::min(call.hold_us, static_cast<uint64_t>(kHoldMax.count())));
  for (size_t number = 0; number < parts_.workers.size(); ++number) {
    parts_.workers.at(number).loop().post([this, number, hold, gathering] {
      parts_.home().loop().post([gathering, part = survey_worker(number, hold)] {
        gathering->all.insert(gathering->all.end(), part.begin(), part.end());
        if (--gathering->waiting == 0) std::exchange(gathering->done, nullptr)(write_fields(gathering->all));
      });
    });
  }
}

NodePositions Cutter::survey_worker(size_t number, Micros hold) {
  Worker& worker = parts_.workers.at(number);
  const bool holds = hold > Micros(0);
  NodePositions survey;
  for (const auto& [id, replica] : worker.replicas()) {
    if (!replica->running()) continue;
    const raft::Core& core = replica->core();
    ReplicaPosition& each = survey.emplace_back(
        ReplicaPosition{.life = {id, replica->born}, .term = core.term(), .leads = replica->leads()});
    if (!each.leads) continue;
    each.last = core.last_id();
    each.commit = core.commit_index();
    each.voters = {core.membership().voters.begin(), core.membership().voters.end()};
    each.outgoing = {core.membership().outgoing.begin(), core.membership().outgoing.end()};
    replica->step(raft::HoldCommit{.on = holds});
  }
  const uint64_t this_one = ++holds_[number];
  if (!holds) return survey;
  worker.loop().call_at(worker.loop().precise_now() + hold, [this, number, this_one] {
    if (holds_[number] != this_one) return;
    FLUX_PROBE("the hold of a cut lapses");
    survey_worker(number, Micros(0));
  });
  return survey;
}

}  // namespace flux::node
