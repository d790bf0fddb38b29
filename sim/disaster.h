// Ends the faults of a run with a loss for good: of the primary site, or of any hosts. The operator then promotes
// standbys by force, or recovers the cluster from the survivors, while the clients go on. If the tool refuses, the
// hosts come back.
#pragma once

#include "actors/actor.h"
#include "backup/recover.h"

namespace flux::sim {

class Disaster {
 public:
  using Wait = ToolConnection<Cluster>::Wait;
  // `accept_loss` is called before the survivors serve, if they may lack acknowledged writes.
  Disaster(Stage& stage, Rng rng, Wait wait, std::function<void()> accept_loss)
      : stage_(stage),
        cluster_(stage.cluster),
        rng_(rng),
        wait_(std::move(wait)),
        accept_loss_(std::move(accept_loss)) {}

  // Sets Stage::aftermath if the cluster has a new timeline. Returns false if it stays closed, as it may after a loss.
  // REQUIRES: no damaged host is being replaced.
  bool strike();

 private:
  backup::RecoveryOptions choose_survivors();
  // Starts the tool, and lets it drop the groups without a survivor.
  Result<backup::RecoveryReport> examine(backup::RecoveryOptions& options);
  bool recover(backup::RecoveryOptions options);
  // Stops the survivor that the tool calls removed, as it advises. Returns false if the failure is another one.
  bool leave_out_removed(const Status& failure, backup::RecoveryOptions& options);
  std::unique_ptr<backup::Connection> dial(const env::Address& endpoint);
  void begin_moves();
  void fall_apart();
  // Cuts all links between these hosts and the others.
  void cut_off(const std::set<size_t>& hosts);
  void pass(Millis least, Millis most);
  void note(const backup::RecoveryReport& report);

  Stage& stage_;
  Cluster& cluster_;
  Rng rng_;
  const Wait wait_;
  const std::function<void()> accept_loss_;
  std::set<size_t> lost_;
  bool has_lost_standby_ = false;
  std::optional<backup::Recovery> tool_;
  bool is_repeated_ = false;
};

}  // namespace flux::sim
