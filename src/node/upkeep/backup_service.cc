// Answers the calls of backup agents (api/backup_calls.h). A node that lacks a replica asks the nodes that have one.
#include <fmt/core.h>

#include <algorithm>
#include <deque>

#include "base/crc32c.h"
#include "base/overloaded.h"
#include "base/portion.h"
#include "node/upkeep/cutter.h"
#include "node/upkeep/open_bases.h"

namespace flux::node {
namespace {

constexpr size_t kLogPieceBytes = 1_MiB;

// A call that a node answers from its own replicas. The order is the format.
using LocalCall = std::variant<CutRound, api::ReadLog, api::OpenBase, api::ReadBase, api::CloseBase, api::CountWork>;

bool has_no_entries(std::string_view answer) { return answer == write_fields(api::LoggedEntries()); }

Result<std::string> read_log_of(Replica& replica, const api::ReadLog& call) {
  const Index applied = replica.state_machine().applied().index;
  const auto lost = [&](std::string_view why) {
    return Status(ErrorCode::kNotFound, fmt::format("the log of group {} {} {}", call.life.group, why, call.after));
  };
  if (replica.leads() && replica.core().last_index() < call.after.index) return lost("ends before");
  if (applied <= call.after.index || call.through <= call.after.index) return write_fields(api::LoggedEntries());
  const std::optional<Term> term = replica.core().term_at(call.after.index);
  if (!term) return lost("no longer has the entries after");
  if (*term != call.after.term) return lost("has another entry in place of");
  if (call.after_crc) {
    const Result<std::vector<Entry>> known = replica.log().read_entries(call.after.index, call.after.index, 0);
    if (known.ok() && crc32c(known->front().data.view()) != *call.after_crc) return lost("has other data in");
  }
  FLUX_TRY(
      const std::vector<Entry> entries,
      replica.log().read_entries(call.after.index + 1, std::min(applied, call.through), portion(kLogPieceBytes, 512)));
  api::LoggedEntries logged;
  for (const Entry& entry : entries) logged.push_back({entry.term, entry.type, entry.data.view()});
  return write_fields(logged);
}

class BackupService final : public UpkeepService {
 public:
  explicit BackupService(const UpkeepParts& parts)
      : parts_(parts),
        cutter_(parts, [this](NodeId node, const CutRound& call, Micros timeout,
                              api::CallDone done) { send(node, call, std::move(done), timeout); }),
        bases_(parts) {}

  void on_call(std::string request, api::CallDone done) override {
    const Result<api::BackupCall> call = read_fields<api::BackupCall>(request, "the call of a backup agent");
    if (!call.ok()) return done(invalid_argument(call.status().message()));
    std::visit(
        Overloaded{
            [&](const api::TakeCut& take) { cutter_.take(take, std::move(done)); },
            [&](const api::ReadLog& read) { read_log(read, holders(read.life.group, true), {}, std::move(done)); },
            [&](const api::OpenBase& open) { open_base(open, holders(open.life.group, false), std::move(done)); },
            [&](const api::SendReport& report) { submit(report, std::move(done)); },
            [&](const api::CountWork& count) {
              const Nodes nodes = holders(count.life.group, true);
              nodes.empty() ? done(no_replica(count.life.group)) : send(nodes.front(), count, std::move(done));
            },
            [&](const auto& of_base) { send_to_base(of_base.node, of_base, std::move(done)); },
        },
        *call);
  }

  void on_peer_call(NodeId, std::string request, api::CallDone done) override {
    const Result<LocalCall> call = read_fields<LocalCall>(request, "a call for a backup");
    call.ok() ? answer(*call, std::move(done)) : done(call.status());
  }

 private:
  using Nodes = std::deque<NodeId>;

  // The nodes to ask for a group, the best first. For the log these are this node and the leader, which has all that
  // is committed. For a snapshot they are the followers, which have less to do.
  Nodes holders(GroupId id, bool for_log) const {
    const ClusterState& state = *parts_.controller.cluster_state();
    const auto scrub = state.upkeep->scrubs.find(id);
    Nodes nodes, wrong;
    for (const auto& [node, record] : state.config->nodes) {
      const bool is_wrong = scrub != state.upkeep->scrubs.end() && scrub->second.wrong.contains(node);
      // Until a recovery ends, the configuration has the old members.
      const bool may_have = id == kControlGroup || parts_.home().is_recovering() || state.has_replica(id, node);
      if (may_have && record.state != ctrl::NodeState::kRemoved) (is_wrong ? wrong : nodes).push_back(node);
    }
    // A disaster has taken all replicas that a scrub trusted. Clients use the others, so those need a backup.
    if (nodes.empty()) nodes = std::move(wrong);
    const NodeId leader = parts_.leaders.leader_of(id);
    std::ranges::sort(nodes, {}, [&](NodeId node) {
      const bool is_far = node != parts_.shared.identity.node;
      const bool is_down = is_far && (state.silent.contains(node) || parts_.shared.registry.has_fault(node));
      return for_log ? std::tuple(is_down, is_far, node != leader, node)
                     : std::tuple(is_down, node == leader, is_far, node);
    });
    return nodes;
  }

