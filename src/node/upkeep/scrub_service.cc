// Answers the calls of comparisons and repairs, and drives the repairs of this node's replicas.
#include <algorithm>
#include <bit>

#include "base/log.h"
#include "base/overloaded.h"
#include "base/probe.h"
#include "node/upkeep/parts.h"
#include "node/upkeep/scrub_checks.h"
#include "node/upkeep/scrub_repairs.h"
#include "node/upkeep/scrub_scheduler.h"

namespace flux::node {
namespace scrub {
namespace {

constexpr Micros kRepairLook = Millis(100);
// The pause between two calls for a state, and between two commands to the controller.
constexpr Micros kRepairAskPause = Millis(200);
// The first transfer from a node fails, because it only opens the connection for bulk data.
constexpr size_t kTriesOfSource = 2;
// After this many refusals a repair asks less often, and takes an older state than the replica had. Without this
// replica the group may have no quorum, and then the others never learn of its newest commits.
constexpr size_t kRefusalsOfNewestMax = 8;
constexpr Micros kRepairAskPauseLong = Millis(2'000);
constexpr std::string_view kSourceIsNotTrusted = "this replica is not trusted; see 'fluxctl scrub status'";

// Whether the source may refuse only because it has not learned of the newest commits of the group. The verdicts are
// among those of group 0. Sources of release 0.2 tell their reason by its text alone.
bool may_lack_commits(GroupId group, const Status& refusal) {
  return refusal.message() == kSourceLags || (group == kControlGroup && refusal.message() == kSourceIsNotTrusted);
}

Replica* replica_of(Worker& worker, GroupId group, ConfigNum born) {
  Replica* const replica = worker.find(group);
  return replica != nullptr && replica->born == born ? replica : nullptr;
}

void propose_check(Worker& worker, Replica& replica, api::CallDone done) {
  const std::string bytes = kv::encode(kv::Check());
  const api::Command commands[] = {api::ShardChange{.bytes = bytes}};
  replica.write({.commands = commands},
                [&worker, group = replica.id(), done = std::move(done)](const api::WriteReply& reply) mutable {
                  if (!reply.status.ok()) return done(reply.status);
                  const Replica* const found = worker.find(group);
                  if (found == nullptr) return done(Status(ErrorCode::kNotFound, "the replica was removed"));
                  const raft::Membership& membership = found->core().membership();
                  CheckBegun begun{.index = reply.position.index};
                  for (const NodeId member : membership.members()) {
                    begun.members.insert(member);
                    if (membership.is_voter(member)) begun.voters.insert(member);
                  }
                  done(write_fields(begun));
                });
}

// Runs on the loop of the group's worker.
void answer_call(Worker& worker, NodeId from, const Call& call, api::CallDone done) {
  Replica* const replica = replica_of(worker, call.group, call.born);
  if (replica == nullptr || !replica->running()) return done(Status(ErrorCode::kNotFound, "no replica runs here"));
  std::visit(Overloaded{[&](const BeginCheck&) { propose_check(worker, *replica, std::move(done)); },
                        [&](const AskHash& ask) {
                          const Result<Finding> finding = worker.checks().ask(*replica, ask.index);
                          done(finding.ok() ? Result<std::string>(write_fields(*finding)) : finding.status());
                        },
                        [&](const SendState& send) {
                          const Status status = worker.repairs().send_state(*replica, from, send.index_min);
                          done(status.ok() ? Result<std::string>(std::string()) : status);
                        }},
             call.what);
}

class Service final : public UpkeepService {
 public:
  explicit Service(const UpkeepParts& parts)
      : parts_(parts),
        self_(parts.shared.identity.node),
        loop_(parts.home().loop()),
        timer_(loop_),
        scheduler_(parts, std::bind_front(&Service::send, this)) {}

  void on_peer_call(NodeId from, std::string request, api::CallDone done) override {
    const Result<Call> call = read_fields<Call>(request, "a call of a scrub");
    if (!call.ok()) return done(call.status());
    // The verdict that the caller knows may be old: its controller has stopped if it repairs group 0.
    if (std::holds_alternative<SendState>(call->what) && (verdict_on(call->group) || awaits_operator(call->group)))
      return done(Status(ErrorCode::kUnavailable, std::string(kSourceIsNotTrusted)));
    Worker& owner = parts_.workers.owner(call->group);
    owner.loop().post([&owner, from, what = *call, back = parts_.back_home(std::move(done))]() mutable {
      answer_call(owner, from, what, std::move(back));
    });
  }

  void on_cluster_state() override {
    if (std::exchange(seen_, cluster().upkeep) != cluster().upkeep) scheduler_.wake();
    for (const auto& [group, record] : cluster().upkeep->scrubs) {
      if (!must_repair(group) || tasks_.contains(group)) continue;
      tasks_[group] = {};
      timer_.start(Micros(0), [this] { on_timer(); });
    }
  }

 private:
  // The repair of this node's replica of one group.
  struct Task {
    enum class Stage : uint8_t { kConfirming, kRepairing, kReporting };

    Stage stage = Stage::kConfirming;
    bool is_waiting = false;  // for an answer; only that answer may end the task
    MonoTime not_before;
    ConfigNum born;
    Index checked;
    Index repaired_at;
    size_t refusals = 0;  // of calls for a state; chooses the next node
  };

  const ClusterState& cluster() const { return *parts_.controller.cluster_state(); }

  // Null unless the controller calls this node's replica wrong.
  const api::ScrubRecord* verdict_on(GroupId group) const {
    const auto found = cluster().upkeep->scrubs.find(group);
    return found != cluster().upkeep->scrubs.end() && found->second.wrong.contains(self_) ? &found->second : nullptr;
  }

  // Whether no hash is trusted, and a replica that is not called wrong differs from others.
  bool awaits_operator(GroupId group) const {
    const auto found = cluster().upkeep->scrubs.find(group);
    if (found == cluster().upkeep->scrubs.end() || found->second.trusted) return false;
    const auto& hashes = found->second.hashes;
    return std::ranges::any_of(hashes, [&](const auto& each) {
      return !found->second.wrong.contains(each.first) && each.second != hashes.begin()->second;
    });
  }

  // If most replicas are wrong, they take turns, so that the group keeps its quorum.
  bool must_repair(GroupId group) const {
    const api::ScrubRecord* const record = verdict_on(group);
    if (record == nullptr) return false;
    if (2 * record->wrong.size() < record->hashes.size()) return true;
    return std::ranges::all_of(record->wrong,
                               [&](NodeId node) { return node >= self_ || cluster().silent.contains(node); });
  }

  // Returns the nodes whose state may replace a wrong one: those with the trusted hash, or else any other voters,
  // because the replicas may have moved since. A node whose controller has stopped never learns that the trusted ones
  // are gone, or whom an operator trusts, so with `has_waited` it asks the others, too.
  std::vector<NodeId> sources_of(GroupId group, bool has_waited) const {
    std::vector<NodeId> trusted, others;
    const auto found = cluster().upkeep->scrubs.find(group);
    // A node of release 0.2 would send its state although nobody trusts it yet.
    const bool sources_decide = group == kControlGroup && parts_.shared.all_nodes_support(kVersion3);
    if (found == cluster().upkeep->scrubs.end() || (!sources_decide && awaits_operator(group))) return {};
    const api::ScrubRecord& record = found->second;
    const ctrl::Group* const known = cluster().config->group(group);
    for (const auto& [id, node] : cluster().config->nodes) {
      if (id == self_ || node.state == ctrl::NodeState::kRemoved || record.wrong.contains(id)) continue;
      if (record.hashes.contains(id) && record.trusted == record.hashes.at(id)) trusted.push_back(id);
      if (known == nullptr || known->voters.contains(id)) others.push_back(id);
    }
    if (!trusted.empty() && !(has_waited && group == kControlGroup)) return trusted;
    return others;
  }

  // A disaster may have taken all trusted replicas. A stopped last voter could not even be compared again.
  bool is_last_voter_without_source(GroupId group) const {
    const ctrl::Group* const known = cluster().config->group(group);
    const auto is_other_voter = [this](const auto& each) {
      return each.first != self_ && each.second.state != ctrl::NodeState::kRemoved &&
             cluster().topology->votes(each.first);
    };
    const bool is_last = group == kControlGroup ? std::ranges::none_of(cluster().config->nodes, is_other_voter)
                                                : known != nullptr && known->voters == std::set{self_};
    return is_last && sources_of(group, true).empty();
  }

  void send(NodeId node, const Call& call, api::CallDone done) {
    if (node == self_) return on_peer_call(self_, write_fields(call), std::move(done));
    const Micros timeout = parts_.shared.options.request_timeout.get() + Millis(1'000);
    call_peer(parts_, node, PeerMessage::kScrub, write_fields(call), timeout, std::move(done));
  }

  void on_timer() {
    if (!tasks_.empty()) timer_.start(kRepairLook, [this] { on_timer(); });
    for (auto next = tasks_.begin(); next != tasks_.end();) {
      auto& [group, task] = *next++;
      if (task.is_waiting || loop_.now() < task.not_before) continue;
      task.is_waiting = true;
      switch (task.stage) {
        case Task::Stage::kConfirming:
          confirm(group, task);
          break;
        case Task::Stage::kRepairing:
          advance(group, task);
          break;
        case Task::Stage::kReporting:
          report(group, task);
          break;
      }
    }
  }

  void pause(Task& task) {
    task.is_waiting = false;
    task.not_before = loop_.now() + (task.refusals < kRefusalsOfNewestMax ? kRepairAskPause : kRepairAskPauseLong);
  }

  // A node that restarts passes through old states of the controller, with verdicts that were settled long ago.
  void confirm(GroupId group, Task& task) {
    parts_.controller.catch_up([this, group, &task](const Status& status) {
      if (!must_repair(group)) return void(tasks_.erase(group));
      // A recovery counts on each survivor that it has found.
      if (status.ok() && parts_.home().is_closed()) FLUX_PROBE("a repair waits for a recovery");
      if (!status.ok() || parts_.home().is_closed()) return pause(task);
      // The operator's decision may need this node's vote.
      if (group == kControlGroup && awaits_operator(group)) return pause(task);
      const ctrl::Group* const known = cluster().config->group(group);
      const ConfigNum born = known != nullptr ? known->born : ConfigNum();
      if (is_last_voter_without_source(group)) {
        FLUX_PROBE("a last voter has no source for its repair");
        resume(group, born);
        return pause(task);
      }
      task = {.stage = Task::Stage::kRepairing, .is_waiting = true, .born = born, .checked = verdict_on(group)->index};
      advance(group, task);
    });
  }

  void advance(GroupId group, Task& task) {
    Worker& owner = parts_.workers.owner(group);
    owner.loop().post([this, &owner, &task, group, born = task.born, checked = task.checked] {
      Replica* const replica = replica_of(owner, group, born);
      const Result<RepairProgress> progress = replica != nullptr ? owner.repairs().advance(*replica, checked)
                                                                 : Status(ErrorCode::kNotFound, "no replica is here");
      loop_.post([this, group, &task, progress] { on_progress(group, task, progress); });
    });
  }

  void on_progress(GroupId group, Task& task, const Result<RepairProgress>& progress) {
    if (!progress.ok()) {
      task.stage = Task::Stage::kConfirming;
      return pause(task);
    }
    if (progress->stage == RepairProgress::Stage::kNeedsState) return ask_for_state(group, task, *progress);
    if (progress->stage == RepairProgress::Stage::kDone) {
      task.stage = Task::Stage::kReporting;
      task.repaired_at = progress->applied;
    }
    task.is_waiting = false;
  }

  void ask_for_state(GroupId group, Task& task, const RepairProgress& progress) {
    const std::vector<NodeId> sources = sources_of(group, task.refusals >= kRefusalsOfNewestMax);
    if (is_last_voter_without_source(group)) task.stage = Task::Stage::kConfirming;
    if (sources.empty()) return pause(task);
    const NodeId source = sources[task.refusals / kTriesOfSource % sources.size()];
    const Index wanted =
        std::max(progress.index_min, task.refusals < kRefusalsOfNewestMax ? progress.applied : Index());
    send(source, {group, task.born, SendState{wanted}},
         [this, group, source, &task](const Result<std::string>& answer) {
           pause(task);
           if (answer.ok()) return;
           if (task.refusals > kRefusalsOfNewestMax && may_lack_commits(group, answer.status()))
             resume(group, task.born);
           // Rarely, because the only source may be away for long.
           if (++task.refusals > kTriesOfSource && std::has_single_bit(task.refusals)) {
             log::warn("group {}: node {} sends no state: {} -> trying again", group, source,
                       answer.status().to_string());
           }
           // The rest of a failed transfer would block one of an older snapshot.
           if (answer.status().code() == ErrorCode::kPrecondition) parts_.shared.snapshots.discard_incoming(group);
         });
  }

  void resume(GroupId group, ConfigNum born) {
    Worker& owner = parts_.workers.owner(group);
    owner.loop().post([&owner, group, born] {
      if (Replica* const replica = replica_of(owner, group, born)) owner.repairs().resume_if_needed(*replica);
    });
  }

  void report(GroupId group, Task& task) {
    const api::ScrubRecord* const record = verdict_on(group);
    if (record == nullptr) return void(tasks_.erase(group));
    if (record->index > task.repaired_at && record->hashes.contains(self_)) {  // the new state differs, too
      task = {};
      return;
    }
    const ctrl::ReportRepair command{.group = group, .node = self_, .index = record->index};
    parts_.controller.submit_and_see({.body = command}, [this, &task](const ctrl::Outcome&) { pause(task); });
  }

  const UpkeepParts parts_;
  const NodeId self_;
  env::Loop& loop_;
  env::ScopedTimer timer_;
  Scheduler scheduler_;
  std::shared_ptr<const api::Upkeep> seen_;
  std::map<GroupId, Task> tasks_;
};

}  // namespace
}  // namespace scrub

std::unique_ptr<UpkeepService> make_scrub_service(const UpkeepParts& parts) {
  return std::make_unique<scrub::Service>(parts);
}

}  // namespace flux::node
