// Operators of a cluster with standbys, or in several regions.
#include "actors/cast.h"

namespace flux::sim {
namespace {

void set_distance(World& world, size_t one, size_t other, Micros one_way) {
  world.slow_link(Cluster::host_id(one), Cluster::host_id(other), one_way);
  world.slow_link(Cluster::host_id(other), Cluster::host_id(one), one_way);
}

// Adds standbys and perhaps a reader. Then it changes the mode and the roles, and switches over.
class StandbyKeeper final : public Actor {
 public:
  StandbyKeeper(Stage& stage, Rng rng) : Actor(stage, Role::kOperator, rng) {}

 private:
  void prepare() override {
    for (uint64_t left = rng_.between(1, 2); left > 0; --left) add(api::NodeRole::kStandby);
    if (rng_.chance(0.2)) add(api::NodeRole::kReader);
    insist("a mode with standbys", [this] { return change(draw_mode()).ok(); });
  }

  void add(api::NodeRole role) {
    const size_t host = cluster_.add_host();
    const api::AddNode request{
        .name = Cluster::name_of(host), .peer_address = address_of(host, Port::kPeer).to_string(), .role = role};
    insist("the addition of a standby", [&] { return change(request).ok(); });
    cluster_.join(host);
    const Micros distance = Millis(rng_.chance(0.5) ? 0 : rng_.below(80));
    for (size_t founder = 0; founder < cluster_.knobs().size; ++founder)
      set_distance(stage_.world, founder, host, distance);
  }

  api::SetMode draw_mode() {
    using enum ReplicationMode;
    const uint64_t kind = rng_.below(4);
    return {.mode = kind == 0 ? kSemi : kind == 1 ? kFull : kAsync, .fence_after_ms = kind == 2 ? 3'000U : 0U};
  }

  void change_mode() {
    api::SetMode mode = draw_mode();
    mode.is_forced = rng_.chance(0.3);
    if (mode.is_forced) stage_.hands.force_asked();
    if (change(mode).ok() && mode.is_forced) FLUX_PROBE("act: a mode is forced");
  }

  void step() override {
    const node::ClusterStatePtr state = rest(Millis(1'000), Millis(30'000)) ? controller() : nullptr;
    if (state == nullptr || state->topology->roles.empty()) return;
    // An operator takes no vote from an intact node while there are damaged ones, and relies on no damaged standby.
    if (stage_.hands.busy()) return;
    if (rng_.chance(0.5)) return change_mode();
    stage_.hands.removal_asked();
    const NodeId any = cluster_.node_id(stage_.draw_host(rng_));
    if (rng_.chance(0.3)) return void(change(api::SetRole{any, static_cast<api::NodeRole>(rng_.between(1, 3))}));
    api::Promote switchover;
    for (const auto& [node, role] : state->topology->roles) switchover.nodes.push_back(node);
    if (change(switchover).ok()) FLUX_PROBE("act: a switchover begins");
  }
};

// Sets distances between the regions, and changes the one in which leaders should be. In the end they must be there.
class RegionKeeper final : public Actor {
 public:
  RegionKeeper(Stage& stage, Rng rng) : Actor(stage, Role::kOperator, rng) {}

 private:
  void prepare() override {
    const Micros distance = Millis(rng_.between(1, 30));
    for (size_t one = 0; one < cluster_.hosts(); ++one) {
      for (size_t other = 0; other < one; ++other) {
        if ((one - other) % cluster_.knobs().regions != 0) set_distance(stage_.world, one, other, distance);
      }
    }
  }

  void step() override {
    if (!rest(Millis(1'000), Millis(25'000))) return;
    std::ignore = change(api::PreferLeaders{{fmt::format("r{}", rng_.below(cluster_.knobs().regions))}});
  }

  // Also true if the group has no voter in the preferred region.
  bool has_preferred_leader(GroupId group, const api::Topology& topology) {
    const std::optional<size_t> leader = cluster_.leader(group);
    if (!leader) return false;
    const auto is_preferred = [&](NodeId node) { return topology.leader_rank(node) == 0; };
    return is_preferred(cluster_.node_id(*leader)) ||
           std::ranges::none_of(cluster_.replica(*leader, group)->core().membership().voters, is_preferred);
  }

  void audit() override {
    const auto are_preferred = [this] {
      const node::ClusterStatePtr state = controller();
      return state != nullptr && std::ranges::all_of(cluster_.all_groups(), [&](GroupId group) {
               return has_preferred_leader(group, *state->topology);
             });
    };
    // A node whose disk was late or full asks for no leadership for a minute.
    if (!are_preferred()) sleep(Millis(10'000));
    insist("leaders in the preferred region", are_preferred);
  }
};

}  // namespace

void add_standby_keeper(Stage& stage, Rng rng, Actors& actors) {
  actors.push_back(std::make_unique<StandbyKeeper>(stage, rng));
}

void add_region_keeper(Stage& stage, Rng rng, Actors& actors) {
  actors.push_back(std::make_unique<RegionKeeper>(stage, rng));
}

}  // namespace flux::sim
