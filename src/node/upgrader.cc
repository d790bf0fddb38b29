#include "node/upgrader.h"

#include <fmt/core.h>

#include <algorithm>
#include <memory>
#include <utility>

#include "node/version.h"

namespace flux::node {
namespace {

// How long a survey waits for answers. A node that pins a version syncs a file first.
constexpr Micros kStatusWait = Millis(1'500);
constexpr Micros kPinWait = Millis(5'000);
// The pause before a node is asked again whose link was down, and before a pin is written again to a full disk.
constexpr Micros kAskAgainPause = Millis(100);
constexpr Micros kPinAgainPause = Millis(1'000);

api::UpgradeStatus status_without_answers(const ClusterState& cluster_state, ClusterVersion target) {
  api::UpgradeStatus status{.cluster_version = cluster_state.version, .target_version = target};
  for (const auto& [id, node] : cluster_state.config->nodes) {
    if (node.state == ctrl::NodeState::kRemoved) continue;
    status.nodes.push_back({.id = id,
                            .name = node.record.name,
                            .obstacle = "does not answer: start it with the new release, or replace it"});
  }
  status.groups[kControlGroup] = cluster_state.version;
  for (const auto& [id, group] : cluster_state.config->groups) {
    if (group.alive()) status.groups[id] = std::nullopt;
  }
  return status;
}

void add_answer(api::UpgradeStatus& status, api::NodeVersions& node, const VersionReply& reply) {
  node.release = reply.release;
  node.versions = reply.versions;
  node.obstacle = reply.versions.max >= status.target_version
                      ? reply.obstacle
                      : fmt::format("supports only {}: restart it with the new release", to_string(reply.versions));
  // A version that one replica has applied is committed.
  for (const auto& [id, version] : reply.groups) {
    const auto group = status.groups.find(id);
    if (group != status.groups.end() && group->second < version) group->second = version;
  }
  status.cluster_version = *status.groups[kControlGroup];
}

}  // namespace

void Upgrader::status(api::UpgradeDone done) {
  if (controller_.cluster_state()->config->nodes.empty()) {
    const std::string refusal = shared_.registry.refusal();
    return done(Status(ErrorCode::kUnavailable, "this node does not know the cluster yet. " +
                                                    (refusal.empty() ? "A quorum of nodes must be up" : refusal)));
  }
  survey({}, std::move(done));
}

void Upgrader::finalize(api::AdminDone done) {
  // A pin cannot be taken back, so it must not rest on an old list of nodes.
  controller_.catch_up([this, done = std::move(done)](const Status& caught_up) mutable {
    if (!caught_up.ok()) return done(caught_up.with("nothing was changed"));
    const ClusterState& cluster_state = *controller_.cluster_state();
    if (cluster_state.version >= shared_.pin.range().max) return done({});
    if (cluster_state.config->groups.empty()) return done({ErrorCode::kUnavailable, "the cluster is being set up"});
    survey({.pin = cluster_state.version}, [this, done = std::move(done)](const api::UpgradeStatus& upgrade) mutable {
      const Status ready = upgrade.check_nodes();
      ready.ok() ? pin_and_commit(std::move(done)) : done(ready.with("nothing was changed"));
    });
  });
}

void Upgrader::pin_and_commit(api::AdminDone done) {
  auto finish = [done = std::move(done)](const Status& status) mutable {
    if (status.ok()) return done({});
    done(
        {ErrorCode::kOutcomeUnknown, "the way back may be closed, and finalize must be repeated: " + status.message()});
  };
  survey({.pin = shared_.pin.range().max}, [this,
                                            finish = std::move(finish)](const api::UpgradeStatus& status) mutable {
    if (const Status pinned = status.check_nodes(); !pinned.ok()) return finish(pinned);
    ctrl::SetVersion command{.version = status.target_version};
    for (const api::NodeVersions& node : status.nodes) command.pinned.insert(node.id);
    controller_.submit_and_see({.body = command}, [finish = std::move(finish)](const ctrl::Outcome& outcome) mutable {
      finish(outcome.status);
    });
  });
}

void Upgrader::survey(const VersionCall& call, Surveyed done) {
  struct Survey {
    api::UpgradeStatus status;
    Surveyed done;
    size_t answers = 0;
    void end() {
      if (done) std::exchange(done, nullptr)(status);
    }
  };
  const auto survey = std::make_shared<Survey>(
      Survey{status_without_answers(*controller_.cluster_state(), shared_.pin.range().max), std::move(done)});
  const MonoTime deadline = worker_.loop().now() + (call.pin == kVersion0 ? kStatusWait : kPinWait);
  worker_.loop().call_at(deadline, [survey] { survey->end(); });
  for (api::NodeVersions& node : survey->status.nodes) {
    const std::string refusal = shared_.registry.refusal_of(node.id);
    if (!refusal.empty()) node.obstacle = "does not answer; its last connection was refused: " + refusal;
    ask(node.id, call, deadline, [survey, &node](const VersionReply& reply) {
      add_answer(survey->status, node, reply);
      if (++survey->answers == survey->status.nodes.size()) survey->end();
    });
  }
}

void Upgrader::ask(NodeId node, const VersionCall& call, MonoTime deadline, Answered done) {
  if (node == shared_.identity.node) return answer(call, std::move(done));
  auto answered = [this, node, call, deadline, done = std::move(done)](const Result<std::string_view>& body) mutable {
    // Only a node of version 1 is connected and does not know the call.
    if (body.status().code() == ErrorCode::kUnsupported) return done({.versions = {kVersion1, kVersion1}});
    Result<VersionReply> reply = body.ok() ? read_fields<VersionReply>(*body, "a version reply") : body.status();
    if (reply.ok()) return done(std::move(reply).value());
    if (worker_.loop().now() + kAskAgainPause >= deadline) return;
    worker_.loop().call_after(kAskAgainPause, [this, node, call, deadline, done = std::move(done)]() mutable {
      ask(node, call, deadline, std::move(done));
    });
  };
  worker_.call(node, PeerMessage::kVersions, write_fields(call), std::move(answered));
}

void Upgrader::answer(const VersionCall& call, Answered done) {
  const Status pinned = call.pin == kVersion0 ? Status() : shared_.pin.store(call.pin);
  VersionReply reply{.release = std::string(kVersion), .versions = shared_.pin.range()};
  if (!pinned.ok()) reply.obstacle = "cannot pin the version: " + pinned.message();
  if (shared_.admission.log_full()) reply.obstacle = "has no space left on its disk";
  add_replicas(0, std::move(reply), std::move(done));
}

void Upgrader::add_replicas(size_t next, VersionReply reply, Answered done) {
  Worker& worker = next < workers_.size() ? workers_.at(next) : worker_;
  worker.loop().post([this, &worker, next, reply = std::move(reply), done = std::move(done)]() mutable {
    if (next == workers_.size()) return done(std::move(reply));
    for (const auto& [id, replica] : worker.replicas()) {
      if (replica->retiring()) continue;
      reply.groups[id] = replica->state_machine().cluster_version();
      // The operator may need the way back to mend a stopped replica.
      if (replica->running()) continue;
      reply.obstacle = fmt::format("has stopped its replica of group {}: {}", id, replica->halt_reason().message());
    }
    add_replicas(next + 1, std::move(reply), std::move(done));
  });
}

void Upgrader::follow_cluster_version() {
  if (waits_for_space_) return;
  const Status status = shared_.pin.raise(controller_.cluster_state()->version);
  if (status.ok()) return;
  if (status.code() != ErrorCode::kNoSpace) return shared_.world.fatal(status.with("cannot pin the cluster version"));
  waits_for_space_ = true;
  worker_.loop().call_after(kPinAgainPause, [this] {
    waits_for_space_ = false;
    follow_cluster_version();
  });
}

}  // namespace flux::node
