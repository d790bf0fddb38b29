// The services Cluster and Maintenance. The members are the nodes that have a door to the store, by their ids.
#include <etcd/services.pb.h>

#include "server/etcd/methods.h"
#include "server/etcd/snapshot.h"

namespace flux::server::etcd {
namespace {

// Calls done(cluster, the store's group). Needs no quorum.
void with_cluster(const CallPtr& call, const auto& done) {
  call->set_serializable(true);
  call->ask(store::ReadHead(), [call, done](store::Nothing&) {
    call->context().services.admin->cluster_part(
        {}, 0, 0, call->context().lifetime.guard([call, done](const Result<api::ClusterView>& view) {
          if (!view.ok()) return call->fail(status_of(view.status()));
          const auto group = std::ranges::find(view->groups, call->newest().position.group, &api::GroupView::id);
          group != view->groups.end() ? done(*view, *group) : call->fail(errors::kNoLeader);
        }));
  });
}

void handle_member_list(const CallPtr& call) {
  call->ignore_rules();
  with_cluster(call, [call](const api::ClusterView& cluster, const api::GroupView&) {
    const DoorOptions& options = call->context().options;
    const std::string scheme = options.has_tls ? "https://" : "http://";
    etcdpb::MemberListResponse response;
    for (const api::NodeView& node : cluster.nodes) {
      const std::string_view door = node.record.address(options.keyspace);
      if (door.empty() || node.state == "removed") continue;
      etcdpb::Member& member = *response.add_members();
      member.set_id(node.record.id.value());
      member.set_name(node.record.name);
      member.add_peerurls(scheme + std::string(node.record.address(api::protocol::kPeer)));
      member.add_clienturls(scheme + std::string(door));
      member.set_islearner(node.role != api::NodeRole::kVoter);
    }
    call->answer(response);
  });
}

void refuse_member_change(const CallPtr& call) {
  call->fail(Error{rpc::Code::kUnimplemented, "members are the nodes of FluxKV; change them with 'fluxctl node'"});
}

void handle_status(const CallPtr& call) {
  call->ignore_rules();
  with_cluster(call, [call](const api::ClusterView&, const api::GroupView& group) {
    const Context& context = call->context();
    const Outcome& store = call->newest();
    etcdpb::StatusResponse response;
    response.set_version(context.options.tuning.version);
    // Clients take a size of 0 for a fault.
    response.set_dbsize(static_cast<int64_t>(store.head.bytes + sizeof(store.head)));
    response.set_dbsizeinuse(response.dbsize());
    response.set_dbsizequota(static_cast<int64_t>(context.options.tuning.quota_bytes));
    response.set_leader(context.facts.has_leader ? group.leader.value() : 0);
    response.set_raftindex(store.position.index.value());
    response.set_raftappliedindex(store.position.index.value());
    response.set_raftterm(store.position.term.value());
    if (response.leader() == 0) response.add_errors(rpc::CallStatus(errors::kNoLeader).message);
    if (context.facts.lacks_space) response.add_errors("alarm:NOSPACE");
    call->answer(response);
  });
}

void handle_move_leader(const CallPtr& call) {
  etcdpb::MoveLeaderRequest request;
  if (!call->parse(request)) return;
  with_cluster(call, [call, target = request.targetid()](const api::ClusterView&, const api::GroupView& group) {
    if (group.leader != call->context().options.node) return call->fail(errors::kNotLeader);
    const auto voter = std::ranges::find(group.voters, target, [](NodeId node) { return uint64_t{node.value()}; });
    if (voter == group.voters.end()) return call->fail(errors::kBadTransferee);
    if (*voter == group.leader) return call->answer();
    call->context().services.admin->transfer_leader(group.id, *voter,
                                                    call->context().lifetime.guard([call](const Status& status) {
                                                      status.ok() ? call->answer() : call->fail(status_of(status));
                                                    }));
  });
}

// Freed history needs no further step.
void handle_defragment(const CallPtr& call) {
  call->ask(store::ReadHead(), [call](store::Nothing&) { call->answer(); });
}

// The alarm only tells that the last put lacked space. It refuses nothing, and ends with the next put that has space.
void handle_alarm(const CallPtr& call) {
  etcdpb::AlarmRequest request;
  if (!call->parse(request)) return;
  if (request.action() == etcdpb::AlarmRequest::ACTIVATE)
    return call->fail(Error{rpc::Code::kUnimplemented, "an alarm cannot be raised"});
  const bool disarms = request.action() == etcdpb::AlarmRequest::DEACTIVATE;
  if (disarms && !call->log_in_as_root()) return;
  if (disarms) call->audit(line_for_each("etcd alarm disarm"));
  call->ask(store::ReadHead(), [call, disarms](store::Nothing&) {
    std::atomic<bool>& lacks_space = call->context().facts.lacks_space;
    etcdpb::AlarmResponse response;
    if (disarms ? lacks_space.exchange(false) : lacks_space.load()) {
      etcdpb::AlarmMember& alarm = *response.add_alarms();
      alarm.set_memberid(call->context().options.node.value());
      alarm.set_alarm(etcdpb::NOSPACE);
    }
    call->answer(response);
  });
}

void handle_health_check(const CallPtr& call) {
  constexpr std::string_view kServing = "\x08\x01";
  call->exchange()->add_message(kServing);
  call->exchange()->finish({});
}

}  // namespace

Methods maintenance_methods() {
  using namespace etcdpb;  // NOLINT(google-build-using-namespace)
  const auto plain = [](std::string_view path, std::string_view route, const Policy& policy,
                        void (*handle)(const CallPtr&)) {
    return method<EmptyRequest, HeaderResponse>(path, route, policy, handle);
  };
  return {
      method<EmptyRequest, MemberListResponse>("/etcdserverpb.Cluster/MemberList", "cluster/member/list",
                                               {kNoLogin, kNoLine, kAddsNothing}, handle_member_list),
      plain("/etcdserverpb.Cluster/MemberAdd", "cluster/member/add", {kNoLogin, kNoLine, kAddsNothing},
            refuse_member_change),
      plain("/etcdserverpb.Cluster/MemberRemove", "cluster/member/remove", {kNoLogin, kNoLine, kAddsNothing},
            refuse_member_change),
      plain("/etcdserverpb.Cluster/MemberUpdate", "cluster/member/update", {kNoLogin, kNoLine, kAddsNothing},
            refuse_member_change),
      plain("/etcdserverpb.Cluster/MemberPromote", "cluster/member/promote", {kNoLogin, kNoLine, kAddsNothing},
            refuse_member_change),
      method<EmptyRequest, StatusResponse>("/etcdserverpb.Maintenance/Status", "maintenance/status",
                                           {kNoLogin, kNoLine, kAddsNothing}, handle_status),
      method<MoveLeaderRequest, HeaderResponse>(
          "/etcdserverpb.Maintenance/MoveLeader", "maintenance/transfer-leadership",
          {kEtcdRoot, line_for_each("etcd move-leader"), kAddsNothing}, handle_move_leader),
      plain("/etcdserverpb.Maintenance/Defragment", "maintenance/defragment",
            {kEtcdRoot, line_for_each("etcd defrag"), kAddsNothing}, handle_defragment),
      method<AlarmRequest, AlarmResponse>("/etcdserverpb.Maintenance/Alarm", "maintenance/alarm",
                                          {kRightsOfRequest, line_of_request("etcd alarm disarm"), kAddsNothing},
                                          handle_alarm),
      method<EmptyRequest, HashKVResponse>("/etcdserverpb.Maintenance/Hash", "maintenance/hash",
                                           {kEtcdRoot, kNoLine, kAddsNothing}, handle_hash),
      method<HashKVRequest, HashKVResponse>("/etcdserverpb.Maintenance/HashKV", "maintenance/hashkv",
                                            {kEtcdRoot, kNoLine, kAddsNothing}, handle_hash),
      method<EmptyRequest, SnapshotResponse>("/etcdserverpb.Maintenance/Snapshot", "maintenance/snapshot",
                                             {kEtcdRoot, line_for_each("etcd snapshot save"), kAddsNothing},
                                             handle_snapshot, true),
      plain("/grpc.health.v1.Health/Check", "", {kNoLogin, kNoLine, kAddsNothing}, handle_health_check),
  };
}

}  // namespace flux::server::etcd
