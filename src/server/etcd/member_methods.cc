// The service Cluster, and the methods of Maintenance that are about members. The members are the nodes that have a
// door to the store, and those that have yet to start. Their ids are those of the nodes.
#include <etcd/services.pb.h>

#include "env/endpoints.h"
#include "server/etcd/membership.h"
#include "server/etcd/methods.h"

namespace flux::server::etcd {
namespace {

using Members = google::protobuf::RepeatedPtrField<etcdpb::Member>;
using WithView = std::function<void(const api::ClusterView&)>;

constexpr Micros kChangeLook = Millis(25);
constexpr Micros kChangePatience = Millis(120'000);

void with_view(const CallPtr& call, const WithView& done) {
  call->context().services.admin->cluster_part(
      {}, 0, 0, call->context().lifetime.guard([call, done](const Result<api::ClusterView>& view) {
        view.ok() ? done(*view) : call->fail(status_of(view.status()));
      }));
}

// The answer of the store also confirms the rules by which the call was admitted.
void with_cluster(const CallPtr& call, const WithView& done) {
  call->ask(store::ReadHead(), [call, done](store::Nothing&) { with_view(call, done); });
}

// The same with all changes that the controller has committed. Without a quorum, it has those that this node knows.
void with_newest_cluster(const CallPtr& call, const WithView& done) {
  Context& context = call->context();
  if (!context.facts.has_leader) return with_cluster(call, done);
  context.services.admin->catch_up(context.lifetime.guard([call, done](const Status&) { with_cluster(call, done); }));
}

api::GroupView group_of(const api::ClusterView& cluster, GroupId id) {
  const auto found = std::ranges::find(cluster.groups, id, &api::GroupView::id);
  return found != cluster.groups.end() ? *found : api::GroupView();
}

bool has_started(const api::NodeView& node) {
  return std::ranges::any_of(node.record.addresses,
                             [](const auto& each) { return each.first != api::protocol::kPeer; });
}

bool is_member(const api::NodeView& node, const DoorOptions& options) {
  const bool is_awaited = !has_started(node) && !node.record.address(api::protocol::kPeer).empty();
  return node.state != "removed" && (is_awaited || !node.record.address(options.keyspace).empty());
}

// Null if there is none.
const api::NodeView* find_member(const CallPtr& call, const api::ClusterView& cluster, uint64_t id) {
  const auto found = std::ranges::find_if(cluster.nodes, [&](const api::NodeView& node) {
    return node.record.id.value() == id && is_member(node, call->context().options);
  });
  return found != cluster.nodes.end() ? &*found : nullptr;
}

Members members_of(const CallPtr& call, const api::ClusterView& cluster) {
  const DoorOptions& options = call->context().options;
  const auto url = [](bool has_tls, std::string_view address) {
    return fmt::format("{}://{}", has_tls ? "https" : "http", address);
  };
  Members members;
  for (const api::NodeView& node : cluster.nodes) {
    if (!is_member(node, options)) continue;
    etcdpb::Member& member = *members.Add();
    member.set_id(node.record.id.value());
    member.add_peerurls(url(options.peers_have_tls, node.record.address(api::protocol::kPeer)));
    member.set_islearner(is_learner(cluster, node));
    if (!has_started(node)) continue;
    member.set_name(node.record.name);
    member.add_clienturls(url(options.has_tls, node.record.address(options.keyspace)));
  }
  return members;
}

void answer_members(const CallPtr& call, const api::ClusterView& cluster) {
  etcdpb::MemberListResponse response;
  *response.mutable_members() = members_of(call, cluster);
  call->answer(response);
}

void handle_member_list(const CallPtr& call) {
  etcdpb::MemberListRequest request;
  if (!call->parse(request)) return;
  (request.linearizable() ? with_newest_cluster : with_cluster)(call, std::bind_front(answer_members, call));
}

// --- Changes of members

// Returns false if it has ended the call.
bool check_may_change(const CallPtr& call) {
  const Context& context = call->context();
  const char* const why = !context.options.tuning.changes_members
                              ? "members are the nodes of FluxKV; change them with 'fluxctl node', or start the nodes "
                                "with --etcd-member-changes yes"
                          : context.services.admin->cluster_version() < kVersion4
                              ? "changes of members need 'fluxctl upgrade finalize'; or use 'fluxctl node'"
                              : nullptr;
  if (why != nullptr) call->fail(Error{rpc::Code::kUnimplemented, why});
  return why == nullptr;
}

using Condition = std::function<bool(const api::ClusterView&)>;

// A tool may stop a node right after an answer, so the groups must have carried the change out by then.
void await_change(const CallPtr& call, const Condition& is_done, const WithView& then, MonoTime until = {}) {
  Context& context = call->context();
  if (until == MonoTime()) until = context.loop.now() + kChangePatience;
  call->exchange()->note_written();
  // The work goes on if the client has gone, so that it leaves no node half removed.
  with_view(call, [=, &context](const api::ClusterView& cluster) {
    if (is_done(cluster)) return then(cluster);
    if (context.loop.now() >= until) return call->fail(errors::kTimedOut);
    context.loop.call_after(kChangeLook, context.lifetime.guard([=] { await_change(call, is_done, then, until); }));
  });
}

bool changes_replicas(const api::PlanView& plan) {
  return plan.state == "running" && std::ranges::any_of(plan.steps, [](const api::StepView& step) {
           return step.shard == ShardId() && step.phase != "done";
         });
}

// status_of() would call a change that waits for another one a lost leader.
rpc::CallStatus refusal_of_change(const Status& status) {
  if (status.code() != ErrorCode::kUnavailable) return status_of(status);
  return Error{rpc::Code::kUnavailable, status.message()};
}

void change_member(const CallPtr& call, api::MemberChange change, std::function<void(const Status&)> done) {
  call->context().services.admin->change_member(
      change,
      call->context().lifetime.guard([done = std::move(done)](const api::ClusterReply& reply) { done(reply.status); }));
}

std::optional<std::string> peer_address_in(const CallPtr& call, const auto& request) {
  const bool has_tls = call->context().options.peers_have_tls;
  if (request.peerurls_size() != 1 || !request.peerurls(0).starts_with(has_tls ? "https://" : "http://"))
    return std::nullopt;
  const Result<env::Address> address = env::parse_endpoint(request.peerurls(0), {has_tls, {}});
  return address.ok() ? std::optional(address->to_string()) : std::nullopt;
}

void answer_added(const CallPtr& call, const api::ClusterReply& reply) {
  if (reply.status.code() == ErrorCode::kAlreadyExists) return call->fail(errors::kPeerUrlExists);
  if (!reply.status.ok()) return call->fail(status_of(reply.status));
  call->exchange()->note_written();
  with_view(call, [call, id = reply.node.value()](const api::ClusterView& cluster) {
    etcdpb::MemberAddResponse response;
    *response.mutable_members() = members_of(call, cluster);
    const auto added = std::ranges::find(response.members(), id, &etcdpb::Member::id);
    if (added == response.members().end()) return call->fail(errors::kTimedOut);
    *response.mutable_member() = *added;
    call->answer(response);
  });
}

void handle_member_add(const CallPtr& call) {
  etcdpb::MemberAddRequest request;
  if (!call->parse(request) || !check_may_change(call)) return;
  const std::optional<std::string> address = peer_address_in(call, request);
  if (!address) return call->fail(errors::kBadMemberUrls);
  const api::AddNode node{.name = api::unstarted_name(*address),
                          .peer_address = *address,
                          .role = request.islearner() ? api::NodeRole::kReader : api::NodeRole::kVoter};
  call->ask(store::ReadHead(), [call, node](store::Nothing&) {
    call->context().services.admin->change_cluster({.request = node},
                                                   call->context().lifetime.guard(std::bind_front(answer_added, call)));
  });
}

// Makes a handler of change(call, request, cluster, the member that the request names).
template <void (*change)(const CallPtr&, const etcdpb::MemberRequest&, const api::ClusterView&, const api::NodeView&)>
void handle_for_member(const CallPtr& call) {
  etcdpb::MemberRequest request;
  if (!call->parse(request) || !check_may_change(call)) return;
  with_newest_cluster(call, [call, request](const api::ClusterView& cluster) {
    const api::NodeView* const node = find_member(call, cluster, request.id());
    node != nullptr ? change(call, request, cluster, *node) : call->fail(errors::kMemberNotFound);
  });
}

void promote(const CallPtr& call, const etcdpb::MemberRequest&, const api::ClusterView& now,
             const api::NodeView& node) {
  const NodeId id = node.record.id;
  const GroupId of_store = call->newest().position.group;
  const auto is_done = [id, of_store](const api::ClusterView& cluster) {
    constexpr size_t kSafeVoters = 3;
    const std::vector<NodeId> of_controller = group_of(cluster, kControlGroup).voters;
    return std::ranges::none_of(cluster.plans, changes_replicas) &&
           !std::ranges::contains(group_of(cluster, of_store).learners, id) &&
           (std::ranges::contains(of_controller, id) || of_controller.size() >= kSafeVoters);
  };
  // A promotion that is cancelled makes the node a learner again.
  const auto is_voter = [call, id](const api::ClusterView& cluster) {
    const api::NodeView* const member = find_member(call, cluster, id.value());
    return member != nullptr && member->role == api::NodeRole::kVoter;
  };
  const auto await = [=] {
    await_change(
        call, [=](const api::ClusterView& cluster) { return !is_voter(cluster) || is_done(cluster); },
        [=](const api::ClusterView& cluster) {
          is_voter(cluster) ? answer_members(call, cluster) : call->fail(errors::kLearnerNotReady);
        });
  };
  // A client whose first call has timed out asks again.
  if (node.role == api::NodeRole::kVoter)
    return has_started(node) && !is_done(now) ? await() : call->fail(errors::kNotLearner);
  if (!std::ranges::contains(group_of(now, of_store).learners, id)) return call->fail(errors::kLearnerNotReady);
  change_member(call, {api::MemberChange::Kind::kPromote, id}, [call, await](const Status& status) {
    if (status.ok() || status.code() == ErrorCode::kAlreadyExists) return await();
    call->fail(status.code() == ErrorCode::kPrecondition ? errors::kLearnerNotReady : refusal_of_change(status));
  });
}

void remove_drained(const CallPtr& call, NodeId id) {
  // A node that removes itself gets this reply late, so the view decides.
  Context& context = call->context();
  context.services.admin->change_cluster({.request = api::RemoveNode{id}},
                                         context.lifetime.guard([call](const api::ClusterReply& reply) {
                                           const ErrorCode code = reply.status.code();
                                           if (code != ErrorCode::kOk && code != ErrorCode::kNotFound)
                                             call->fail(status_of(reply.status));
                                         }));
  const auto is_gone = [call, id](const api::ClusterView& cluster) {
    return find_member(call, cluster, id.value()) == nullptr;
  };
  await_change(call, is_gone, std::bind_front(answer_members, call));
}

// A node that is removed learns no more of the controller, so it loses its votes first.
void drain_member(const CallPtr& call, const api::ClusterView& now, const api::NodeView& node) {
  const NodeId id = node.record.id;
  const auto is_drained = [id](const api::ClusterView& cluster) {
    return std::ranges::none_of(cluster.plans, changes_replicas) &&
           !std::ranges::contains(group_of(cluster, kControlGroup).voters, id);
  };
  const auto await = [=] { await_change(call, is_drained, [=](const auto&) { remove_drained(call, id); }); };
  if (node.state == "draining" && std::ranges::any_of(now.plans, changes_replicas)) return await();
  change_member(call, {api::MemberChange::Kind::kRemove, id}, [call, await](const Status& status) {
    if (status.ok()) return await();
    if (status.code() == ErrorCode::kNotFound) return call->fail(errors::kMemberNotFound);
    call->fail(status.code() == ErrorCode::kPrecondition ? errors::kTooFewMembers : refusal_of_change(status));
  });
}

bool is_stuck_change(const api::PlanView& plan) {
  const auto waits = [](const api::StepView& step) { return step.phase != "done" && !step.reason.empty(); };
  return (plan.kind == "change_role" || plan.kind == "drain_node") && changes_replicas(plan) &&
         std::ranges::any_of(plan.steps, waits);
}

// A promotion or a removal that waits for a dead member would keep that member from being removed, and etcd's API has
// no call that gives it up.
void remove_member(const CallPtr& call, const etcdpb::MemberRequest&, const api::ClusterView& now,
                   const api::NodeView& node) {
  const auto stuck = std::ranges::find_if(now.plans, is_stuck_change);
  const bool is_awaited = node.silent && node.role == api::NodeRole::kVoter && has_started(node);
  if (stuck == now.plans.end() || !is_awaited || node.state == "draining") return drain_member(call, now, node);
  const auto has_ended = [id = stuck->id](const api::ClusterView& cluster) {
    const auto plan = std::ranges::find(cluster.plans, id, &api::PlanView::id);
    return plan == cluster.plans.end() || (plan->state != "running" && plan->state != "cancelling");
  };
  const auto go_on = [call, node](const api::ClusterView& cluster) { drain_member(call, cluster, node); };
  Context& context = call->context();
  context.services.admin->change_cluster({.request = api::ControlPlan{stuck->id, "cancel"}},
                                         context.lifetime.guard([=](const api::ClusterReply& reply) {
                                           if (!reply.status.ok()) return call->fail(refusal_of_change(reply.status));
                                           await_change(call, has_ended, go_on);
                                         }));
}

void update(const CallPtr& call, const etcdpb::MemberRequest& request, const api::ClusterView& now,
            const api::NodeView& node) {
  const std::optional<std::string> address = peer_address_in(call, request);
  if (!address) return call->fail(errors::kBadMemberUrls);
  if (*address == node.record.address(api::protocol::kPeer)) return answer_members(call, now);
  call->fail(Error{rpc::Code::kUnimplemented, "a member announces its own URL; restart it with the new one"});
}

// --- Maintenance

void handle_status(const CallPtr& call) {
  with_cluster(call, [call](const api::ClusterView& cluster) {
    const Context& context = call->context();
    const Outcome& store = call->newest();
    const api::NodeView* const self = find_member(call, cluster, context.options.node.value());
    etcdpb::StatusResponse response;
    response.set_version(context.options.tuning.version);
    // Clients take a size of 0 for a fault.
    response.set_dbsize(static_cast<int64_t>(store.head.bytes + sizeof(store.head)));
    response.set_dbsizeinuse(response.dbsize());
    response.set_dbsizequota(static_cast<int64_t>(context.options.tuning.quota_bytes));
    response.set_leader(context.facts.has_leader ? group_of(cluster, store.position.group).leader.value() : 0);
    response.set_raftindex(store.position.index.value());
    response.set_raftappliedindex(store.position.index.value());
    response.set_raftterm(store.position.term.value());
    response.set_islearner(self != nullptr && is_learner(cluster, *self));
    if (response.leader() == 0) response.add_errors(rpc::CallStatus(errors::kNoLeader).message);
    if (context.is_full()) response.add_errors("alarm:NOSPACE");
    call->answer(response);
  });
}

// The node that the controller has chosen would otherwise ask for the leadership again.
void keep_leader(const CallPtr& call, GroupId group, NodeId leader) {
  if (call->context().services.admin->cluster_version() < kVersion4) return call->answer();
  change_member(call, {api::MemberChange::Kind::kLead, leader, group},
                [call](const Status& status) { status.ok() ? call->answer() : call->fail(status_of(status)); });
}

void handle_move_leader(const CallPtr& call) {
  etcdpb::MoveLeaderRequest request;
  if (!call->parse(request)) return;
  with_cluster(call, [call, target = request.targetid()](const api::ClusterView& cluster) {
    const api::GroupView group = group_of(cluster, call->newest().position.group);
    if (group.leader != call->context().options.node) return call->fail(errors::kNotLeader);
    const auto voter = std::ranges::find(group.voters, target, [](NodeId node) { return uint64_t{node.value()}; });
    if (voter == group.voters.end()) return call->fail(errors::kBadTransferee);
    if (*voter == group.leader) return keep_leader(call, group.id, *voter);
    call->context().services.admin->transfer_leader(
        group.id, *voter, call->context().lifetime.guard([call, id = group.id, to = *voter](const Status& status) {
          status.ok() ? keep_leader(call, id, to) : call->fail(status_of(status));
        }));
  });
}

}  // namespace

Methods member_methods() {
  using namespace etcdpb;  // NOLINT(google-build-using-namespace)
  const auto change = [](std::string_view path, std::string_view route, std::string_view action,
                         void (*handle)(const CallPtr&)) {
    return method<MemberRequest, MemberListResponse>(path, route, {kEtcdRoot, line_for_each(action), kAddsNothing},
                                                     handle);
  };
  return {
      reading(Freshness::kShown,
              method<MemberListRequest, MemberListResponse>("/etcdserverpb.Cluster/MemberList", "cluster/member/list",
                                                            {kAnyUser, kNoLine, kAddsNothing}, handle_member_list)),
      method<MemberAddRequest, MemberAddResponse>("/etcdserverpb.Cluster/MemberAdd", "cluster/member/add",
                                                  {kEtcdRoot, line_for_each("etcd member add"), kAddsNothing},
                                                  handle_member_add),
      change("/etcdserverpb.Cluster/MemberRemove", "cluster/member/remove", "etcd member remove",
             handle_for_member<remove_member>),
      change("/etcdserverpb.Cluster/MemberUpdate", "cluster/member/update", "etcd member update",
             handle_for_member<update>),
      change("/etcdserverpb.Cluster/MemberPromote", "cluster/member/promote", "etcd member promote",
             handle_for_member<promote>),
      reading(Freshness::kShown,
              method<EmptyRequest, StatusResponse>("/etcdserverpb.Maintenance/Status", "maintenance/status",
                                                   {kAnyUser, kNoLine, kAddsNothing}, handle_status)),
      reading(Freshness::kShown, method<MoveLeaderRequest, HeaderResponse>(
                                     "/etcdserverpb.Maintenance/MoveLeader", "maintenance/transfer-leadership",
                                     {kEtcdRoot, line_for_each("etcd move-leader"), kAddsNothing}, handle_move_leader)),
  };
}

}  // namespace flux::server::etcd
