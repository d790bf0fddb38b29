#include "node/peer_server.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "api/request_codec.h"
#include "base/entropy.h"
#include "base/log.h"
#include "base/portion.h"
#include "base/probe.h"
#include "node/busy_notices.h"
#include "node/control/cluster_view.h"
#include "node/control/shard_source.h"
#include "node/upkeep/monitor_service.h"
#include "node/upkeep/replication_service.h"
#include "raft/message_codec.h"

namespace flux::node {
namespace {

using Connection = std::shared_ptr<net::PeerConnection>;

// The size of answers that another node has yet to take. Above it, reads are refused.
constexpr size_t kUnsentBytesMax = 64_MiB;

// Answers a call, from any loop. `made_on` is the loop on which the answer will be made; null: unknown. If the
// connection belongs to the same loop, the answer is sent at once.
class Answer {
 public:
  Answer(const Connection& connection, uint64_t request_id, const env::Loop* made_on = nullptr)
      : connection_(connection),
        loop_(&connection->loop()),
        is_made_there_(made_on == loop_),
        request_id_(request_id) {}

  void operator()(std::string body) const { send(std::move(body), SIZE_MAX); }
  // Answers a read, unless the other node has much to take already. Then that node tries again later.
  void read(std::string body) const { send(std::move(body), waiting_budget(kUnsentBytesMax)); }
  void status(const Status& status) const {
    std::string body;
    encode_status(body, status);
    (*this)(std::move(body));
  }

 private:
  void send(std::string body, size_t unsent_max) const {
    auto task = [connection = connection_, id = request_id_, unsent_max, body = std::move(body)]() mutable {
      const Connection alive = connection.lock();
      if (alive == nullptr) return;
      if (alive->unsent_bytes() > unsent_max) {
        FLUX_PROBE("a node does not take its answers fast enough");
        body.clear();
        (void)api::OwnedReadReply::encode({.status = Status(ErrorCode::kUnavailable, "too many answers wait")}, body);
      }
      alive->reply(id, body);
    };
    is_made_there_ ? task() : loop_->post(std::move(task));
  }