  // `best` is the best answer so far.
  void read_log(const api::ReadLog& call, Nodes nodes, std::optional<Result<std::string>> best, api::CallDone done) {
    if (nodes.empty()) return done(best ? std::move(*best) : no_replica(call.life.group));
    const NodeId node = nodes.front();
    nodes.pop_front();
    send(node, call, [=, this, done = std::move(done)](Result<std::string> got) mutable {
      const bool is_leader = node == parts_.leaders.leader_of(call.life.group);
      if (got.ok() && (is_leader || !has_no_entries(*got))) return done(std::move(got));
      // If the leader has lost the entries, a replica that is still before them is no reason to wait.
      const bool is_lost = got.status().code() == ErrorCode::kNotFound;
      if (!got.ok() && !(is_lost && is_leader)) got = Status(ErrorCode::kUnavailable, got.status().message());
      if (!best || (is_lost && is_leader)) best = std::move(got);
      read_log(call, std::move(nodes), std::move(best), std::move(done));
    });
  }

  void open_base(const api::OpenBase& call, Nodes nodes, api::CallDone done) {
    if (nodes.empty()) return done(no_replica(call.life.group));
    const NodeId node = nodes.front();
    nodes.pop_front();
    send(node, call, [=, this, done = std::move(done)](Result<std::string> got) mutable {
      if (got.ok()) return done(std::move(got));
      if (nodes.empty()) return done(Status(ErrorCode::kUnavailable, got.status().message()));
      open_base(call, std::move(nodes), std::move(done));
    });
  }

  void send_to_base(NodeId node, const LocalCall& call, api::CallDone done) {
    const ClusterState& state = *parts_.controller.cluster_state();
    const ctrl::Node* const record = state.config->node(node);
    const bool is_away = state.silent.contains(node) && parts_.shared.registry.has_fault(node);
    const bool is_gone = record == nullptr || record->state == ctrl::NodeState::kRemoved || is_away;
    if (!is_gone || node == parts_.shared.identity.node) return send(node, call, std::move(done));
    done(Status(ErrorCode::kNotFound, fmt::format("node {}, which has the snapshot, is away", node)));
  }

  void submit(const api::SendReport& call, api::CallDone done) {
    if (parts_.controller.state().version < kVersion2 || parts_.home().is_recovering()) return done(std::string());
    ctrl::ReportBackup report{.repository = call.repository, .report = call.report};
    report.report.reported = parts_.home().wall_now();
    // After a single backup into an agent's repository, the doctor and the alerts must still miss the agent.
    const auto& known = parts_.controller.state().upkeep.backups;
    if (const auto last = known.find(call.repository); last != known.end()) {
      report.report.is_continuous = report.report.is_continuous || last->second.is_continuous;
      // Until a new timeline has a cut, the last one of the timeline before can be restored.
      const std::vector<api::Timeline>& timelines = parts_.controller.state().upkeep.timelines;
      const bool is_of_earlier = timelines.size() > 1 && last->second.complete_at < timelines.back().began;
      if (report.report.complete_at == WallMillis() && is_of_earlier)
        report.report.complete_at = last->second.complete_at;
    }
    parts_.controller.submit_and_see({.body = std::move(report)},
                                     [done = std::move(done)](const ctrl::Outcome& out) mutable {
                                       out.status.ok() ? done(std::string()) : done(out.status);
                                     });
  }

  void send(NodeId node, const LocalCall& call, api::CallDone done, std::optional<Micros> timeout = {}) {
    if (node == parts_.shared.identity.node) return answer(call, std::move(done));
    const bool gets_data = std::holds_alternative<api::ReadLog>(call) || std::holds_alternative<api::ReadBase>(call);
    const PeerMessage type = gets_data ? PeerMessage::kBackupData : PeerMessage::kBackup;
    call_peer(parts_, node, type, write_fields(call), timeout.value_or(parts_.shared.options.request_timeout.get()),
              std::move(done));
  }

  void answer(const LocalCall& call, api::CallDone done) {
    std::visit(Overloaded{
                   [&](const CutRound& survey) { cutter_.survey(survey, std::move(done)); },
                   [&](const api::ReadLog& read) { read_own_log(read, parts_.back_home(std::move(done))); },
                   [&](const api::OpenBase& open) { bases_.open(open, std::move(done)); },
                   [&](const api::ReadBase& read) { bases_.read(read, std::move(done)); },
                   [&](const api::CloseBase& close) { bases_.close(close.id), done(std::string()); },
                   [&](const api::CountWork& count) { count_own_work(count, parts_.back_home(std::move(done))); },
               },
               call);
  }

  void read_own_log(const api::ReadLog& call, api::CallDone done) {
    Worker& worker = parts_.workers.owner(call.life.group);
    worker.loop().post([this, &worker, call, done = std::move(done)]() mutable {
      Replica* const replica = worker.find(call.life.group);
      const bool fits = replica != nullptr && replica->running() && !replica->install() &&
                        replica->born == call.life.born && timeline_of(parts_.shared, worker) == call.timeline;
      done(fits ? read_log_of(*replica, call) : no_replica(call.life.group));
    });
  }

  void count_own_work(const api::CountWork& call, api::CallDone done) {
    Worker& worker = parts_.workers.owner(call.life.group);
    worker.loop().post([&worker, call, done = std::move(done)]() mutable {
      const Replica* const replica = worker.find(call.life.group);
      if (replica == nullptr || replica->born != call.life.born || replica->core().applied_index() < call.through)
        return done(no_replica(call.life.group));
      const Micros time = replica->log().work_between(call.after, call.through);
      done(write_fields(api::Work{.millis = static_cast<uint64_t>(time / Millis(1))}));
    });
  }

  static Status no_replica(GroupId group) {
    return {ErrorCode::kUnavailable, fmt::format("no replica of group {} answers", group)};
  }

  const UpkeepParts parts_;
  Cutter cutter_;
  OpenBases bases_;
};

}  // namespace

std::unique_ptr<UpkeepService> make_backup_service(const UpkeepParts& parts) {
  return std::make_unique<BackupService>(parts);
}

}  // namespace flux::node
