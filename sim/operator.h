// Plays the operator of the cluster: knows which disks are damaged, and replaces the hosts that have them.
//
// It is also the fault atlas: it decides which disks faults may damage. In every membership that may be in force, a
// quorum of intact voters must remain, and each of them must know what the damaged one has lost.
#pragma once

#include <memory>
#include <vector>

#include "cluster.h"

namespace flux::sim {

class Operator {
 public:
  Operator(World& world, Cluster& cluster, Rng rng)
      : world_(world), cluster_(cluster), rng_(rng), voters_fewest_(cluster.knobs().size) {}

  // Whether the cluster can do without the data on this host's disk. With `known_to_all`, the other nodes must also
  // have met the host since its last start: otherwise they could not tell that it has forgotten something.
  bool can_lose(size_t victim, bool known_to_all);
  // The disk of this host is damaged. After a while the host is removed, and a new one takes its place.
  void replace(size_t victim);
  // Another part of the simulation asks to remove a member, or to take its vote. The request may take effect late.
  void removal_asked();
  bool has_asked_removal() const { return removal_asked_ != MonoTime(); }
  // The same for a mode that is set without the standbys.
  void force_asked() { has_asked_force_ = true; }
  bool has_asked_force() const { return has_asked_force_; }
  // Whether there are hosts to replace, or replacements that are not voters yet.
  bool busy() const { return !jobs_.empty(); }
  uint64_t replaced() const { return replaced_; }
  // The steps that are not done, for people to read.
  std::string to_text() const;

 private:
  enum class Step : uint8_t { kAdd, kReplace, kWait };
  struct Job {
    size_t victim;
    size_t fresh = SIZE_MAX;  // the host that takes the place of the victim
    Step step = Step::kAdd;
    MonoTime ask_again;
    uint32_t refusals = 0;
  };
  void look(const std::shared_ptr<Job>& job);
  void look_later(const std::shared_ptr<Job>& job, Micros delay);
  void ask_to_add(const std::shared_ptr<Job>& job);
  void ask_to_replace(const std::shared_ptr<Job>& job);
  // Forces the mode async if the groups may be waiting for a damaged standby. Returns whether they may.
  bool do_without_standby(const std::shared_ptr<Job>& job);
  const api::Topology& topology();
  void fewer_voters();
  // Cancels a plan that waits for a damaged host. Returns whether there is one.
  bool cancel_stuck_plan(const std::shared_ptr<Job>& job);
  // Removes a group that was created on the victim and does not serve yet. Returns whether there is one.
  bool give_up_unborn_group(const std::shared_ptr<Job>& job);
  bool resume_paused_plan(const std::shared_ptr<Job>& job);
  // Whether the new host has replaced the old one in all groups.
  bool has_replaced(const Job& job);
  bool knows(size_t host, const node::Identity& newest);
  template <typename Done>
  void ask(const std::shared_ptr<Job>& job, const api::ClusterRequest& request, Done done);

  World& world_;
  Cluster& cluster_;
  Rng rng_;
  // Shared with requests whose answers may come after the job is done.
  std::vector<std::shared_ptr<Job>> jobs_;
  MonoTime removal_asked_;
  bool has_asked_force_ = false;
  // The smallest number of voters that a group has had or may get. Hosts that return to an earlier state must never be
  // a quorum of that many voters.
  size_t voters_fewest_;
  uint64_t replaced_ = 0;
};

}  // namespace flux::sim
