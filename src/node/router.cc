#include "node/router.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "api/copies.h"
#include "api/dropped_keyspace.h"
#include "api/errors.h"
#include "api/limits.h"
#include "base/overloaded.h"
#include "base/probe.h"
#include "client/retry.h"
#include "client/split.h"
#include "node/control/shard_source.h"
#include "types/etcd/sending.h"

namespace flux::node {
namespace {

// The number of requests that may wait to be sent again. Further ones are refused.
constexpr size_t kWaitingMax = api::kGroupRequestsMax;

// `refusal`: why other nodes refuse this one, if they do.
Status no_route(const std::string& refusal) {
  if (!refusal.empty()) return {ErrorCode::kUnavailable, "no group could be reached in time. " + refusal};
  return {ErrorCode::kUnavailable,
          "no group that serves the keys could be reached in time; see 'fluxctl plan list' and "
          "'fluxctl status'"};
}

// Returns a callback for any loop, which passes its result to `done` on `home`.
template <typename Answer>
absl::AnyInvocable<void(Answer)> back_on(env::Loop& home, Lifetime::Watch alive,
                                         absl::AnyInvocable<void(Answer)> done) {
  return [&home, alive = std::move(alive), done = std::move(done)](Answer answer) mutable {
    home.post([alive, done = std::move(done), answer = std::move(answer)]() mutable {
      if (*alive) done(std::move(answer));
    });
  };
}

void answer_once(api::ReadDone& done, const api::ReadReply& reply) {
  if (done) std::exchange(done, nullptr)(reply);
}

// The only replica of a shard's source may belong to another worker of this node.
void at_own_source(Worker& owner, GroupId source, auto work, auto done) {
  owner.loop().post([&owner, source, work = std::move(work), done = std::move(done)]() mutable {
    Replica* const replica = owner.find(source);
    if (replica != nullptr && replica->takes_requests(owner.loop().now())) return work(*replica, std::move(done));
    done(Status(ErrorCode::kUnavailable, "no node with a replica of the source group is known"));
  });
}

// A new group may have the id of one that is gone.
Status check_copies(const ClusterState& known, GroupId id, std::span<const api::Position> after) {
  if (known.version < kVersion2) return {ErrorCode::kUnsupported, "the cluster has version 1"};
  if (id == kControlGroup) return {};
  const ctrl::Group* const group = known.config->group(id);
  const auto is_older = [&](const api::Position& each) {
    return each.config != ConfigNum() && each.config < group->born;
  };
  if (group != nullptr && group->alive() && std::ranges::none_of(after, is_older)) return {};
  return {ErrorCode::kNotFound, "the group is gone"};
}

bool opens_session(const api::Command& command) {
  const auto* open = std::get_if<api::OpenSession>(&command);
  return open != nullptr && open->opened == WallMillis(0);
}

}  // namespace

Router::Router(NodeId self, Worker& worker, Workers& workers)
    : self_(self),
      worker_(worker),
      workers_(workers),
      rng_(worker.fork_rng()),
      lanes_(worker.loop(), *this, *this, worker.options().request_timeout) {}

Router::~Router() {
  lifetime_.end();
  for (auto& [number, waiting] : waiting_) worker_.loop().cancel(waiting.timer);
}

MonoTime Router::new_deadline(MonoTime wanted) const {
  return std::min(wanted, worker_.loop().now() + worker_.options().request_timeout.get());
}

Replica* Router::local_replica(GroupId group) {
  Replica* const found = worker_.find(group);
  return found != nullptr && found->takes_requests(worker_.loop().now()) ? found : nullptr;
}

Replica* Router::readable_replica(GroupId group) {
  Replica* const found = local_replica(group);
  return found != nullptr && found->has_state() ? found : nullptr;
}

bool Router::is_on_this_node(GroupId group) const {
  return group == kControlGroup || worker_.cluster_state()->has_replica(group, self_);
}

NodeId Router::choose_peer(client::LeaderCache& cache, GroupId group) {
  if (const Replica* const own = group == kControlGroup ? local_replica(group) : nullptr) {
    return own->leads() ? kNobody : own->core().leader();
  }
  const NodeId chosen = cache.choose(worker_.cluster_state()->config->group(group), self_, rng_);
  // If there is nobody to ask but this node, the next attempt may ask any voter.
  if (chosen == kNobody) cache.answered(group, kNobody, false);
  return chosen;
}

// --- Waiting ---------------------------------------------------------------------------------------------------------

size_t Router::bytes_of(const Waiting& waiting) {
  const auto* write = std::get_if<WaitingWrite>(&waiting.request);
  return write != nullptr ? api::queued_bytes(write->request.size()) : 0;
}

void Router::wait(Waiting waiting, uint32_t attempts) {
  const MonoTime now = worker_.loop().now();
  const auto begin = [now](auto& waiter) {
    waiter.waits.set(api::Wait::kRoute, now);
    return std::pair(waiter.deadline, waiter.waits.longest(now));
  };
  const auto [deadline, longest] = std::visit(Overloaded{[&](WaitingWrite& write) { return begin(write.waiter); },
                                                         [&](WaitingRead& read) { return begin(read); }},
                                              waiting.request);
  const bool over = worker_.admission().grace().end_of(deadline) <= now;
  const size_t bytes = bytes_of(waiting);
  if (over || waiting_.size() >= kWaitingMax || waiting_bytes_ + bytes > worker_.admission().queue_bytes_max()) {
    const Status why = over ? no_route(worker_.refusal())
                            : Status(ErrorCode::kOverloaded, "too many requests are waiting for a group");
    const api::Stages stages{.wait = worker_.admission().waits().count(longest)};
    return std::visit(Overloaded{[&](WaitingWrite& write) {
                                   answer_later(worker_.loop(), std::move(write.waiter.done),
                                                {.status = why, .stages = stages});
                                 },
                                 [&](WaitingRead& read) { answer_later(worker_.loop(), std::move(read.done), why); }},
                      waiting.request);
  }
  waiting_bytes_ += bytes;
  const uint64_t number = next_number_++;
  waiting.timer = worker_.loop().call_after(client::retry_pause(attempts, rng_), [this, number] { retry(number); });
  waiting_.emplace(number, std::move(waiting));
}

void Router::retry(uint64_t number) {
  auto node = waiting_.extract(number);
  if (node.empty()) return;
  waiting_bytes_ -= bytes_of(node.mapped());
  FLUX_CHECK(!waiting_.empty() || waiting_bytes_ == 0);
  worker_.loop().cancel(node.mapped().timer);
  std::visit(Overloaded{[&](WaitingWrite& write) { route(std::move(write)); },
                        [&](WaitingRead& read) { route(std::move(read)); }},
             node.mapped().request);
}

void Router::retry_waiting() {
  workers_.begin_epoch();
  for (auto& [group, writes] : remote_writes_) {
    for (WaitingWrite& write : writes->take_unsent()) {
      write.waiter.order.home != nullptr ? reroute(std::move(write)) : route(std::move(write));
    }
  }
  std::vector<uint64_t> numbers;
  for (const auto& [number, waiting] : waiting_) numbers.push_back(number);
  for (const uint64_t number : numbers) retry(number);
}

void Router::reroute(WaitingWrite write) {
  Routing* const home = write.waiter.order.home;
  if (home == nullptr) return send_after_pause(std::move(write));
  if (home == this) return lanes_.hold(std::move(write), true);
  home->loop().post([home, write = std::move(write)]() mutable { home->reroute(std::move(write)); });
}

void Router::send_after_pause(WaitingWrite write) {
  const uint32_t attempts = write.waiter.attempts++;
  wait({.request = std::move(write), .timer = {}}, attempts);
}

void Router::reroute(WaitingRead read) {
  const uint32_t attempts = read.attempts++;
  wait({.request = std::move(read), .timer = {}}, attempts);
}

// --- Writes ----------------------------------------------------------------------------------------------------------

void Router::write(const api::WriteRequest& request, api::WriteDone done) {
  if (request.durability != ReplicationMode::kAsync) return write_durably(request, std::move(done));
  if (worker_.is_closed()) return answer_later(worker_.loop(), std::move(done), {.status = worker_.why_closed()});
  if (is_dropped(request.keyspace))
    return answer_later(worker_.loop(), std::move(done), {.status = api::dropped_keyspace()});
  if (request.may_join_run && join_run(request, done)) return;
  if (!runs_.empty()) send_runs();
  if (Status status = client::check_session(request); !status.ok()) {
    return answer_later(worker_.loop(), std::move(done), {.status = std::move(status)});
  }
  const bool needs_version_1 = request.branches.any() && worker_.cluster_state()->version < kVersion2;
  if (!needs_version_1 && std::none_of(request.commands.begin(), request.commands.end(), opens_session)) {
    return write_complete(request, std::move(done));
  }
  std::vector<api::Command> memory;
  write_complete(complete(request, memory), std::move(done));
}

void Router::write_durably(api::WriteRequest request, api::WriteDone done) {
  const ReplicationMode durability = std::exchange(request.durability, ReplicationMode::kAsync);
  if (!worker_.is_closed() && !routes().empty() &&
      worker_.cluster_state()->topology->standbys_of(kControlGroup).empty()) {
    return answer_later(
        worker_.loop(), std::move(done),
        {.status = api::no_replicas("the durability needs one, and the cluster has none: 'fluxctl node add "
                                    "NAME=HOST:PORT --role standby'")});
  }
  write(request, [this, alive = lifetime_.watch(), durability, deadline = new_deadline(request.deadline),
                  done = std::move(done)](api::WriteReply reply) mutable {
    api::CopiesWanted wanted{.positions = {}, .copies = 0, .durability = durability, .deadline = deadline};
    for (const api::Position& position : reply.positions()) {
      if (position.index != Index()) wanted.positions.push_back(position);
    }
    if (!*alive || !reply.status.ok() || wanted.positions.empty()) return done(std::move(reply));
    const auto now = [this, alive] { return *alive ? worker_.loop().now() : MonoTime::infinite(); };
    api::await_copies(*this, wanted, now,
                      [reply = std::move(reply), done = std::move(done)](const api::CopiesFound& found) mutable {
                        if (found.are_enough) return done(std::move(reply));
                        done({.status = Status(ErrorCode::kOutcomeUnknown,
                                               "the write is committed, but the standbys did not confirm it in time")});
                      });
  });
}

api::WriteRequest Router::complete(api::WriteRequest request, std::vector<api::Command>& memory) {
  memory.assign(request.commands.begin(), request.commands.end());
  if (worker_.cluster_state()->version < kVersion2) request = api::for_version_1(request, memory);
  for (api::Command& command : memory) {
    if (opens_session(command)) std::get<api::OpenSession>(command).opened = worker_.wall_now();
  }
  request.commands = memory;
  return request;
}

void Router::write_complete(const api::WriteRequest& request, api::WriteDone done) {
  const GroupId single = client::single_group(routes(), request);
  const Ordering ordering = ordering_of(request);
  const bool is_ordered = ordering != Ordering::kNone;
  if ((single == kNoGroup || is_ordered) && write_coordinated(request, single, ordering, done)) return;
  Replica* const replica = single != kNoGroup ? local_replica(single) : nullptr;
  if (replica != nullptr && !detours_.empty()) note_way(single, true);
  InLane order;
  const bool must_catch_up = single == kNoGroup && flushes_all(request.commands);
  const bool is_strict = request.cross_group == api::CrossGroup::kOrdered || only_group();
  const bool goes =
      request.lane == 0 || lanes_.begin(request.lane, must_catch_up ? 0 : epoch_of(single), order, is_strict);
  if (request.lane != 0) lanes_.end_with(order, done);
  if (is_ordered) lanes_.note_ordered(request.lane, single);
  if (ordering == Ordering::kFollowsAndPrecedes) {
    lanes_.make_barrier(request.lane, done);
    lanes_.watch_scripts(order, single, request.commands, done);
  }
  const bool is_split = goes && single == kNoGroup && !routes().empty() && !must_catch_up;
  if (request.lane != 0 && !is_split) lanes_.watch_keys(order, request.keyspace, request.commands, done);
  if (goes && replica != nullptr) return replica->write(request, std::move(done), order);
  WaitingWrite write{.request = {},
                     .waiter = {.done = std::move(done), .deadline = new_deadline(request.deadline), .order = order}};
  if (request.cross_group == api::CrossGroup::kSplit) write.waiter.way = WriteWaiter::Way::kSplit;
  if (is_split) return scatter(request, std::move(write.waiter));
  if (Status status = api::append_request(write.request, request); !status.ok()) {
    return answer_later(worker_.loop(), std::move(write.waiter.done), {.status = std::move(status)});
  }
  if (!goes) return lanes_.hold(std::move(write), false);
  if (must_catch_up) return route_by_newest_map(std::move(write));
  if (single == kNoGroup) return reroute(std::move(write));  // no configuration is known yet
  send(single, std::move(write));
}

uint64_t Router::epoch_of(GroupId group) const {
  const auto& progress = worker_.cluster_state()->progress;
  const auto is_busy = [](const auto& each) { return each.second.busy(); };
  if (group == kNoGroup) return routes().empty() || std::ranges::any_of(progress, is_busy) ? 0 : workers_.epoch();
  const auto found = progress.find(group);
  return found == progress.end() || is_busy(*found) ? 0 : workers_.epoch();
}

uint64_t Router::epoch_of(const WaitingWrite& write) {
  if (write.waiter.way == WriteWaiter::Way::kCoordinated) return coordinated_epoch();
  const bool is_routed = !write.waiter.bound && api::decode_one_request(write.request, decoded_).ok();
  const GroupId group = is_routed ? client::single_group(routes(), decoded_.view()) : kNoGroup;
  if (is_routed && flushes_all(decoded_.commands)) return 0;
  if (is_routed && group == kNoGroup && must_coordinate(decoded_.view(), level_of(write.waiter))) return 0;
  return is_routed && decoded_.is_run ? epoch_of_run(group) : epoch_of(group);
}

GroupId Router::destination_of(const WaitingWrite& write) {
  if (write.waiter.bound) return *write.waiter.bound;
  const bool is_routed =
      write.waiter.way != WriteWaiter::Way::kCoordinated && api::decode_one_request(write.request, decoded_).ok();
  return is_routed ? client::single_group(routes(), decoded_.view()) : kNoGroup;
}

void Router::note_way(GroupId group, bool is_local) {
  if (is_local ? detours_.erase(group) != 0 : detours_.insert(group).second) workers_.begin_epoch();
}

void Router::route(WaitingWrite write, Map map) {
  if (write.waiter.bound) {
    const GroupId group = *write.waiter.bound;
    const ctrl::Group* known = worker_.cluster_state()->config->group(group);
    if (known != nullptr && known->alive()) return send(group, std::move(write));
    return write.waiter.done({});  // the group is gone, and has nothing that the commands could change
  }
  if (write.waiter.way == WriteWaiter::Way::kCoordinated) return coordinate(std::move(write));
  if (Status status = api::decode_one_request(write.request, decoded_); !status.ok()) {
    return write.waiter.done({.status = std::move(status)});
  }
  const api::WriteRequest request = decoded_.view();
  if (is_dropped(request.keyspace)) return write.waiter.done({.status = api::dropped_keyspace()});
  const GroupId single = client::single_group(routes(), request);
  if (single != kNoGroup) return send(single, std::move(write));
  if (routes().empty()) return reroute(std::move(write));
  if (decoded_.is_run) return write.waiter.done({.status = {ErrorCode::kWrongShard, "the keys of a run have parted"}});
  // A recovery has begun while the write waited. Nothing is coordinated now, and the write must not be split instead.
  if (worker_.is_closed() && !worker_.cluster_state()->upkeep->restore) {
    FLUX_PROBE("a waiting write of several groups meets a recovery");
    return reroute(std::move(write));
  }
  if (must_coordinate(request, level_of(write.waiter))) return coordinate(std::move(write));
  if (map != Map::kNewest && flushes_all(request.commands)) return route_by_newest_map(std::move(write));
  scatter(request, std::move(write.waiter));
}

void Router::route_by_newest_map(WaitingWrite write) {
  worker_.catch_up(lifetime_.guard([this, write = std::move(write)](const Status& status) mutable {
    if (write.waiter.deadline <= loop().now()) return write.waiter.done({.status = keyspaces_not_known()});
    if (status.ok()) return route(std::move(write), Map::kNewest);
    if (api::is_no_replicas(status)) return write.waiter.done({.status = status});
    // With a full disk this node cannot catch up, but a leader can, and the flush may be the way out.
    may_coordinate(write) ? coordinate(std::move(write)) : reroute(std::move(write));
  }));
}

void Router::scatter(const api::WriteRequest& request, WriteWaiter whole) {
  if (request.link) return answer_later(worker_.loop(), std::move(whole.done), {.status = api::out_of_turn()});
  Result<std::vector<client::WritePart>> parts = client::split_write(routes(), request);
  if (!parts.ok()) return answer_later(worker_.loop(), std::move(whole.done), {.status = parts.status()});
  FLUX_PROBE("a write concerns several groups");
  struct Gather {
    client::WriteMerge merge;
    api::WriteDone done;
  };
  auto gather = std::make_shared<Gather>(
      Gather{.merge = client::WriteMerge(request.commands.size(), parts->size()), .done = std::move(whole.done)});
  // Encode all parts before the first is sent, so that a request over its limits has no effect.
  std::vector<WaitingWrite> writes;
  for (client::WritePart& part : *parts) {
    WaitingWrite& write = writes.emplace_back();
    const Status status = api::append_request(write.request, {.commands = part.commands,
                                                              .keyspace = request.keyspace,
                                                              .all_or_nothing = request.all_or_nothing,
                                                              .branches = request.branches,
                                                              .session = request.session,
                                                              .trace = request.trace});
    if (!status.ok()) return answer_later(worker_.loop(), std::move(gather->done), {.status = status});
    const std::optional<GroupId> bound = part.bound() ? std::optional(part.group) : std::nullopt;
    const std::vector<api::Command> commands = std::exchange(part.commands, {});  // they point into the request
    auto done = [this, alive = lifetime_.watch(), gather, part, lane = whole.order.lane](api::WriteReply reply) {
      gather->merge.add(part, std::move(reply));
      if (gather->merge.complete()) return gather->done(gather->merge.take());
      if (lane != 0 && *alive) lanes_.end(lane, false);
    };
    write.waiter = {.done = std::move(done),
                    .deadline = whole.deadline,
                    .way = WriteWaiter::Way::kSplit,
                    .bound = bound,
                    .order = whole.order};
    if (whole.order.lane != 0) lanes_.watch_keys(whole.order, request.keyspace, commands, write.waiter.done);
  }
  if (whole.order.lane != 0) lanes_.split(whole.order.lane, writes.size());
  for (size_t i = 0; i < writes.size(); ++i) send((*parts)[i].group, std::move(writes[i]));
}

void Router::send(GroupId group, WaitingWrite write, std::optional<bool> erases_only) {
  const auto erases = [](const std::string& bytes) {
    const Result<bool> checked = api::check_request(bytes);
    return checked.ok() && *checked;
  };
  Replica* const replica = local_replica(group);
  Worker& owner = workers_.owner(group);
  if (replica != nullptr || &owner == &worker_ || !is_on_this_node(group)) {
    note_way(group, replica != nullptr);
    const uint64_t epoch = write.waiter.order.epoch & ~kCoordinatedEpoch;
    if (epoch != 0 && epoch != workers_.epoch()) return reroute(std::move(write));  // it might overtake earlier ones
    if (replica == nullptr) return send_to_leader(group, std::move(write));
    if (!erases_only) erases_only = erases(write.request);
    return replica->writes().submit(std::move(write), *erases_only);
  }
  // Another worker of this node owns the replica. The answer returns to this worker, in one step however often the
  // write is sent: with more steps, the answers of later writes would overtake it.
  if (!std::exchange(write.waiter.posts_answer, true)) {
    write.waiter.done = [loop = &worker_.loop(), done = std::move(write.waiter.done)](api::WriteReply reply) mutable {
      loop->post([done = std::move(done), reply = std::move(reply)]() mutable { done(std::move(reply)); });
    };
  }
  owner.loop().post(
      [&owner, group, write = std::move(write)]() mutable { owner.routing().send(group, std::move(write)); });
}

void Router::send_to_leader(GroupId group, WaitingWrite write) {
  const ctrl::Group* known = worker_.cluster_state()->config->group(group);
  const ConfigNum born = known != nullptr ? known->born : ConfigNum();
  std::unique_ptr<RemoteWrites>& writes = remote_writes_[group];
  if (writes != nullptr && known != nullptr && writes->born() != born) {
    FLUX_PROBE("another group has the id of one that was removed");
    writes->end();
    // It may be the caller, so it goes in another turn.
    worker_.loop().post([former = std::move(writes)]() mutable { former.reset(); });
  }
  if (writes == nullptr) writes = std::make_unique<RemoteWrites>(group, born, self_, worker_);
  writes->submit(std::move(write));
}

// --- Reads -----------------------------------------------------------------------------------------------------------

// Before a whole restore loads anything, it makes sure that the cluster has no data.
static bool passes_while_closed(const api::ReadRequest& request, const api::Upkeep& upkeep) {
  return std::holds_alternative<api::CountRequest>(request.what) ||
         (upkeep.restore && !upkeep.restore->is_loading && types::etcd::is_read_of_store(request));
}

void Router::read(const api::ReadRequest& request, api::ReadDone done) {
  if (worker_.is_closed() && !passes_while_closed(request, *worker_.cluster_state()->upkeep)) {
    return answer_later(worker_.loop(), std::move(done), worker_.why_closed());
  }
  const client::RoutingMap& map = routes();
  if (is_dropped(request.keyspace)) return answer_later(worker_.loop(), std::move(done), api::dropped_keyspace());
  if (!request.after.empty()) {
    if (Status status = check_positions(request); !status.ok())
      return answer_later(worker_.loop(), std::move(done), std::move(status));
  }
  const auto* const get = std::get_if<api::GetRequest>(&request.what);
  if (get != nullptr && get->query.aspect == api::Aspect::kUse) {
    return route(WaitingRead(request, std::move(done), new_deadline(request.deadline)));
  }
  if (get != nullptr && get->query.aspect == api::Aspect::kAwait) {
    return route(WaitingRead(request, std::move(done), new_deadline(request.deadline) + api::kAwaitMax));
  }
  const bool is_for_any = std::holds_alternative<api::ScanRequest>(request.what) ||
                          std::holds_alternative<api::FeedRequest>(request.what) ||
                          std::holds_alternative<api::CopiesRequest>(request.what) ||
                          std::holds_alternative<api::IndexRequest>(request.what);
  if (map.groups().size() == 1 && !is_for_any) {
    if (Replica* replica = readable_replica(map.groups().front())) return replica->read(request, std::move(done));
  }
  if (get != nullptr) {
    const GroupId single = client::single_group(map, request.keyspace, *get);
    if (single != kNoGroup) {
      if (Replica* replica = readable_replica(single)) return replica->read(request, std::move(done));
    } else if (request.cross_group != api::CrossGroup::kDefault && !map.empty() && get->run.empty() &&
               !api::joins_keys(get->wanted().aspect)) {
      const MonoTime deadline = new_deadline(request.deadline);
      if (must_read_atomically(request))
        return group_reads_.read_snapshot(WaitingRead(request, std::move(done), deadline));
      return group_reads_.get_from_many(request, deadline, std::move(done));
    }
  }
  route(WaitingRead(request, std::move(done), new_deadline(request.deadline)));
}

Status Router::check_positions(const api::ReadRequest& request) const {
  const ClusterState& known = *worker_.cluster_state();
  for (const api::Position& position : request.after) {
    // An older release could not decode the read. A node that is starting does not know the version yet.
    if (position.config != ConfigNum() && known.version < kVersion2 && !routes().empty()) {
      return check_version_reached(kVersion2, known.version);
    }
    FLUX_RETURN_IF_ERROR(known.check_kept(position));
  }
  return {};
}

void Router::route(WaitingRead read) {
  const client::RoutingMap& map = routes();
  if (map.empty()) return reroute(std::move(read));
  const api::ReadRequest request = read.view(read_keys_);
  if (is_dropped(request.keyspace)) return read.done({.status = api::dropped_keyspace()});
  if (const GroupId bound = read.bound; bound != kNoGroup) {
    FLUX_PROBE("a read for one group is sent again");
    const ctrl::Group* const group = worker_.cluster_state()->config->group(bound);
    if (group != nullptr && group->alive()) return send(bound, std::move(read));
    return read.done({.served = api::Consistency::kLinearizable, .age = Millis(0)});  // it has no keys any more
  }
  const auto keep = [&] { return std::make_shared<WaitingRead>(std::move(read)); };
  const auto send_to_named = [&](GroupId id) {
    const ctrl::Group* const group = worker_.cluster_state()->config->group(id);
    if (group != nullptr && group->alive()) return send(id, std::move(read));
    answer_later(worker_.loop(), std::move(read.done), {ErrorCode::kNotFound, "the group is gone"});
  };
  std::visit(Overloaded{
                 [&](const api::GetRequest& get) {
                   const GroupId single = client::single_group(map, request.keyspace, get);
                   if (single != kNoGroup) return send(single, std::move(read));
                   if (!get.run.empty()) {
                     return answer_later(worker_.loop(), std::move(read.done),
                                         {ErrorCode::kCrossShard, "the keys of a run have parted"});
                   }
                   const bool has_transactions = worker_.cluster_state()->version >= kVersion2;
                   if (has_transactions && get.wanted().aspect == api::Aspect::kOperation)
                     return read_as_program(std::move(read));
                   if (must_read_atomically(request)) return group_reads_.read_snapshot(std::move(read));
                   // The request points into the read, so the read must stay until all parts are made.
                   const auto kept = keep();
                   const api::ReadRequest again = kept->view(read_keys_);
                   group_reads_.get_from_many(again, kept->deadline, std::move(kept->done));
                 },
                 [&](const api::ScanRequest&) {
                   const auto kept = keep();
                   const api::ReadRequest again = kept->view(read_keys_);
                   group_reads_.scan(again, kept->deadline, std::move(kept->done));
                 },
                 [&](const api::CountRequest&) { group_reads_.count(request, read.deadline, std::move(read.done)); },
                 [&](const api::RandomKeyRequest&) {
                   group_reads_.random_key(request, 0, read.deadline, std::move(read.done));
                 },
                 [&](const api::FeedRequest& feed) { send_to_named(feed.group); },
                 [&](const api::IndexRequest& index) { send_to_named(index.group); },
                 [&](const api::CopiesRequest& copies) {
                   const Status status = check_copies(*worker_.cluster_state(), copies.group, request.after);
                   status.ok() ? send(copies.group, std::move(read))
                               : answer_later(worker_.loop(), std::move(read.done), status);
                 },
             },
             request.what);
}

void Router::send(GroupId group, WaitingRead read) {
  if (Replica* replica = readable_replica(group); replica != nullptr) {
    // A follower learns only from the leader's next message what is committed. Whoever watches a feed would notice.
    const bool wants_leader = read.wants_leader || read.copies() != nullptr || read.awaits() ||
                              (read.feed() != nullptr && read.attempts == 0) ||
                              (read.asks_for_use() && replica->evictor().counts_uses());
    const NodeId leader = replica->core().leader();
    if (!wants_leader || leader == self_ || leader == kNobody) return replica->reads().submit(std::move(read));
    leader_cache_.answered(group, leader, true);
    return send_to_peer(group, std::move(read));
  }
  Worker& owner = workers_.owner(group);
  if (&owner == &worker_ || !is_on_this_node(group)) return send_to_peer(group, std::move(read));
  read.done = [loop = &worker_.loop(), done = std::move(read.done)](const api::ReadReply& reply) mutable {
    auto owned = std::make_unique<api::OwnedReadReply>(reply);
    loop->post([done = std::move(done), owned = std::move(owned)]() mutable { done(owned->view()); });
  };
  owner.loop().post(
      [&owner, group, read = std::move(read)]() mutable { owner.routing().send(group, std::move(read)); });
}

void Router::send_to_peer(GroupId group, WaitingRead read) {
  const api::ReadRequest request = read.view(read_keys_);
  const ClusterState& known = *worker_.cluster_state();
  NodeId near =
      read.attempts > 0 || read.wants_leader || read.awaits() || read.asks_for_use() || !client::is_weak(request)
          ? kNobody
          : client::nearest_replica(known.config->group(group), *known.topology, worker_.options().site, self_,
                                    self_.value());
  if (known.silent.contains(near)) near = kNobody;
  const NodeId target = near != kNobody ? near : choose_peer(leader_cache_, group);
  if (target == kNobody) return reroute(std::move(read));
  std::string body;
  Encoder(body).id(group);
  Status encoded = api::OwnedRead::encode(request, body);
  if (encoded.ok() && known.version < kVersion3) encoded = api::check_size_for_version_2(request, body.size());
  if (!encoded.ok()) return answer_later(worker_.loop(), std::move(read.done), std::move(encoded));
  // If the host of that node is gone, no connection is reset: after some silence, another node is asked. A read may
  // take that long if it is large, so the patience grows, and a late answer still counts.
  struct Asked {
    WaitingRead read;
    env::TimerId silence;
    bool over = false;
    std::shared_ptr<api::ReadDone> first = nullptr;  // after the silence: it is empty once somebody has answered
  };
  const Micros left = std::max(worker_.admission().grace().end_of(read.deadline) - worker_.loop().now(), Micros(0));
  const Micros patience =
      std::min(left, worker_.options().election_timeout_min * (1 << std::min(read.attempts, 4U)) +
                         3 * worker_.distances().farthest() + (read.awaits() ? api::kAwaitMax : Millis(0)));
  auto asked = std::make_shared<Asked>(Asked{.read = std::move(read), .silence = {}});
  const auto ask_another = [this, group, target, asked] {
    leader_cache_.answered(group, target, false);
    reroute(std::move(asked->read));
  };
  asked->silence = worker_.loop().call_after(patience, [alive = lifetime_.watch(), asked, ask_another] {
    if (!*alive || std::exchange(asked->over, true)) return;
    FLUX_PROBE("a node does not answer a read, so another one is asked");
    asked->first = std::make_shared<api::ReadDone>(std::move(asked->read.done));
    asked->read.done = [first = asked->first](const api::ReadReply& reply) { answer_once(*first, reply); };
    ask_another();
  });
  worker_.call(target, PeerMessage::kRoutedRead, body,
               [this, alive = lifetime_.watch(), group, target, is_near = near != kNobody, asked,
                ask_another](const Result<std::string_view>& answer) {
                 if (!*alive) return;
                 asked->over = true;
                 worker_.loop().cancel(asked->silence);
                 api::OwnedReadReply reply;
                 // A read may be repeated after any failure of the call.
                 Status status = answer.status();
                 if (answer.ok()) status = reply.decode(*answer);
                 if (status.ok()) status = reply.view().status;
                 if (asked->first != nullptr) return status.ok() ? answer_once(*asked->first, reply.view()) : void();
                 if (client::worth_another_try(status) || !answer.ok()) return ask_another();
                 if (!is_near) leader_cache_.answered(group, target, true);
                 if (status.code() == ErrorCode::kCrossShard) return read_as_program(std::move(asked->read));
                 if (!status.ok()) return asked->read.done({.status = status});
                 asked->read.done(reply.view());
               });
}

// --- Moves of shards ---

void Router::pull_shard(GroupId source, const kv::ExportRequest& request, ReconcilerHost::Pulled done) {
  if (Replica* replica = readable_replica(source); replica != nullptr) {
    return export_shard(*replica, worker_.options().limits, request, std::move(done));
  }
  const NodeId target = choose_peer(upkeep_cache_, source);
  if (target == kNobody) {
    FLUX_PROBE("a shard is pulled from another worker");
    const auto pull = [&limits = worker_.options().limits, request](Replica& replica, auto finish) {
      export_shard(replica, limits, request, std::move(finish));
    };
    return at_own_source(workers_.owner(source), source, pull,
                         back_on(worker_.loop(), lifetime_.watch(), std::move(done)));
  }
  std::string body;
  Encoder encoder(body);
  encoder.id(source);
  encoder.raw(kv::encode(request));
  worker_.call(target, PeerMessage::kShardPull, body,
               [this, alive = lifetime_.watch(), source, target,
                done = std::move(done)](Result<std::string_view> answer) mutable {
                 Status status = answer.status();
                 std::string_view left;
                 if (answer.ok()) {
                   left = *answer;
                   status = take_status(left);
                 }
                 if (*alive) upkeep_cache_.answered(source, target, status.ok());
                 if (!status.ok()) return done(std::move(status));
                 done(kv::decode_shard_chunk(left));
               });
}

void Router::ask_to_leave(GroupId group, MayLeave done) {
  const NodeId target = choose_peer(upkeep_cache_, group);
  if (target == kNobody) return done(Status(ErrorCode::kUnavailable, "no leader of the group is known"));
  std::string body;
  Encoder(body).id(group);
  worker_.call(target, PeerMessage::kLeave, body,
               lifetime_.guard([this, group, target, done = std::move(done)](Result<std::string_view> answer) mutable {
                 Status status = answer.status();
                 Term term;
                 if (answer.ok()) {
                   std::string_view left = *answer;
                   status = take_status(left);
                   Decoder decoder(left);
                   if (status.ok()) term = decoder.id<Term>();
                   if (status.ok()) status = decoder.finish("the answer to a request to leave");
                 }
                 if (status.code() == ErrorCode::kNotLeader) FLUX_PROBE("a request to leave reaches a follower");
                 // A leader that refuses has answered, too.
                 upkeep_cache_.answered(group, target, status.ok() || status.code() == ErrorCode::kPrecondition);
                 if (!status.ok()) return done(std::move(status));
                 done(term);
               }));
}

void Router::release_shard(GroupId source, ShardId shard, ConfigNum num, api::AdminDone done) {
  if (Replica* replica = local_replica(source); replica != nullptr) {
    return propose_release(*replica, shard, num, std::move(done));
  }
  const NodeId target = choose_peer(upkeep_cache_, source);
  if (target == kNobody) {
    const auto release = [shard, num](Replica& replica, auto finish) {
      propose_release(replica, shard, num, std::move(finish));
    };
    return at_own_source(workers_.owner(source), source, release,
                         back_on(worker_.loop(), lifetime_.watch(), std::move(done)));
  }
  worker_.call(target, PeerMessage::kShardRelease,
               write_fields(ReleaseCall{.group = source, .shard = shard, .num = num}),
               [this, alive = lifetime_.watch(), source, target,
                done = std::move(done)](Result<std::string_view> answer) mutable {
                 Status status = answer.status();
                 if (answer.ok()) {
                   std::string_view left = *answer;
                   status = take_status(left);
                 }
                 if (*alive) upkeep_cache_.answered(source, target, status.ok());
                 done(std::move(status));
               });
}

}  // namespace flux::node
