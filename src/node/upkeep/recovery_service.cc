// Carries out the calls of `fluxctl recover` on a survivor (node/control/recovery_calls.h).
#include <fmt/format.h>

#include <algorithm>

#include "base/log.h"
#include "kv/entry_codec.h"
#include "node/control/recovery_calls.h"
#include "node/upkeep/parts.h"
#include "node/upkeep/removal_notices.h"

namespace flux::node {
namespace {

// How long a survey waits for the answers of peers.
constexpr Micros kPeerWait = Millis(1'000);
// How many entries from the end of a log are searched for a write.
constexpr uint64_t kEntriesSearched = 64;
// Far above what elections can reach, and far below the terms that peers refuse.
constexpr Term kForcedTermMax{uint64_t{1} << 60};

std::vector<EntryId> term_ends(const raft::Core& core) {
  std::vector<EntryId> ends;
  for (Index last = core.last_index(); last > core.commit_index();) {
    const Term term = *core.term_at(last);
    ends.push_back({.index = last, .term = term});
    // Terms ascend, so a binary search finds the last entry of an older term.
    Index low = core.commit_index();
    while (low + 1 < last) {
      const Index middle = low + (last - low) / 2;
      (core.term_at(middle) == term ? last : low) = middle;
    }
    last = low;
  }
  std::ranges::reverse(ends);
  return ends;
}

// After a restart without a quorum, the state machine may be far behind the log.
WallMillis newest_write(Replica& replica) {
  const raft::Core& core = replica.core();
  const Index last = core.persisted_index();
  for (Index at = last; at > core.applied_index() && last - at < kEntriesSearched; at = at - 1) {
    const Result<std::vector<Entry>> entries = replica.log().read_entries(at, at, SIZE_MAX);
    if (!entries.ok() || entries->empty()) break;
    const Entry& entry = entries->front();
    if (entry.type == EntryType::kCommand) return wall_of(kv::EntryReader(entry.data.view()).stamp());
  }
  return replica.state_machine().clock();
}

RuleSurvey survey_of(const raft::CommitRule& rule) {
  return {.mode = rule.mode,
          .standbys = {rule.standbys.begin(), rule.standbys.end()},
          .fence_after_ms = static_cast<uint64_t>(std::chrono::ceil<Millis>(rule.fence_after).count())};
}

void add_rules(Worker& worker, const raft::Core& core, ReplicaSurvey& survey) {
  for (const raft::Membership& membership : core.possible_memberships()) {
    survey.possible.push_back({.voters = {membership.voters.begin(), membership.voters.end()},
                               .rule = survey_of(membership.rule),
                               .outgoing_rule = survey_of(membership.outgoing_rule.value_or(raft::CommitRule()))});
  }
  survey.lease_ms = static_cast<uint64_t>(std::chrono::ceil<Millis>(core.options().election_timeout_min).count());
  survey.drift_ppm = worker.options().clock_drift_ppm_max;
  const std::optional<raft::Core::Contact> contact = core.last_contact();
  if (!contact) return;
  const auto ago = std::chrono::floor<Millis>(std::max(worker.loop().now() - contact->at, Micros(0)));
  survey.last_contact = worker.wall_now() - static_cast<uint64_t>(ago.count());
  survey.leader_commit = contact->commit;
}

ReplicaSurvey survey_of(Worker& worker, Replica& replica) {
  ReplicaSurvey survey;
  survey.born = replica.born;
  survey.runs = replica.running() && !replica.ended();
  survey.is_installing = survey.runs && replica.install().has_value();
  const raft::Core& core = replica.core();
  survey.term = core.term();
  if (!survey.runs) return survey;
  const raft::Membership& membership = core.membership();
  survey.is_leading =
      replica.leads_with_newest_state() && !membership.joint() && core.membership_index() <= core.commit_index();
  survey.last = core.last_id();
  survey.commit = {.index = core.commit_index(), .term = *core.term_at(core.commit_index())};
  survey.applied = core.applied_index();
  survey.term_ends = term_ends(core);
  survey.voters.insert(membership.voters.begin(), membership.voters.end());
  survey.outgoing.insert(membership.outgoing.begin(), membership.outgoing.end());
  survey.learners.insert(membership.learners.begin(), membership.learners.end());
  survey.membership_index = core.membership_index();
  add_rules(worker, core, survey);
  if (survey.is_installing) return survey;
  survey.newest_write = newest_write(replica);
  const kv::StateMachine& machine = replica.state_machine();
  survey.config_num = machine.config_num();
  for (const kv::ShardInfo& shard : machine.shards()) survey.shards[shard.shard] = shard;
  survey.recoveries = machine.epoch().recoveries;
  return survey;
}

// Runs on the loop of the worker.
Result<std::string> force(Worker& worker, const ForceCall& call, const api::Fork& fork) {
  Replica* const replica = worker.find(call.group);
  if (replica == nullptr || !replica->running() || replica->core().last_id() != fork.last) {
    return Status(ErrorCode::kUnavailable, fmt::format("the log of group {} has changed", call.group));
  }
  log::warn("group {}: the quorum is lost -> this node becomes the only voter, with the log up to {}", call.group,
            fork.last);
  raft::ForceMembership event{.above = call.above, .learners = {}, .context = SharedBytes(write_fields(fork))};
  for (const NodeId learner : call.learners) event.learners.insert(learner);
  replica->step(std::move(event));
  return std::string();
}

class RecoveryService final : public UpkeepService {
 public:
  explicit RecoveryService(const UpkeepParts& parts) : parts_(parts), shared_(parts.shared), notices_(parts) {}

  void on_call(std::string request, api::CallDone done) override {
    const Result<RecoveryCall> call = read_fields<RecoveryCall>(request, "a call of a recovery");
    if (!call.ok()) return done(Status(ErrorCode::kInvalidArgument, call.status().message()));
    std::visit([&](const auto& each) { on(each, std::move(done)); }, *call);
  }

  // The file must tell that the recovery has ended: after a restart without a quorum, the cluster state may not. A
  // later recovery with the same survivors would then use the same id, and the nodes that have joined since would pass.
  void on_cluster_state() override {
    notices_.follow(*parts_.controller.cluster_state());
    const api::TimelineId ended = parts_.controller.cluster_state()->upkeep->recovery;
    if (ended != shared_.known_peers.fence() || !shared_.known_peers.stored_fence().is_open()) return;
    const Status stored = shared_.known_peers.store_fence({.id = ended, .survivors = {}, .forks = {}});
    if (!stored.ok()) return log::warn("cannot write the recovery file: {} -> trying again later", stored.message());
    log::info("recovery {:016x} has ended", ended.value());
  }

 private:
  void on(const SurveyCall& call, api::CallDone done) {
    NodeSurvey survey;
    survey.cluster = shared_.identity.cluster;
    survey.id = shared_.identity.node;
    survey.name = shared_.identity.name;
    survey.nodes = shared_.registry.all();
    if (!call.calls_peers) return add_replicas(0, std::move(survey), std::move(done));
    call_peers(std::move(survey), std::move(done));
  }

  void call_peers(NodeSurvey survey, api::CallDone done) {
    struct Poll {
      NodeSurvey survey;
      api::CallDone done;
      size_t open = 1;
    };
    const auto poll = std::make_shared<Poll>(Poll{.survey = std::move(survey), .done = std::move(done)});
    const auto end = [this, poll] {
      if (poll->done) add_replicas(0, poll->survey, std::exchange(poll->done, nullptr));
    };
    parts_.home().loop().call_after(kPeerWait, end);
    for (const api::NodeRecord& node : poll->survey.nodes) {
      if (node.id == shared_.identity.node) continue;
      ++poll->open;
      parts_.home().call(node.id, PeerMessage::kClock, {}, [poll, end, id = node.id](const auto& answer) {
        if (answer.ok()) poll->survey.heard.insert(id);
        if (--poll->open == 0) end();
      });
    }
    if (--poll->open == 0) end();
  }

  // The first worker has group 0. So the survey has every replica that its state of the controller has started.
  void add_replicas(size_t next, NodeSurvey survey, api::CallDone done) {
    if (next == parts_.workers.size()) return parts_.back_home(std::move(done))(write_fields(survey));
    Worker& worker = parts_.workers.at(next);
    worker.loop().post([this, &worker, next, survey = std::move(survey), done = std::move(done)]() mutable {
      if (&worker == &parts_.home()) {
        ctrl::State state = parts_.controller.state();
        state.users = {};
        survey.controller = ctrl::encode_state(state);
        survey.fence = shared_.known_peers.stored_fence();
      }
      for (const auto& [id, replica] : worker.replicas()) {
        // Its group has let it go, and nothing stops its deletion. A fork of its log would vanish with it.
        if (!replica->retiring()) survey.replicas[id] = survey_of(worker, *replica);
      }
      add_replicas(next + 1, std::move(survey), std::move(done));
    });
  }

  void on(const FenceCall& call, api::CallDone done) {
    if (const Status stored = store(call); !stored.ok()) return done(stored);
    // Each worker closes its links, and refuses clients, before it takes the next call.
    for (size_t i = 0; i < parts_.workers.size(); ++i) {
      Worker& worker = parts_.workers.at(i);
      worker.loop().post([&worker] { worker.set_cluster_state(worker.cluster_state()); });
    }
    done(std::string());
  }

  Status store(const FenceCall& call) {
    const Fence before = shared_.known_peers.stored_fence();
    if (call.cluster != shared_.identity.cluster || !call.fence.survivors.contains(shared_.identity.node)) {
      return {ErrorCode::kInvalidArgument, "the recovery does not keep this node"};
    }
    if (call.fence.id < before.id || (call.fence.id == before.id && call.fence.survivors != before.survivors)) {
      return {ErrorCode::kUnavailable, "another recovery has begun or ended meanwhile"};
    }
    // An older release would ignore the fence.
    FLUX_RETURN_IF_ERROR(shared_.pin.raise(kVersion2));
    FLUX_RETURN_IF_ERROR(shared_.known_peers.store_fence(call.fence));
    if (call.fence.id == before.id) return {};
    log::warn("recovery {:016x} keeps the nodes {} -> all others are refused from now on", call.fence.id.value(),
              fmt::join(call.fence.survivors, ","));
    return {};
  }

  Result<Fence> open_fence(api::TimelineId id) {
    Fence fence = shared_.known_peers.stored_fence();
    if (fence.id == id && fence.is_open()) return fence;
    return Status(ErrorCode::kUnavailable, fmt::format("recovery {:016x} is not under way on this node", id.value()));
  }

  void on(const ForceCall& call, api::CallDone done) {
    const Result<Fence> fence = open_fence(call.fence);
    if (!fence.ok()) return done(fence.status());
    const auto fork = fence->forks.find(call.group);
    if (fork == fence->forks.end() || fork->second.node != shared_.identity.node || call.above > kForcedTermMax) {
      return done(Status(ErrorCode::kInvalidArgument, fmt::format("group {} has no such fork", call.group)));
    }
    Worker& worker = parts_.workers.owner(call.group);
    worker.loop().post([&worker, call, at = fork->second, done = parts_.back_home(std::move(done))]() mutable {
      done(force(worker, call, at));
    });
  }

  void on(const RaiseVersionCall& call, api::CallDone done) {
    if (const Status open = open_fence(call.fence).status(); !open.ok()) return done(open);
    // The lost nodes have pinned nothing, but the fence keeps them out.
    ctrl::SetVersion command{.version = kVersion2};
    for (const auto& [id, node] : parts_.controller.state().config().nodes) command.pinned.insert(id);
    submit({.body = std::move(command)}, std::move(done));
  }

  void on(const FinishCall& call, api::CallDone done) {
    if (const Status open = open_fence(call.command.timeline.id).status(); !open.ok()) return done(open);
    ctrl::Recover command = call.command;
    command.timeline.began = parts_.home().wall_now();
    submit({.expected = call.expected, .body = std::move(command)}, std::move(done));
  }

  void on(const FinishBehindGroupsCall& call, api::CallDone done) {
    if (const Status open = open_fence(call.command.recover.timeline.id).status(); !open.ok()) return done(open);
    ctrl::RecoverBehindGroups command = call.command;
    command.recover.timeline.began = parts_.home().wall_now();
    submit({.expected = call.expected, .body = std::move(command)}, std::move(done));
  }

  void submit(const ctrl::Command& command, api::CallDone done) {
    auto answer = [expected = command.expected, done = std::move(done)](const ctrl::Outcome& outcome) mutable {
      if (outcome.status.ok()) return done(std::string());
      const bool is_outdated = expected != ConfigNum() && outcome.config > expected;
      done(is_outdated ? Status(ErrorCode::kUnavailable, outcome.status.message()) : outcome.status);
    };
    parts_.controller.submit_and_see(command, std::move(answer));
  }

  const UpkeepParts parts_;
  NodeShared& shared_;
  RemovalNotices notices_;
};

}  // namespace

std::unique_ptr<UpkeepService> make_recovery_service(const UpkeepParts& parts) {
  return std::make_unique<RecoveryService>(parts);
}

}  // namespace flux::node
