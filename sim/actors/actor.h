// A client or an operator in a run. Its code blocks, as a program does: the world goes on while it waits.
#pragma once

#include <absl/functional/function_ref.h>

#include <functional>
#include <memory>
#include <optional>

#include "base/probe.h"
#include "env/fiber.h"
#include "operator.h"
#include "seed_features.h"
#include "tool_connection.h"

namespace flux::sim {

// The outcome of a recovery or a failover, and what it has reported.
struct Aftermath {
  MonoTime serves_since;
  std::set<size_t> lost_hosts;
  std::map<GroupId, api::Verdict> verdicts;  // of the groups that go on
};

// All that the actors of a run share.
struct Stage {
  World& world;
  Cluster& cluster;
  Invariants& truth;
  Operator& hands;
  Features features;
  Micros wall_error_max;  // between any two clocks
  bool is_peace = false;  // the faults have ended
  bool is_audit = false;  // the cluster has come to rest, and only its members are asked
  std::optional<Aftermath> aftermath = {};
  uint64_t hosts_of_clients = 0;

  size_t draw_host(Rng& rng) const;
};

class Actor {
 public:
  // An operator stops with the faults. A client goes on in peace.
  enum class Role : uint8_t { kOperator, kClient };
  enum class Phase : uint8_t { kPrepare, kWork, kAudit };

  Actor(Stage& stage, Role role, Rng rng) : stage_(stage), cluster_(stage.cluster), rng_(rng), role_(role) {}
  // REQUIRES: is_idle().
  virtual ~Actor() = default;

  // --- For the trial -------------------------------------------------------------------------------------------------
  Role role() const { return role_; }
  // Whether its checks still hold after a failover has lost acknowledged writes.
  virtual bool bears_loss() const { return false; }
  // REQUIRES: is_idle().
  void begin(Phase phase);
  // Call it after every event.
  void resume_if_due();
  // Ends the work after the present step.
  void stop();
  // Ends the actor for good, and at once.
  void cancel();
  bool is_idle() const { return fiber_.is_done(); }

  // --- For the actor's own code --------------------------------------------------------------------------------------
  // After cancel() no wait takes time, so each loop must look at this.
  bool is_cancelled() const { return is_cancelled_; }
  // Returns whether `done` holds. It is called after every event, so it must be cheap.
  bool wait(Micros at_most, const std::function<bool()>& done);
  void sleep(Micros time);
  // Repeats `attempt` with pauses. Reports that `what` does not happen, unless an attempt succeeds within a minute.
  bool insist(std::string_view what, const std::function<bool()>& attempt);
  void report(std::string problem);
  Stage& stage() { return stage_; }

 protected:
  // Before the first fault.
  virtual void prepare() {}
  // Is repeated until stop().
  virtual void step() = 0;
  // Before a step or the audit, if a FLUSHALL has begun or ended: makes the actor's model of its keys true again.
  // Returns false if that has to be repeated.
  virtual bool relearn() { return true; }
  // After the last step.
  virtual void finish() {}
  // When the cluster has come to rest. The actors take turns.
  virtual void audit() {}

  // Reports that the keys differ from the model, unless a FLUSHALL since relearn() may be the reason.
  void report_difference(std::string problem);
  // Sleeps for a random time. Returns false if the actor is stopped, and then at once.
  bool rest(Millis least, Millis most);
  // Calls `begin(node, done)` on the first loop of a host, perhaps after this has returned. nullopt: no answer came.
  template <typename Answer, typename Begin>
  std::optional<Answer> call(size_t host, const Begin& begin) {
    if (!cluster_.up(host) || is_cancelled_) return std::nullopt;
    const auto answer = std::make_shared<std::optional<Answer>>();
    stage_.world.at(now(), cluster_.loop(host), [&node = cluster_.node(host), begin, answer] {
      begin(node, [answer](Answer given) { answer->emplace(std::move(given)); });
    });
    wait(Millis(7'000), [&] { return answer->has_value() || !cluster_.up(host); });
    return *answer;
  }
  // Asks some node. kAlreadyExists counts as a success, because an earlier attempt may have worked.
  Status change(const api::ClusterRequest& request);
  // A backup tool's way to the cluster.
  ToolConnection<Cluster> connect_tool();
  // The newest state of the controller; null while it has no leader.
  node::ClusterStatePtr controller();
  MonoTime now() const { return stage_.world.now(); }

  Stage& stage_;
  Cluster& cluster_;
  Rng rng_;

 private:
  bool follow_flushes();

  const Role role_;
  env::Fiber fiber_;
  const std::function<bool()>* awaited_ = nullptr;
  MonoTime waits_until_;
  uint64_t news_of_flushes_ = 0;
  MonoTime relearned_at_;
  bool is_stopped_ = false;
  bool is_cancelled_ = false;
};

using Actors = std::vector<std::unique_ptr<Actor>>;

// As World::run(), with the actors.
bool run_with(const Actors& actors, World& world, MonoTime until, absl::FunctionRef<bool()> done);

}  // namespace flux::sim
