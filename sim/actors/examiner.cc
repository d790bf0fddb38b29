// An operator who asks the doctor. It must not say "well" if some ailment has lasted from the question to the answer,
// and it must raise no alarm in the end.
#include "actors/cast.h"
#include "doctor/diagnosis.h"
#include "server/gather_facts.h"

namespace flux::sim {
namespace {

class Examiner final : public Actor {
 public:
  Examiner(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {}
  bool bears_loss() const override { return true; }

 private:
  // Each function tells whether the ailment holds now.
  using Ailments = std::map<std::string, std::function<bool()>>;

  void step() override {
    if (rest(Millis(0), Millis(2'000))) examine(stage_.draw_host(rng_));
  }

  void audit() override {
    insist("the doctor's word that all keys are served", [this] {
      const size_t host = stage_.draw_host(rng_);
      if (!cluster_.is_upgraded(host)) return true;  // a disaster has ended the upgrade
      const std::optional<doctor::Diagnosis> diagnosis = examine(host);
      return diagnosis && std::ranges::none_of(diagnosis->findings, is_false_alarm);
    });
  }

  // Rot and a full cache may outlast the faults.
  static bool is_false_alarm(const doctor::Finding& finding) {
    return finding.severity == doctor::Severity::kCritical && finding.kind != "diverged" &&
           finding.kind != "memory_full";
  }

  std::optional<doctor::Diagnosis> examine(size_t asked) {
    if (!cluster_.up(asked) || !cluster_.is_upgraded(asked) || cluster_.damaged(asked)) return std::nullopt;
    Ailments ailments = possible_ailments(asked);
    const auto facts = std::make_shared<std::optional<Result<doctor::Facts>>>();
    stage_.world.at(now(), cluster_.loop(asked), [&services = cluster_.doors(asked).services(), facts] {
      server::gather_facts(services, [facts](Result<doctor::Facts> found) { *facts = std::move(found); });
    });
    wait(Millis(7'000), [&] {
      if (!cluster_.up(asked)) return true;
      std::erase_if(ailments, [](const auto& each) { return !each.second(); });
      return facts->has_value();
    });
    if (!*facts || !(*facts)->ok()) return std::nullopt;
    doctor::Diagnosis diagnosis = doctor::diagnose((*facts)->value());
    stage_.world.say("the doctor at n{}: {}", asked + 1, diagnosis.summary);
    if (ailments.empty()) return diagnosis;
    FLUX_PROBE("check: the doctor meets an ailment");
    if (diagnosis.state == doctor::State::kWell)
      report(fmt::format("the doctor at n{} says 'well', and {}", asked + 1, ailments.begin()->first));
    return diagnosis;
  }

  // The doctor answers for the nodes and groups that its node knows.
  Ailments possible_ailments(size_t asked) {
    Ailments ailments;
    const auto config = cluster_.cluster_state(asked)->config;
    const auto add = [&](const std::string& name, const auto& holds) {
      ailments[name] = [=, this] { return cluster_.cluster_state(asked)->config == config && holds(); };
    };
    for (const auto& [id, node] : config->nodes) {
      const std::optional<size_t> host = cluster_.host_of(id);
      if (!host || node.state == ctrl::NodeState::kRemoved) continue;
      const std::string name = Cluster::name_of(*host);
      add(name + " is down", [this, i = *host] { return !cluster_.up(i); });
      // An older release may send no report.
      if (!cluster_.is_upgraded(*host)) return ailments;
      add(name + " has a full disk", [this, i = *host] { return cluster_.up(i) && cluster_.node(i).stats().log_full; });
      add(name + " has no memory",
          [this, i = *host] { return cluster_.up(i) && !cluster_.node(i).check_memory().ok(); });
    }
    for (const auto& [id, group] : config->groups) {
      if (group.state == ctrl::GroupState::kServing)
        add(fmt::format("group {} has no leader", id), [this, of = id] { return !cluster_.leader(of); });
    }
    add("the controller has no leader", [this] { return !cluster_.leader(kControlGroup); });
    return ailments;
  }
};

}  // namespace

void add_examiner(Stage& stage, Rng rng, Actors& actors) { actors.push_back(std::make_unique<Examiner>(stage, rng)); }

}  // namespace flux::sim
