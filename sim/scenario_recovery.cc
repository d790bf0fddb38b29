#include "scenario_recovery.h"

#include <fmt/core.h>

namespace flux::sim {
namespace {

// Calls one node. Each call but a survey uses up one of `changes_left`; with the last one the tool is killed.
class SimConnection final : public backup::Connection {
 public:
  SimConnection(Nodes& nodes, size_t node, size_t& changes_left)
      : nodes_(nodes), node_(node), changes_left_(changes_left) {}

  Result<std::string> call(api::Tool tool, std::string_view request) override {
    if (changes_left_ == 0) return Status(ErrorCode::kIo, "killed");
    if (!nodes_.up(node_)) return Status(ErrorCode::kUnavailable, "the connection was refused");
    auto answer = std::make_shared<std::optional<Result<std::string>>>();
    nodes_.in_turn(node_, [&] {
      nodes_.node(node_).admin(0).call(tool, std::string(request),
                                       [answer](Result<std::string> result) { answer->emplace(std::move(result)); });
    });
    if (!nodes_.until([&] { return answer->has_value(); })) return Status(ErrorCode::kIo, "no answer");
    if (!std::holds_alternative<node::SurveyCall>(*read_fields<node::RecoveryCall>(request, "a call"))) --changes_left_;
    return changes_left_ == 0 ? Status(ErrorCode::kIo, "killed") : std::move(**answer);
  }
  MonoTime now() override { return nodes_.world().now(); }
  WallMillis wall_now() override { return nodes_.world().wall_now(); }
  void sleep(Micros time) override { nodes_.pass(time); }
  uint64_t entropy() override { return nodes_.world().rng().next(); }
  bool is_thread_safe() const override { return false; }

 private:
  Nodes& nodes_;
  const size_t node_;
  size_t& changes_left_;
};

}  // namespace

Result<backup::RecoveryReport> run_recovery(Nodes& nodes, const std::vector<size_t>& keep,
                                            backup::RecoveryOptions options, size_t changes_left) {
  for (const size_t i : keep) {
    options.endpoints.push_back({.host = "node", .port = static_cast<uint16_t>(i)});
    options.keep.insert(fmt::format("n{}", i + 1));
  }
  const auto dial = [&](const env::Address& address) {
    return std::make_unique<SimConnection>(nodes, address.port, changes_left);
  };
  backup::Recovery recovery(dial, std::move(options));
  FLUX_RETURN_IF_ERROR(recovery.examine().status());
  Result<backup::RecoveryReport> report = recovery.carry_out();
  if (report.status().code() == ErrorCode::kTimeout) return report.status().with(describe_replicas(nodes));
  return report;
}

std::string outcome(const Result<backup::RecoveryReport>& report) {
  return report.ok() ? "serves" : report.status().to_string();
}

std::string describe_replicas(Nodes& nodes) {
  std::string text;
  for (size_t i = 0; i < nodes.size(); ++i) {
    if (!nodes.up(i)) continue;
    for (const auto& [id, replica] : static_cast<node::NodeImpl&>(nodes.node(i)).workers().at(0).replicas()) {
      const raft::Core& core = replica->core();
      text += fmt::format("group {} at n{}: leader {}, commit {} of {}, {}", id, i + 1, core.leader(),
                          core.commit_index(), core.last_id(), raft::to_string(core.membership()));
      for (const kv::ShardInfo& shard : replica->state_machine().shards()) {
        text += fmt::format(", shard {} {}", shard.shard, kv::to_string(shard.state));
      }
      text += '\n';
    }
  }
  return text;
}

Fate keep_out(Passing& passing, GroupId of, NodeId node) {
  GroupId group;
  const std::optional<raft::Message> message = raft_message(passing, group);
  return message && group == of && (message->from == node || message->to == node) ? Fate::kDrop : Fate::kPass;
}

}  // namespace flux::sim
