#include "node/busy_notices.h"

#include <algorithm>

namespace flux::node {
namespace {

// A turn is long after one interval of heartbeats, and the node is looked at as often.
Micros interval_of(const NodeOptions& options) { return options.heartbeat_interval; }
// A turn that has taken this much processor time may never end.
constexpr Micros kExcusedTurnMax = Millis(4'000);
constexpr Micros kLinksKeptFor = Millis(600'000);

}  // namespace

void tell_replicas(Workers& workers, const raft::Busy& busy) {
  for (size_t i = 0; i < workers.size(); ++i) {
    workers.at(i).loop().post([&worker = workers.at(i), busy] {
      for (const auto& [id, replica] : worker.replicas()) replica->step(busy);
    });
  }
}

BusyNotices::BusyNotices(NodeShared& shared, Workers& workers)
    : shared_(shared),
      workers_(workers),
      loop_(*shared.world.watch_loop),
      rng_(~shared.world.entropy),
      seen_(workers.size()) {
  loop_.post([this] { look(); });
}

Micros BusyNotices::excuse(size_t worker) {
  const env::RunningTurn turn = shared_.world.loops[worker]->running_turn();
  Seen& seen = seen_[worker];
  if (turn.length < interval_of(shared_.options)) return seen = {.at = loop_.now()}, Micros(0);
  if (turn.length < std::exchange(seen.length, turn.length) || !seen.first) seen.first = turn.processor_time;
  const bool has_worked = std::exchange(seen.processor_time, turn.processor_time) != turn.processor_time;
  if (!has_worked || turn.processor_time - *seen.first > kExcusedTurnMax) return Micros(0);
  return std::min(loop_.now() - std::exchange(seen.at, loop_.now()), turn.length);
}

// The connections of other nodes end at any worker. So one that is busy delays the messages of all groups.
void BusyNotices::look() {
  timer_.start(interval_of(shared_.options), [this] { look(); });
  Micros time{0};
  for (size_t worker = 0; worker < seen_.size(); ++worker) time = std::max(time, excuse(worker));
  if (time > Micros(0)) noticed_at_ = loop_.now();
  if (links_ != nullptr && loop_.now() - noticed_at_ > kLinksKeptFor) links_.reset();
  if (links_ != nullptr) links_->refresh();
  if (time == Micros(0)) return;
  tell_replicas(workers_, {.node = shared_.identity.node, .time = time});
  if (links_ == nullptr) {
    const auto up = [this](NodeId peer) {
      if (loop_.now() - noticed_at_ < interval_of(shared_.options)) send_to(peer);
    };
    links_ = std::make_unique<PeerLinks>(loop_, shared_.world.network, shared_.identity, shared_.options,
                                         shared_.known_peers, shared_.pin, shared_.registry, rng_,
                                         PeerLinks::Events{.up = up, .down = [](NodeId, bool) {}});
  }
  for (const NodeId peer : shared_.registry.concerned(shared_.options.mesh_nodes_max)) send_to(peer);
}

// A notice that is lost is not repeated: the next one replaces it.
void BusyNotices::send_to(NodeId peer) {
  links_->call(peer, PeerMessage::kBusy, {}, [](const Result<std::string_view>&) {});
  links_->flush();
}

}  // namespace flux::node
