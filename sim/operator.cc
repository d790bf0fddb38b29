#include "operator.h"

#include <fmt/core.h>

#include <algorithm>

#include "node/node_impl.h"

namespace flux::sim {
namespace {

// How long a request to remove a member may take to arrive.
constexpr Micros kRequestsLinger = Millis(15'000);
constexpr Micros kLook = Millis(250);

}  // namespace

bool Operator::can_lose(size_t victim, bool known_to_all) {
  if (!cluster_.up(victim) || cluster_.damaged(victim) || cluster_.hosts() >= Cluster::kHostsMax) return false;
  if (removal_asked_ != MonoTime() && world_.now() - removal_asked_ < kRequestsLinger) return false;
  size_t damaged = 1;
  // Hosts that have lost their state could create the cluster again, or go on with an old membership.
  for (size_t i = 0; i < cluster_.hosts(); ++i) damaged += cluster_.damaged(i) && !cluster_.retired(i) ? 1u : 0u;
  size_t fewest = voters_fewest_;
  const node::Identity& newest = cluster_.node(victim).identity();
  for (size_t i = 0; i < cluster_.hosts(); ++i) {
    if (cluster_.retired(i) || cluster_.damaged(i) || cluster_.node_id(i) == kNobody) continue;
    // A host that is down may know a membership that no other host knows.
    if (!cluster_.up(i)) return false;
    if (known_to_all && i != victim && !knows(i, newest)) return false;
    const node::ClusterStatePtr known = cluster_.cluster_state(i);
    // The controller may found a group there by itself, and one of two voters needs both.
    if (known->groups_by_cores && cluster_.knobs().node.replication < 3) return false;
    // Votes that change hands are not counted.
    const auto moves_votes = [](const auto& each) {
      const ctrl::Plan& plan = each.second;
      return plan.active() && (plan.kind == ctrl::PlanKind::kPromote || plan.kind == ctrl::PlanKind::kChangeRole);
    };
    if (std::ranges::any_of(known->plans, moves_votes)) return false;
    // A group that does not serve yet needs all its founders.
    for (const auto& [id, group] : cluster_.cluster_state(i)->config->groups) {
      if (group.state == ctrl::GroupState::kCreating) return false;
    }
    for (const api::GroupStatus& group : cluster_.groups(i)) {
      if (group.joint) return false;
      const auto has_quorum = [&](const std::vector<NodeId>& members) {
        const auto intact = std::count_if(members.begin(), members.end(), [&](NodeId member) {
          const std::optional<size_t> host = cluster_.host_of(member);
          return host && *host != victim && !cluster_.retired(*host) && !cluster_.damaged(*host);
        });
        return static_cast<size_t>(intact) >= members.size() / 2 + 1;
      };
      // A learner may become a voter at any time.
      std::vector<NodeId> soon = group.voters;
      soon.insert(soon.end(), group.learners.begin(), group.learners.end());
      if (!has_quorum(group.voters) || !has_quorum(soon)) return false;
      // The controller does not know of the damage, so a later plan may put the victim in the place of an intact voter.
      const auto is_damaged = [&](NodeId member) {
        const std::optional<size_t> host = cluster_.host_of(member);
        return host && cluster_.damaged(*host);
      };
      if (group.id != kControlGroup && std::ranges::any_of(group.voters, is_damaged) &&
          std::ranges::count(group.voters, newest.node) == 0) {
        std::vector<NodeId> later = group.voters;
        *std::ranges::find_if_not(later, is_damaged) = newest.node;
        if (!has_quorum(later)) return false;
      }
      // No planned change may remove a voter that the group would then need.
      const node::ClusterState::Found leaves = cluster_.cluster_state(i)->open_step([&](const ctrl::Step& step) {
        const auto* change = std::get_if<ctrl::ChangeReplica>(&step.task);
        if (change == nullptr || change->group != group.id || change->remove == kNobody) return false;
        std::vector<NodeId> left = group.voters;
        std::erase(left, change->remove);
        if (change->add != kNobody && std::find(left.begin(), left.end(), change->add) == left.end()) {
          left.push_back(change->add);
        }
        return !has_quorum(left);
      });
      if (leaves.step != nullptr) return false;
      fewest = std::min(fewest, group.voters.size());
    }
  }
  // A group may have fewer voters for a while when it changes its members.
  return !known_to_all || damaged <= fewest / 2;
}

bool Operator::knows(size_t host, const node::Identity& newest) {
  const env::testing::FakeFs& fs = cluster_.fs(host);
  const std::vector<std::string> files = fs.files();
  if (std::find(files.begin(), files.end(), "/data/peers") == files.end()) return false;
  const auto met = node::KnownPeers::decode(fs.contents("/data/peers"));
  if (!met.ok()) return false;
  const auto found = met->find(newest.node);
  return found != met->end() &&
         found->second == node::MetPeer{.store = newest.store, .boot = newest.boot, .start = newest.starts.back()};
}

void Operator::removal_asked() {
  removal_asked_ = world_.now();
  fewer_voters();
}

void Operator::fewer_voters() {
  for (size_t i = 0; i < cluster_.hosts(); ++i) {
    if (!cluster_.up(i) || cluster_.damaged(i)) continue;
    for (const api::GroupStatus& group : cluster_.groups(i)) {
      if (!group.voters.empty()) voters_fewest_ = std::min(voters_fewest_, group.voters.size() - 1);
    }
  }
}

void Operator::replace(size_t victim) {
  cluster_.damage(victim);
  const auto job = std::make_shared<Job>(Job{.victim = victim, .ask_again = MonoTime()});
  jobs_.push_back(job);
  look_later(job, Micros(static_cast<int64_t>(rng_.between(200'000, 10'000'000))));
}

void Operator::look_later(const std::shared_ptr<Job>& job, Micros delay) {
  world_.after(delay, [this, job] { look(job); });
}

void Operator::look(const std::shared_ptr<Job>& job) {
  if (do_without_standby(job) || give_up_unborn_group(job)) return look_later(job, kLook);
  // If the new host was damaged, too, that is another job.
  if (cancel_stuck_plan(job) || resume_paused_plan(job)) return look_later(job, kLook);
  if (job->fresh != SIZE_MAX && cluster_.damaged(job->fresh) && !has_replaced(*job)) {
    // The new host was damaged, so another one is needed.
    *job = {.victim = job->victim, .ask_again = world_.now() + kLook};
  }
  if (job->step != Step::kAdd && has_replaced(*job)) {
    cluster_.retire(job->victim);
    world_.say("n{} has taken the place of n{}", job->fresh + 1, job->victim + 1);
    ++replaced_;
    std::erase(jobs_, job);
    return;
  }
  // If the node that was asked has died, there is no answer. Even after an answer, the change may have been lost.
  if (world_.now() >= job->ask_again) job->step == Step::kAdd ? ask_to_add(job) : ask_to_replace(job);
  look_later(job, kLook);
}

template <typename Done>
void Operator::ask(const std::shared_ptr<Job>& job, const api::ClusterRequest& request, Done done) {
  std::vector<size_t> through;
  for (size_t i = 0; i < cluster_.hosts(); ++i) {
    if (cluster_.up(i) && !cluster_.damaged(i)) through.push_back(i);
  }
  if (through.empty()) return;
  const size_t asked = through[rng_.below(through.size())];
  job->ask_again = world_.now() + cluster_.knobs().node.request_timeout + Millis(2000);
  world_.at(world_.now(), cluster_.loop(asked), [this, asked, request, done = std::move(done)]() mutable {
    cluster_.node(asked).admin(0).change_cluster(
        {.request = request, .expected = {}}, [this, done = std::move(done)](const api::ClusterReply& reply) mutable {
          world_.after(Micros(0), [done = std::move(done), reply]() mutable { done(reply); });
        });
  });
}

const api::Topology& Operator::topology() {
  return cluster_.invariants().of(kControlGroup).replay().control().topology;
}

bool Operator::do_without_standby(const std::shared_ptr<Job>& job) {
  if (topology().role_of(cluster_.node_id(job->victim)) != api::NodeRole::kStandby) return false;
  const auto is_bound = [this](GroupId group) {
    const std::optional<size_t> leader = cluster_.leader(group);
    return leader && cluster_.replica(*leader, group)->core().membership().is_bound();
  };
  if (std::ranges::none_of(cluster_.all_groups(), is_bound)) return false;
  if (world_.now() < job->ask_again) return true;
  force_asked();
  ask(job, api::SetMode{.is_forced = true}, [this, job](const api::ClusterReply& reply) {
    world_.say("async without the damaged n{}: {}", job->victim + 1, reply.status.to_string());
    job->ask_again = world_.now() + Millis(1'000);
  });
  return true;
}

void Operator::ask_to_add(const std::shared_ptr<Job>& job) {
  if (job->fresh == SIZE_MAX) job->fresh = cluster_.add_host();
  const api::AddNode request{.name = fmt::format("n{}", job->fresh + 1),
                             .peer_address = address_of(job->fresh, Port::kPeer).to_string(),
                             .role = topology().role_of(cluster_.node_id(job->victim))};
  ask(job, request, [this, job](const api::ClusterReply& reply) {
    world_.say("n{} in place of n{}: {}", job->fresh + 1, job->victim + 1, reply.status.to_string());
    if (job->step != Step::kAdd) return;
    if (!reply.status.ok() && reply.status.code() != ErrorCode::kAlreadyExists) {
      job->ask_again = world_.now() + kLook;
      return;
    }
    job->step = Step::kReplace;
    job->ask_again = world_.now() + kLook;
    cluster_.join(job->fresh);
  });
}

void Operator::ask_to_replace(const std::shared_ptr<Job>& job) {
  // The id of the new node is known only after it has joined.
  job->ask_again = world_.now() + kLook;
  if (!cluster_.up(job->fresh)) return;
  fewer_voters();
  ask(job, api::ReplaceNode{.node = cluster_.node_id(job->victim), .by = cluster_.node_id(job->fresh)},
      [this, job, fresh = job->fresh](const api::ClusterReply& reply) {
        if (job->fresh != fresh || job->step == Step::kAdd) return;  // another host was chosen meanwhile
        world_.say("replacement of the damaged n{}: {}", job->victim + 1, reply.status.to_string());
        // If it was refused, an earlier attempt may have succeeded, or another plan is in the way for a while.
        if (reply.status.ok()) job->step = Step::kWait;
        job->ask_again = world_.now() + kLook;
        // No node can take the victim's replicas: add one more host.
        if (reply.status.code() == ErrorCode::kPrecondition && ++job->refusals % 20 == 0 &&
            cluster_.count_in_use() < Cluster::kMembersMax) {
          job->fresh = SIZE_MAX;
          job->step = Step::kAdd;
        }
      });
}

bool Operator::cancel_stuck_plan(const std::shared_ptr<Job>& job) {
  const std::optional<size_t> leader = cluster_.leader(kControlGroup);
  if (!leader) return false;
  const node::ClusterState::Found stuck = cluster_.cluster_state(*leader)->open_step([&](const ctrl::Step& step) {
    const auto is_damaged = [&](NodeId node) {
      const std::optional<size_t> host = cluster_.host_of(node);
      return host && cluster_.damaged(*host);
    };
    if (const auto* over = std::get_if<ctrl::SwitchVoters>(&step.task))
      return step.phase != ctrl::StepPhase::kSettling && std::ranges::any_of(over->voters, is_damaged);
    const auto* change = std::get_if<ctrl::ChangeReplica>(&step.task);
    return change != nullptr && change->add != kNobody && step.phase != ctrl::StepPhase::kUndoing &&
           is_damaged(change->add);
  });
  if (stuck.plan == nullptr || stuck.plan->state == ctrl::PlanState::kCancelling) return false;
  if (world_.now() >= job->ask_again) {
    ask(job, api::ControlPlan{.plan = stuck.plan->id.value(), .verb = "cancel"}, [this](const api::ClusterReply&) {
      // The next plan for the same host might use the same damaged one. So let chance decide who asks first: once
      // the other host has been replaced, nothing goes there.
      for (const std::shared_ptr<Job>& each : jobs_) {
        each->ask_again = world_.now() + Micros(static_cast<int64_t>(rng_.between(250'000, 5'000'000)));
      }
    });
  }
  return true;
}

// Another operator may have paused the plan, and forgotten it.
bool Operator::resume_paused_plan(const std::shared_ptr<Job>& job) {
  if (world_.now() < job->ask_again) return false;
  for (const auto& [id, plan] : cluster_.invariants().of(kControlGroup).replay().control().plans) {
    if (plan.state != ctrl::PlanState::kPaused) continue;
    job->ask_again = world_.now() + kLook;
    ask(job, api::ControlPlan{.plan = id.value(), .verb = "resume"}, [](const api::ClusterReply&) {});
    return true;
  }
  return false;
}

bool Operator::give_up_unborn_group(const std::shared_ptr<Job>& job) {
  const std::optional<size_t> leader = cluster_.leader(kControlGroup);
  if (!leader) return false;
  for (const auto& [id, group] : cluster_.cluster_state(*leader)->config->groups) {
    if (group.state != ctrl::GroupState::kCreating || !group.has(cluster_.node_id(job->victim))) continue;
    if (world_.now() >= job->ask_again) {
      world_.say("group {} cannot begin without n{}: given up", id, job->victim + 1);
      ask(job, api::RemoveGroup{id}, [this, job](const api::ClusterReply&) { job->ask_again = world_.now() + kLook; });
    }
    return true;
  }
  return false;
}

bool Operator::has_replaced(const Job& job) {
  const std::optional<size_t> leader = cluster_.leader(kControlGroup);
  if (!leader) return false;
  const ctrl::Node* gone = cluster_.cluster_state(*leader)->config->node(cluster_.node_id(job.victim));
  if (gone == nullptr || gone->state != ctrl::NodeState::kRemoved) return false;
  const std::vector<NodeId> members = cluster_.group(*leader, kControlGroup)->voters;
  return std::count(members.begin(), members.end(), cluster_.node_id(job.victim)) == 0;
}

std::string Operator::to_text() const {
  std::string text;
  for (const auto& job : jobs_) {
    text += fmt::format(", n{} {}", job->victim + 1,
                        job->step == Step::kAdd       ? fmt::format("has no replacement yet, n{}", job->fresh + 1)
                        : job->step == Step::kReplace ? fmt::format("is to be replaced by n{}", job->fresh + 1)
                                                      : fmt::format("is being replaced by n{}", job->fresh + 1));
  }
  return text.empty() ? "no host needs a replacement" : text.substr(2);
}

}  // namespace flux::sim
