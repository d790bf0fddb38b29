// An operator who acts on a claim while the faults stand still. If can-stop says yes for a node, or the doctor says
// that the cluster survives the loss of any, the operator stops that node. Then every group must take writes.
#include "actors/cast.h"
#include "doctor/diagnosis.h"
#include "doctor/stop_check.h"
#include "server/gather_facts.h"

namespace flux::sim {
namespace {

// Pauses and faults of messages end by themselves, and nodes notice a silent link, within this time.
constexpr Micros kStandstill = Millis(15'000);
constexpr Micros kWritePatience = Millis(30'000);

class Stopper final : public Actor {
 public:
  Stopper(Stage& stage, Rng rng) : Actor(stage, Role::kOperator, rng) {}

 private:
  void prepare() override {
    sleep(kStandstill);
    const size_t asked = stage_.draw_host(rng_), victim = stage_.draw_host(rng_);
    if (!cluster_.up(asked) || !cluster_.is_upgraded(asked) || cluster_.damaged(asked) || !cluster_.up(victim)) return;
    const std::string before = conditions(victim);
    const std::string claim = rng_.chance(0.5) ? ask_can_stop(asked, victim) : ask_doctor(asked);
    if (claim.empty() || conditions(victim) != before) return;
    stage_.world.say("{} -> an operator stops n{}", claim, victim + 1);
    cluster_.kill(victim);
    std::set<GroupId> waiting = groups_with_keys();
    for (const MonoTime end = now() + kWritePatience; !waiting.empty() && now() < end && !is_cancelled();
         sleep(Millis(200))) {
      std::erase_if(waiting, [this](GroupId group) { return takes_write(group); });
      // No claim covers a later fault, or the work of another operator.
      if (conditions(victim) != before) return;
    }
    FLUX_PROBE("check: writes go on after a stop that was called safe");
    if (waiting.empty()) return;
    report(fmt::format("{}, but group {} takes no write without n{}: {}", claim, *waiting.begin(), victim + 1,
                       cluster_.describe()));
  }

  void step() override { rest(Millis(1'000), Millis(1'000)); }

  // All that may change by itself, or by the hand of somebody else.
  std::string conditions(size_t victim) {
    std::string text;
    ConfigNum config;
    for (size_t host = 0; host < cluster_.hosts(); ++host) {
      if (host == victim || !cluster_.up(host)) continue;
      node::Node& node = cluster_.node(host);
      const auto has_halted = [](const api::GroupStatus& group) { return !group.halted.empty(); };
      text += fmt::format("n{} {} {} {} {}; ", host + 1, node.stats().log_full, node.check_memory().ok(),
                          std::ranges::count_if(cluster_.groups(host), has_halted),
                          cluster_.cluster_state(host)->upkeep->restore.has_value());
      config = std::max(config, cluster_.cluster_state(host)->config->num);
    }
    return fmt::format("{}{}", text, config);
  }

  // These return the claim; empty if there is none.
  std::string ask_can_stop(size_t asked, size_t victim) {
    const auto verdict = call<Result<doctor::StopVerdict>>(asked, [victim](node::Node& node, const auto& done) {
      server::gather_stop_verdict(node.admin(0), Cluster::name_of(victim), done);
    });
    const bool says_yes = verdict && verdict->ok() && (*verdict)->waits_for.empty() && (*verdict)->pauses.empty();
    return says_yes ? fmt::format("can-stop at n{} says yes", asked + 1) : "";
  }
  std::string ask_doctor(size_t asked) {
    const auto facts = call<Result<doctor::Facts>>(
        asked, [&services = cluster_.doors(asked).services()](node::Node&, const auto& done) {
          server::gather_facts(services, done);
        });
    const std::string summary = facts && facts->ok() ? doctor::diagnose(facts->value()).summary : "";
    return summary.find("survives") != std::string::npos
               ? fmt::format("the doctor at n{} says '{}'", asked + 1, summary)
               : "";
  }

  // Also finds a key of each.
  std::set<GroupId> groups_with_keys() {
    node::ClusterStatePtr newest;
    for (size_t host = 0; host < cluster_.hosts(); ++host) {
      if (cluster_.up(host) && (newest == nullptr || cluster_.cluster_state(host)->config->num > newest->config->num))
        newest = cluster_.cluster_state(host);
    }
    std::set<GroupId> groups;
    for (int i = 0; i < 200 && newest != nullptr; ++i) {
      const std::string key = fmt::format("stopper{}", i);
      const GroupId group = newest->routes->group_of({}, key);
      if (groups.insert(group).second) keys_[group] = key;
    }
    return groups;
  }

  // The write needs room and a commit as any other. Its condition never holds, so the other checks see no change.
  bool takes_write(GroupId group) {
    const std::optional<size_t> leader = cluster_.leader(group);
    const auto status =
        call<Status>(leader.value_or(stage_.draw_host(rng_)), [key = keys_[group]](node::Node& node, const auto& done) {
          const api::Command put = api::Put{.key = key, .condition = api::Condition::kIfPresent};
          node.kv(0).write({.commands = {&put, 1}}, [done](const api::WriteReply& reply) { done(reply.status); });
        });
    if (status && !status->ok()) stage_.world.say("a write to group {}: {}", group, status->to_string());
    return status && status->ok();
  }

  std::map<GroupId, std::string> keys_;
};

}  // namespace

void add_stopper(Stage& stage, Rng rng, Actors& actors) { actors.push_back(std::make_unique<Stopper>(stage, rng)); }

}  // namespace flux::sim
