// The methods of the service Maintenance that are about the store.
#include <etcd/services.pb.h>

#include "server/etcd/corruption.h"
#include "server/etcd/methods.h"
#include "server/etcd/snapshot.h"
#include "server/etcd/space.h"

namespace flux::server::etcd {
namespace {

// Freed history needs no further step.
void handle_defragment(const CallPtr& call) {
  call->ask(store::ReadHead(), [call](store::Nothing&) { call->answer(); });
}

// The alarm only tells that puts lack space, and ends by itself. So it stays if a client disarms it too early.
void answer_alarms(const CallPtr& call, bool was_full) {
  look_for_space(call->context(), [call, was_full] {
    look_for_corruption(call->context(), [call, was_full](bool is_corrupt) {
      etcdpb::AlarmResponse response;
      const auto add = [&](etcdpb::AlarmType type) {
        etcdpb::AlarmMember& alarm = *response.add_alarms();
        alarm.set_memberid(call->context().options.node.value());
        alarm.set_alarm(type);
      };
      if (was_full || call->context().is_full()) add(etcdpb::NOSPACE);
      if (is_corrupt) add(etcdpb::CORRUPT);
      call->answer(response);
    });
  });
}

void handle_alarm(const CallPtr& call) {
  etcdpb::AlarmRequest request;
  if (!call->parse(request)) return;
  if (request.action() == etcdpb::AlarmRequest::ACTIVATE)
    return call->fail(Error{rpc::Code::kUnimplemented, "an alarm cannot be raised"});
  const bool disarms = request.action() == etcdpb::AlarmRequest::DEACTIVATE;
  if (disarms && !call->log_in_as_root()) return;
  if (disarms) call->audit(line_for_each("etcd alarm disarm"));
  call->ask(store::ReadHead(), [call, disarms](store::Nothing&) {
    Facts& facts = call->context().facts;
    facts.bytes = call->newest().head.bytes;
    if (disarms) facts.space_known_until = MonoTime();
    answer_alarms(call, disarms && facts.lacks_space);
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
      plain("/etcdserverpb.Maintenance/Defragment", "maintenance/defragment",
            {kEtcdRoot, line_for_each("etcd defrag"), kAddsNothing}, handle_defragment),
      method<AlarmRequest, AlarmResponse>("/etcdserverpb.Maintenance/Alarm", "maintenance/alarm",
                                          {kRightsOfRequest, line_of_request("etcd alarm disarm"), kAddsNothing},
                                          handle_alarm),
      reading(Freshness::kBest,
              method<EmptyRequest, HashKVResponse>("/etcdserverpb.Maintenance/Hash", "maintenance/hash",
                                                   {kEtcdRoot, kNoLine, kAddsNothing}, handle_hash)),
      reading(Freshness::kBest,
              method<HashKVRequest, HashKVResponse>("/etcdserverpb.Maintenance/HashKV", "maintenance/hashkv",
                                                    {kEtcdRoot, kNoLine, kAddsNothing}, handle_hash)),
      reading(Freshness::kBest,
              method<EmptyRequest, SnapshotResponse>("/etcdserverpb.Maintenance/Snapshot", "maintenance/snapshot",
                                                     {kEtcdRoot, line_for_each("etcd snapshot save"), kAddsNothing},
                                                     handle_snapshot, true)),
      plain("/grpc.health.v1.Health/Check", "", {kNoLogin, kNoLine, kAddsNothing}, handle_health_check),
  };
}

}  // namespace flux::server::etcd