  std::weak_ptr<net::PeerConnection> connection_;
  env::Loop* loop_;
  bool is_made_there_;
  uint64_t request_id_;
};

// The sender has waited for its own memory, but knows nothing of this node's.
Status claim_memory(const Admission& admission, std::string_view request, MonoTime now,
                    std::unique_ptr<MemoryRoom::Claim>& claim) {
  if (request.size() <= api::kUnclaimedBytesMax || is_inner_step(request)) return {};
  claim = std::make_unique<MemoryRoom::Claim>(admission.room());
  return claim->insist(api::kCopiesOfValue * request.size(), 2 * request.size(), now);  // also in the link's buffer
}

// Returns a callback that answers with a status, and after OK with the text.
auto with_status(auto answer) {
  return [answer = std::move(answer)](const Result<std::string>& result) {
    std::string body;
    encode_status(body, result.status());
    if (result.ok()) body += *result;
    answer(std::move(body));
  };
}

}  // namespace

Result<net::Hello> PeerServer::greet(const net::Hello& theirs) {
  net::Hello ours = hello_of(shared_.identity, shared_.options, theirs.channel);
  if (theirs.protocol != net::kProtocolVersion) {
    return Status(ErrorCode::kUnsupported,
                  fmt::format("peer protocol {} is not supported, only {}; upgrade the older node", theirs.protocol,
                              net::kProtocolVersion));
  }
  ours.versions = shared_.pin.range();
  ours.recovery = shared_.known_peers.fence().value();
  FLUX_RETURN_IF_ERROR(shared_.pin.check(theirs));
  // A node without an identity may ask for one, and nothing else.
  if (theirs.node == kNobody && theirs.cluster == net::ClusterId(0)) return ours;
  if (theirs.cluster != shared_.identity.cluster) {
    return Status(ErrorCode::kPrecondition,
                  fmt::format("'{}' belongs to cluster {:016x}, this is cluster {:016x}; check --initial-cluster and "
                              "--data-dir of both nodes",
                              theirs.name, theirs.cluster.value(), shared_.identity.cluster.value()));
  }
  if (theirs.node == shared_.identity.node) {
    return Status(ErrorCode::kPrecondition,
                  fmt::format("node {} is this node itself; was its data directory copied?", theirs.node));
  }
  const std::optional<api::NodeRecord> known = shared_.registry.find(theirs.node);
  // This node may have restarted, and not yet applied the start of a member, which gave that its name.
  if (known && known->name != theirs.name && !api::is_unstarted(known->name)) {
    return Status(ErrorCode::kPrecondition,
                  fmt::format("node {} of this cluster is '{}', not '{}'", theirs.node, known->name, theirs.name));
  }
  if (theirs.excluded != kNobody) {
    on_superseded(theirs);
    return Status(ErrorCode::kPrecondition, "the sender has gone on without a node at this address");
  }
  FLUX_RETURN_IF_ERROR(check_member(theirs));
  FLUX_RETURN_IF_ERROR(shared_.known_peers.admit(theirs));
  FLUX_RETURN_IF_ERROR(shared_.pin.admit(theirs));
  // An unknown node was added while this node was away, or this node has restarted and not yet applied the addition.
  // The other node may lead group 0, or have the vote that is missing there. So this node must talk to it to learn
  // more. The same is true for a known node that has moved to another address.
  shared_.registry.greeted(theirs.node, theirs.name, theirs.peer_address);
  return ours;
}

// Two nodes that were promoted apart from each other have the same number, and neither gives way.
void PeerServer::on_superseded(const net::Hello& theirs) {
  KnownPeers& known = shared_.known_peers;
  const api::TimelineId later(theirs.recovery);
  if (theirs.excluded != shared_.identity.node || known.is_superseded()) return;
  if (Fence::number_of(later) <= Fence::number_of(known.fence())) return;
  log::error("node {} ('{}') serves timeline {:016x}, which has removed this node -> refusing all requests for good",
             theirs.node, theirs.name, theirs.recovery);
  if (const Status stored = known.supersede(later); !stored.ok())
    log::error("cannot write the recovery file: {}", stored.message());
  for (size_t i = 0; i < workers_.size(); ++i) {
    Worker& worker = workers_.at(i);
    worker.loop().post([&worker] { worker.set_cluster_state(worker.cluster_state()); });
  }
}

// Called again at every ping. Otherwise a node that is removed while it is connected would not learn of it.
Status PeerServer::check_member(const net::Hello& theirs) {
  FLUX_RETURN_IF_ERROR(shared_.known_peers.check_fence(theirs));
  if (!shared_.registry.removed(theirs.node)) return shared_.pin.check(theirs);
  return {ErrorCode::kPrecondition, fmt::format("node {} ('{}') is not a member of this cluster; add it with "
                                                "'fluxctl node add'",
                                                theirs.node, theirs.name)};
}

Status PeerServer::on_peer_message(const Connection& connection, const net::FrameMessage& message) {
  const NodeId from = connection->peer().node;
  const auto type = static_cast<PeerMessage>(message.type);
  if (from == kNobody && type != PeerMessage::kJoin && type != PeerMessage::kEnroll) {
    return Status(ErrorCode::kPrecondition, "a node without identity may only ask to join");
  }
  // The connection may be older than the fence.
  if (from != kNobody) FLUX_RETURN_IF_ERROR(shared_.known_peers.check_fence(connection->peer()));
  shared_.registry.traffic().add_received(message.body.size());
  switch (type) {
    case PeerMessage::kRaft:
      return on_raft(connection, message.body);
    case PeerMessage::kWrite:
    case PeerMessage::kWriteInLane:
      return on_write(connection, message);
    case PeerMessage::kOutcomes:
      return on_outcomes(connection, message);
    case PeerMessage::kRoutedRead:
      return on_routed_read(connection, message);
    case PeerMessage::kShardPull:
      return on_shard_pull(connection, message);
    case PeerMessage::kShardRelease:
      return on_shard_release(connection, message);
    case PeerMessage::kLeave:
      return on_leave(connection, message);
    case PeerMessage::kLoadReport:
      return on_load_report(connection, message);
    case PeerMessage::kEviction:
      return on_eviction(connection, message);
    case PeerMessage::kDisk:
      return on_disk(connection, message);
    case PeerMessage::kBusy:
      if (message.body == kLongEntryNotice) {
        shared_.admission.grace().note_long_entry(connection->loop().now(), shared_.options.request_timeout.get());
      } else {
        tell_replicas(workers_, {.node = from});
      }
      connection->reply(message.request_id, {});
      return {};
    case PeerMessage::kClock: {
      std::string body;
      Encoder(body).u64(connection->loop().wall_now().value());
      connection->reply(message.request_id, body);
      return {};
    }
    case PeerMessage::kTransfer:
      return on_transfer(connection, message);
    case PeerMessage::kSnapshotOpen:
      return on_snapshot_open(connection, message);
    case PeerMessage::kSnapshotChunk:
      return on_snapshot_chunk(connection, message);
    case PeerMessage::kJoin:
      return on_join(connection, message);
    case PeerMessage::kEnroll:
      return on_enroll(connection, message);
    case PeerMessage::kQuotas:
      return on_upkeep(connection, message, *upkeep_.quotas);
    case PeerMessage::kVersions:
      return on_versions(connection, message);
    case PeerMessage::kBackup:
    case PeerMessage::kBackupData:
      return on_upkeep(connection, message, *upkeep_.backup);
    case PeerMessage::kScrub:
      return on_upkeep(connection, message, *upkeep_.scrub);
    case PeerMessage::kReplication:
      return on_upkeep(connection, message, *upkeep_.replication);
    case PeerMessage::kReport:
      return on_upkeep(connection, message, *upkeep_.monitor);
    case PeerMessage::kDoor:
      return on_door_call(connection, message);
    case PeerMessage::kBroadcast:
      return on_broadcast(connection, message.body);
  }
  return Status(ErrorCode::kUnsupported, fmt::format("message type {} is not known to this version", message.type));
}

Status PeerServer::on_raft(const Connection& connection, std::string_view body) {
  Decoder decoder(body);
  const auto group = decoder.id<GroupId>();
  FLUX_TRY(raft::Message message, raft::decode(decoder.raw(decoder.remaining())));
  if (message.from != connection->peer().node || message.to != shared_.identity.node) {
    return Status(ErrorCode::kCorruption, "a consensus message names another sender or receiver");
  }
  workers_.on_owner(group, connection->loop(), [this, group, message = std::move(message)]() mutable {
    if (Replica* const replica = workers_.owner(group).find(group)) replica->receive(std::move(message));
  });
  return {};
}

Status PeerServer::on_write(const Connection& connection, const net::FrameMessage& message) {
  Decoder decoder(message.body);
  const auto group_id = decoder.id<GroupId>();
  const auto only_in = decoder.id<Term>();
  // Each node numbers its own lanes. If two get the same number here, one only waits for the other.
  const bool has_lane = static_cast<PeerMessage>(message.type) == PeerMessage::kWriteInLane;
  const uint64_t lane = has_lane ? decoder.varint() ^ (uint64_t{connection->peer().node.value()} << 48) : 0;
  std::string request(decoder.raw(decoder.remaining()));
  FLUX_TRY(const bool erases_only, api::check_request(request));
  std::string_view left = request;
  if (!api::take_origin(left)) return Status(ErrorCode::kCorruption, "a forwarded write has no origin");
  const Answer answer(connection, message.request_id, &workers_.owner(group_id).loop());
  auto submit = [this, group_id, answer, erases_only, only_in, lane, request = std::move(request)]() mutable {
    Worker& worker = workers_.owner(group_id);
    env::Loop& loop = worker.loop();
    Replica* const replica = worker.find(group_id);
    // Until this node has seen the end of a recovery, a write would get a position on the old timeline.
    const bool is_here = replica != nullptr && (group_id == kControlGroup || !worker.is_recovering());
    std::unique_ptr<MemoryRoom::Claim> claim;
    Status status = is_here ? Status() : Status(ErrorCode::kNotLeader, "no such group here");
    if (is_here && !erases_only) status = claim_memory(shared_.admission, request, loop.now(), claim);
    auto done = [this, answer, &loop, began = loop.now(), claim = std::move(claim),
                 trace = api::trace_of(request)](const api::WriteReply& reply) {
      std::string body;
      api::encode_results(body, reply);
      api::append_lineage(body, reply.position, reply.parts);
      answer(std::move(body));
      if (trace) report_trace(loop, began, *trace, reply);
    };
    if (!status.ok()) return done({.status = std::move(status)});
    replica->writes().submit({.request = std::move(request),
                              .waiter = {.done = std::move(done),
                                         .deadline = loop.now() + shared_.options.request_timeout.get(),
                                         .only_in = only_in,
                                         .may_reroute = false,
                                         .order = {.lane = lane}}},
                             erases_only);
  };
  workers_.on_owner(group_id, connection->loop(), std::move(submit));
  return {};
}

void PeerServer::report_trace(env::Loop& loop, MonoTime began, const TraceContext& trace,
                              const api::WriteReply& reply) const {
  api::RequestLog* const requests = shared_.world.requests;
  if (requests == nullptr || !requests->has_traces()) return;
  requests->finished({.door = "peer",
                      .command = "write for another node",
                      .outcome = reply.status.code(),
                      .began = began,
                      .ended = loop.precise_now(),
                      .at = loop.wall_now(),
                      .stages = reply.stages,
                      .parent = trace,
                      .span = random_id()});
}

Status PeerServer::on_outcomes(const Connection& connection, const net::FrameMessage& message) {
  FLUX_TRY(const OutcomesCall call, read_fields<OutcomesCall>(message.body, "a question about outcomes"));
  const Answer answer(connection, message.request_id);
  workers_.on_owner(call.group, connection->loop(), [this, call, from = connection->peer().node, answer] {
    Replica* replica = workers_.owner(call.group).find(call.group);
    if (replica == nullptr || !replica->running()) {
      return answer.status(Status(ErrorCode::kUnavailable, "no replica of the group runs here"));
    }
    std::string body;
    encode_status(body, {});
    body += write_fields(OutcomesReply{.leader = replica->core().leader(),
                                       .term = replica->core().term(),
                                       .applied = replica->state_machine().applied(),
                                       .forgotten_through = replica->writes().outcomes().forgotten_through(),
                                       .outcomes = replica->writes().outcomes().of(from, call.first, call.last)});
    answer(std::move(body));
  });
  return {};
}

Status PeerServer::on_routed_read(const Connection& connection, const net::FrameMessage& message) {
  Decoder decoder(message.body);
  const auto group_id = decoder.id<GroupId>();
  const Answer answer(connection, message.request_id, &workers_.owner(group_id).loop());
  auto done = [answer](const api::ReadReply& reply) {
    std::string body;
    if (Status status = api::OwnedReadReply::encode(reply, body); !status.ok()) {
      body.clear();
      (void)api::OwnedReadReply::encode({.status = std::move(status)}, body);
    } else if (reply.status.ok()) {
      api::append_lineage(body, reply.position, {});
    }
    answer.read(std::move(body));
  };
  FLUX_TRY(WaitingRead read, WaitingRead::decode(decoder.raw(decoder.remaining()), done, MonoTime()));
  read.may_reroute = false;
  workers_.on_owner(group_id, connection->loop(), [this, group_id, read = std::move(read)]() mutable {
    read.deadline = workers_.owner(group_id).loop().now() + shared_.options.request_timeout.get();
    Replica* replica = workers_.owner(group_id).find(group_id);
    if (replica == nullptr || !replica->has_state()) {
      return read.done({.status = Status(ErrorCode::kNotLeader, "no such group here")});
    }
    replica->reads().submit(std::move(read));
  });
  return {};
}

Status PeerServer::on_shard_pull(const Connection& connection, const net::FrameMessage& message) {
  Decoder decoder(message.body);
  const auto group_id = decoder.id<GroupId>();
  FLUX_TRY(kv::ExportRequest request, kv::decode_export_request(decoder.raw(decoder.remaining())));
  // The answer must fit into a frame.
  request.bytes_max = std::min<size_t>(request.bytes_max, 4_MiB);
  const Answer answer(connection, message.request_id);
  workers_.on_owner(group_id, connection->loop(), [this, group_id, request = std::move(request), answer] {
    Replica* replica = workers_.owner(group_id).find(group_id);
    if (replica == nullptr) return answer.status(Status(ErrorCode::kNotLeader, "no such group here"));
    export_shard(*replica, shared_.options.limits, request, [answer](const Result<kv::ShardChunk>& chunk) {
      if (!chunk.ok()) return answer.status(chunk.status());
      std::string body;
      encode_status(body, {});
      body += kv::encode(*chunk);
      answer(std::move(body));
    });
  });
  return {};
}

Status PeerServer::on_shard_release(const Connection& connection, const net::FrameMessage& message) {
  FLUX_TRY(const ReleaseCall call, read_fields<ReleaseCall>(message.body, "a call to release a shard"));
  const Answer answer(connection, message.request_id);
  workers_.on_owner(call.group, connection->loop(), [this, call, answer] {
    Replica* replica = workers_.owner(call.group).find(call.group);
    if (replica == nullptr) return answer.status(Status(ErrorCode::kNotLeader, "no such group here"));
    propose_release(*replica, call.shard, call.num, [answer](const Status& status) { answer.status(status); });
  });
  return {};
}

Status PeerServer::on_leave(const Connection& connection, const net::FrameMessage& message) {
  Decoder decoder(message.body);
  const auto id = decoder.id<GroupId>();
  FLUX_RETURN_IF_ERROR(decoder.finish("a request to leave a group"));
  const Answer answer(connection, message.request_id);
  workers_.on_owner(id, connection->loop(), [this, id, from = connection->peer().node, answer] {
    const Replica* replica = workers_.owner(id).find(id);
    if (replica == nullptr || !replica->leads()) return answer.status(Status(ErrorCode::kNotLeader, "not the leader"));
    if (replica->core().membership().contains(from)) {
      return answer.status(Status(ErrorCode::kPrecondition, fmt::format("node {} is a member", from)));
    }
    std::string body;
    encode_status(body, Status());
    Encoder(body).id(replica->core().term());
    answer(std::move(body));
  });
  return {};
}

Status PeerServer::on_load_report(const Connection& connection, const net::FrameMessage& message) {
  FLUX_TRY(LoadReport report, decode_load_report(message.body));
  const Answer answer(connection, message.request_id);
  workers_.on_owner(kControlGroup, connection->loop(), [this, answer, report = std::move(report)] {
    controller_.on_load(report);
    answer.status({});
  });
  return {};
}

Status PeerServer::on_disk(const Connection& connection, const net::FrameMessage& message) {
  FLUX_TRY(const DiskNotice notice, read_fields<DiskNotice>(message.body, "a notice about a disk"));
  const Micros lasts = notice.is_short ? DiskNotice::kHoldsFor : Micros(0);
  shared_.admission.note_short_peer(connection->peer().node, connection->loop().now() + lasts, notice.free_bytes);
  Answer(connection, message.request_id).status({});
  return {};
}

Status PeerServer::on_eviction(const Connection& connection, const net::FrameMessage& message) {
  FLUX_TRY(EvictionReport report, read_fields<EvictionReport>(message.body, "a report for eviction"));
  const GroupId group = report.group;
  const Answer answer(connection, message.request_id);
  workers_.on_owner(group, connection->loop(), [this, answer, report = std::move(report)] {
    workers_.owner(report.group).eviction().on_report(report);
    answer.status({});
  });
  return {};
}

Status PeerServer::on_transfer(const Connection& connection, const net::FrameMessage& message) {
  FLUX_TRY(const TransferCall call, read_fields<TransferCall>(message.body, "a transfer call"));
  const Answer answer(connection, message.request_id);
  workers_.on_owner(call.group, connection->loop(), [this, call, answer] {
    workers_.owner(call.group).transfer(call.group, call.target, [answer](const Status& status) {
      answer.status(status);
    });
  });
  return {};
}

Status PeerServer::on_snapshot_open(const Connection& connection, const net::FrameMessage& message) {
  FLUX_TRY(const SnapshotOpen open, read_fields<SnapshotOpen>(message.body, "a snapshot announcement"));
  const Answer answer(connection, message.request_id);
  const NodeId from = connection->peer().node;
  Result<uint64_t> offset = shared_.snapshots.open_incoming(from, open);
  // RocksDB makes tables of the file before the old ones go, and a disk that fills then would stop the node.
  if (offset.ok() && shared_.options.engine == EngineKind::kRocksDb) {
    const Result<uint64_t> free = shared_.world.fs.free_bytes(shared_.options.data_dir);
    if (free.ok() && *free / 2 + *offset / 2 < open.bytes) {
      FLUX_PROBE("the tables of a snapshot would not fit");
      offset = Status(
          ErrorCode::kNoSpace,
          fmt::format("a snapshot of {} bytes and its tables do not fit into the {} free bytes", open.bytes, *free));
    }
  }
  if (!offset.ok()) {
    log::warn("group {}: snapshot {} from node {} is refused: {}", open.group, open.last, from,
              offset.status().to_string());
    answer.status(offset.status());
    return {};
  }
  std::string body;
  encode_status(body, {});
  Encoder(body).varint(*offset);
  answer(std::move(body));
  return {};
}

Status PeerServer::on_snapshot_chunk(const Connection& connection, const net::FrameMessage& message) {
  FLUX_TRY(const SnapshotChunk chunk, read_fields<SnapshotChunk>(message.body, "a snapshot chunk"));
  const Answer answer(connection, message.request_id);
  const Result<bool> complete = shared_.snapshots.receive(chunk);
  if (!complete.ok() || !*complete) {
    answer.status(complete.ok() ? Status() : complete.status());
    return {};
  }
  workers_.on_owner(chunk.group, connection->loop(), [this, group = chunk.group, last = chunk.last, answer] {
    workers_.owner(group).transfers().on_complete(group, last,
                                                  [answer](const Status& status) { answer.status(status); });
  });
  return {};
}

Status PeerServer::on_join(const Connection& connection, const net::FrameMessage& message) {
  FLUX_TRY(const JoinCall call, read_fields<JoinCall>(message.body, "a join call"));
  if (call.name != connection->peer().name) {
    return Status(ErrorCode::kPrecondition,
                  fmt::format("'{}' asks to join as '{}'", connection->peer().name, call.name));
  }
  const Answer answer(connection, message.request_id);
  // The new node would get the fence without being a survivor. With this code it does not found a cluster either.
  if (shared_.known_peers.stored_fence().is_open()) {
    answer.status({ErrorCode::kNotFound, "the cluster takes no node until 'fluxctl recover' has ended"});
    return {};
  }
  JoinReply reply{.cluster = shared_.identity.cluster,
                  .node = kNobody,
                  .nodes = shared_.registry.all(),
                  .met = shared_.known_peers.all()};
  reply.met[shared_.identity.node] = {.store = shared_.identity.store,
                                      .boot = shared_.identity.boot,
                                      .start = shared_.identity.starts.empty() ? 0 : shared_.identity.starts.back()};
  for (const api::NodeRecord& record : reply.nodes) {
    // Takes the highest id: a node that is being removed may still have this name.
    if (record.name == call.name) reply.node = record.id;
  }
  if (reply.node == kNobody) {
    answer.status(
        Status(ErrorCode::kNotFound,
               fmt::format("no node called '{}' has been added to this cluster; run 'fluxctl node add {}=HOST:"
                           "PORT' first, or start it with --join-as",
                           call.name, call.name)));
    return {};
  }
  std::string body;
  encode_status(body, {});
  body += write_fields(reply);
  answer(std::move(body));
  return {};
}

Status PeerServer::on_enroll(const Connection& connection, const net::FrameMessage& message) {
  FLUX_TRY(const EnrollCall call, read_fields<EnrollCall>(message.body, "a call to enroll"));
  FLUX_RETURN_IF_ERROR(env::Address::parse(call.node.peer_address).status());
  const bool is_known = std::ranges::count(shared_.registry.all(), call.node.name, &api::NodeRecord::name) > 0;
  if (is_known || call.node.name != connection->peer().name || shared_.known_peers.stored_fence().is_open()) {
    const std::string plain = write_fields(JoinCall{call.node.name});
    net::FrameMessage join = message;
    join.body = plain;
    return on_join(connection, join);
  }
  const Answer answer(connection, message.request_id);
  workers_.on_owner(kControlGroup, connection->loop(), [this, call, from = connection->address(), answer] {
    const Result<ctrl::Command> add = command_to_enroll(call.node, *controller_.cluster_state());
    if (!add.ok()) return answer.status(add.status());
    controller_.submit_and_see(*add, [&world = shared_.world, call, from, answer](const ctrl::Outcome& outcome) {
      if (world.on_enrolled) world.on_enrolled(call.node, from, outcome.status);
      answer.status(outcome.status.ok() ? Status(ErrorCode::kUnavailable, "the node was added; ask again")
                                        : outcome.status);
    });
  });
  return {};
}

Status PeerServer::on_versions(const Connection& connection, const net::FrameMessage& message) {
  FLUX_TRY(const VersionCall call, read_fields<VersionCall>(message.body, "a version call"));
  const Answer answer(connection, message.request_id);
  workers_.on_owner(kControlGroup, connection->loop(), [this, call, answer] {
    upgrader_.answer(call, [answer](const VersionReply& reply) { answer(write_fields(reply)); });
  });
  return {};
}

Status PeerServer::on_door_call(const Connection& connection, const net::FrameMessage& message) {
  auto done = with_status(Answer(connection, message.request_id));
  if (!shared_.world.on_door_call) return done(Status(ErrorCode::kUnsupported, "this node has no door")), Status();
  shared_.world.on_door_call(connection->peer().node, std::string(message.body), std::move(done));
  return {};
}

Status PeerServer::on_upkeep(const Connection& connection, const net::FrameMessage& message, UpkeepService& service) {
  auto done = with_status(Answer(connection, message.request_id));
  workers_.on_owner(kControlGroup, connection->loop(),
                    [&service, from = connection->peer().node, request = std::string(message.body), done]() mutable {
                      service.on_peer_call(from, std::move(request), done);
                    });
  return {};
}

Status PeerServer::on_broadcast(const Connection& connection, std::string_view message) {
  const World& world = shared_.world;
  if (!world.on_broadcast) return {};
  const auto loop = std::find(world.loops.begin(), world.loops.end(), &connection->loop());
  return world.on_broadcast(static_cast<size_t>(loop - world.loops.begin()), message);
}

}  // namespace flux::node
