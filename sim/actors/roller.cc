// An operator who restarts one node after another, and goes on when it is ready. By then its voters must have all that
// was committed before the start. Each restart brings the newest release, and the last one is followed by finalize.
#include "actors/cast.h"

namespace flux::sim {
namespace {

class Roller final : public Actor {
 public:
  Roller(Stage& stage, Rng rng) : Actor(stage, Role::kOperator, rng) {}

 private:
  void step() override {
    if (!rest(Millis(0), Millis(5'000))) return;
    if (!is_finalized_ && is_all_upgraded()) finalize();
    const size_t host = next_++ % cluster_.hosts();
    if (!cluster_.up(host) || cluster_.may_fail(host) || cluster_.damaged(host)) return;
    call<bool>(host, [](node::Node& node, const auto& done) { node.drain([done] { done(true); }); });
    stage_.world.say("an operator restarts n{}", host + 1);
    cluster_.kill(host);
    cluster_.upgrade(host);
    if (!rest(Millis(0), Millis(4'000))) return;
    std::map<GroupId, Index> committed;
    for (const GroupId group : stage_.truth.groups()) committed[group] = stage_.truth.of(group).newest();
    // Somebody else may have started it.
    if (cluster_.up(host)) return;
    cluster_.start(host);
    for (int polls = 0; polls < 100 && rest(Millis(10), Millis(200)) && !is_ready(host, committed);) ++polls;
  }

  void finish() override {
    for (size_t host = 0; host < cluster_.hosts(); ++host) {
      if (!cluster_.is_upgraded(host)) cluster_.kill(host), cluster_.upgrade(host);
      cluster_.start(host);
    }
  }

  void audit() override {
    insist("the end of an upgrade", [this] { return finalize(); });
    insist("the readiness of all members", [this] {
      return std::ranges::all_of(cluster_.members(), [this](size_t host) { return is_ready(host, {}); });
    });
  }

  bool is_all_upgraded() const {
    for (size_t host = 0; host < cluster_.hosts(); ++host) {
      if (!cluster_.is_upgraded(host) && !cluster_.retired(host)) return false;
    }
    return true;
  }

  bool finalize() {
    const auto status = call<Status>(stage_.draw_host(rng_),
                                     [](node::Node& node, const auto& done) { node.admin(0).finalize_upgrade(done); });
    if (status) stage_.world.say("finalize: {}", status->to_string());
    is_finalized_ = status && status->ok();
    if (is_finalized_ && !stage_.is_audit && stage_.features.has(Feature::kUpgrade))
      FLUX_PROBE("act: an upgrade is finalized under faults");
    return is_finalized_;
  }

  bool is_voter(size_t host, GroupId group) {
    const node::Replica* const replica = cluster_.replica(host, group);
    return replica != nullptr && replica->running() && !replica->retiring() &&
           replica->core().membership().is_voter(cluster_.node_id(host));
  }

  bool is_ready(size_t host, std::map<GroupId, Index> committed) {
    std::erase_if(committed, [&](const auto& each) { return !is_voter(host, each.first); });
    const auto checks =
        call<std::vector<api::Check>>(host, [](node::Node& node, const auto& done) { node.admin(0).readiness(done); });
    if (!checks || !std::ranges::all_of(*checks, &api::Check::ok)) return false;
    for (const auto& [group, index] : committed) {
      FLUX_PROBE("check: a node is ready after its restart");
      if (!is_voter(host, group)) continue;
      node::Replica& replica = *cluster_.replica(host, group);
      // A snapshot is in the state before the log begins anew.
      if (std::max(replica.core().last_index(), replica.state_machine().applied().index) >= index) continue;
      report(fmt::format("n{} is ready, though it lacks entry {} of group {}", host + 1, index, group));
    }
    return true;
  }

  size_t next_ = rng_.below(cluster_.hosts());
  bool is_finalized_ = false;
};

}  // namespace

void add_roller(Stage& stage, Rng rng, Actors& actors) { actors.push_back(std::make_unique<Roller>(stage, rng)); }

}  // namespace flux::sim
