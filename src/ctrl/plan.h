// Plans: work that takes more than one command, such as moves of shards and changes of replicas. Plans are part of the
// controller's state, so a new leader goes on with them. Value types; not thread-safe.
#pragma once

#include <algorithm>
#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "base/types.h"
#include "ctrl/fields.h"

namespace flux::ctrl {

using PlanId = StrongId<struct PlanIdTag>;  // never reused; 0: no plan

struct MoveShard {
  ShardId shard;
  GroupId from;
  GroupId to;
  static void fields(auto& self, auto& io) { io(self.shard, self.from, self.to); }
  bool operator==(const MoveShard&) const = default;
};

// One joint-consensus change of a group's members. At least one of `add` and `remove` is set.
struct ChangeReplica {
  GroupId group;
  NodeId add;
  NodeId remove;
  static void fields(auto& self, auto& io) { io(self.group, self.add, self.remove); }
  bool operator==(const ChangeReplica&) const = default;
};

// One joint-consensus change in which these members become the only voters of a group, and its voters become learners.
struct SwitchVoters {
  GroupId group;  // may be group 0
  std::set<NodeId> voters;
  static void fields(auto& self, auto& io) { io(self.group, self.voters); }
  bool operator==(const SwitchVoters&) const = default;
};

using Task = std::variant<MoveShard, ChangeReplica, SwitchVoters>;

//   move     pending -> copying <-> ready -> settling -> done
//   replica  pending -> copying -> done
//   switch   pending -> copying <-> ready -> settling -> done; all steps of a plan begin to settle together
//   undone   from pending; from copying and ready by way of undoing
//   failed   from pending, copying and ready
enum class StepPhase : uint8_t {
  kPending = 1,
  kCopying = 2,   // the destination group copies the shard, or a new learner catches up
  kReady = 3,     // little is left to copy: the shard can be handed over
  kSettling = 4,  // a configuration has handed the shard over: this cannot be undone
  kDone = 5,
  kUndoing = 6,  // cancelled: the new learner is being removed
  kUndone = 7,
  kFailed = 8,
};
constexpr StepPhase last_of(StepPhase) { return StepPhase::kFailed; }

struct Step {
  Task task;
  StepPhase phase = StepPhase::kPending;
  ConfigNum handed_over;  // the configuration that handed the shard over; 0 before that
  // As last reported, to estimate the remaining time. The total is 0 until it is known.
  uint64_t bytes_done = 0;
  uint64_t bytes_total = 0;
  uint64_t keys_done = 0;  // moves only
  // Why the step cannot go on or has failed, or which step replaces it; empty if it goes on or is done.
  std::string reason;

  bool final() const { return phase == StepPhase::kDone || phase == StepPhase::kUndone || phase == StepPhase::kFailed; }
  // Whether the step counts against the limits on concurrent work.
  bool under_way() const { return !final() && phase != StepPhase::kPending; }
  bool touches(GroupId group) const;
  bool touches(NodeId node) const;
  bool moves(ShardId shard) const;
  // Enters another phase. A reason why the step could not go on ends with the phase; the reason of a failure stays.
  void enter(StepPhase next) {
    if (next != phase && phase != StepPhase::kFailed) reason.clear();
    phase = next;
  }
  // Marks the step as done, with all of its bytes copied, whatever was reported last.
  void finish() {
    phase = StepPhase::kDone;
    reason.clear();
    bytes_done = std::max(bytes_done, bytes_total);
  }
  // The phase of this step once it is given up. A group drops the staged copy of a shard by itself as soon as no step
  // names it. A new learner has to be removed first, so its step becomes kUndoing.
  StepPhase given_up() const;

  static void fields(auto& self, auto& io) {
    io(self.task, self.phase, self.handed_over, self.bytes_done, self.bytes_total, self.keys_done, self.reason);
  }
  bool operator==(const Step&) const = default;
};

enum class PlanKind : uint8_t {
  kMove = 1,
  kRebalance = 2,   // of shards and replicas; gives way to other commands
  kDrainGroup = 3,  // its groups are gone when it is done
  kDrainNode = 4,
  kReplaceNode = 5,  // its node is removed when it is done
  kReplicate = 6,    // more or fewer voters for a keyspace
  kChangeRole = 7,
  kPromote = 8,  // a switchover; its last step is that of group 0
};
constexpr PlanKind last_of(PlanKind) { return PlanKind::kPromote; }

enum class PlanState : uint8_t {
  kRunning = 1,
  kPaused = 2,      // no step begins; steps that are settling or being undone go on
  kCancelling = 3,  // until no step is settling or being undone
  kCancelled = 4,
  kDone = 5,
  kFailed = 6,  // a step failed and no other runs: resume tries it again, cancel gives it up
};
constexpr PlanState last_of(PlanState) { return PlanState::kFailed; }

struct Plan {
  PlanId id;
  PlanKind kind = PlanKind::kMove;
  PlanState state = PlanState::kRunning;
  std::set<GroupId> groups;  // kDrainGroup: the groups to drain
  NodeId node;               // kDrainNode, kReplaceNode: the node to drain; kChangeRole: the node
  std::vector<Step> steps;

  // Whether the plan may still change something, by itself or after it is resumed.
  bool active() const { return state != PlanState::kCancelled && state != PlanState::kDone; }
  // The index of the first step that is not final; steps.size() if all are.
  size_t current() const;
  size_t count(StepPhase phase) const;
  uint64_t bytes_done() const;
  uint64_t bytes_total() const;
  // Why the first failed step failed; empty if none did.
  std::string_view reason() const;

  static void fields(auto& self, auto& io) { io(self.id, self.kind, self.state, self.groups, self.node, self.steps); }
  bool operator==(const Plan&) const = default;
};

std::string_view to_string(PlanKind kind);
std::string_view to_string(PlanState state);
std::string_view to_string(StepPhase phase);

}  // namespace flux::ctrl
