// Keeps the last hour of this node's measurements, and collects the reports of all nodes for an operator
// (docs/design/0028-console.md). Owned by the loop of group 0.
#pragma once

#include <deque>
#include <memory>

#include "api/survey.h"
#include "node/upkeep/load_rows.h"
#include "node/upkeep/parts.h"

namespace flux::node {

class MonitorService final : public UpkeepService {
 public:
  using CheckReadiness = std::function<void(api::ChecksDone)>;  // as api::AdminService::readiness()
  MonitorService(const UpkeepParts& parts, CheckReadiness check_readiness);

  // See api::AdminService::survey().
  void survey(const api::SurveyRequest& request, absl::AnyInvocable<void(api::Survey)> done);

  void on_peer_call(NodeId from, std::string request, api::CallDone done) override;

 private:
  // What the replicas of all workers say.
  struct Replicas {
    api::NodeReport report;                // only the parts that come from replicas
    uint64_t lag_us = 0;                   // as in api::Sample
    std::shared_ptr<const LoadRows> rows;  // null: the load is not wanted
    std::vector<uint64_t> operations;      // for each row

    void add(Replica& replica, MonoTime now);
  };
  using ReplicasDone = absl::AnyInvocable<void(Replicas)>;

  // Visits the workers from `next` on, each on its loop.
  void ask_replicas(size_t next, Replicas replicas, ReplicasDone done);
  void schedule_sample();
  void take_sample();
  void complete(const api::SurveyRequest& request, api::NodeReport& report) const;
  void add_details(const api::SurveyRequest& request, api::NodeReport report, api::CallDone done);
  std::optional<uint64_t> disk_free_bytes() const;
  uint64_t usual_sync_p99_us() const;
  std::shared_ptr<const LoadRows> rows();

  const UpkeepParts parts_;
  const CheckReadiness check_readiness_;
  env::Loop& loop_;
  const MonoTime started_;
  MonoTime sampled_;
  std::deque<api::Sample> samples_;  // ascending
  std::deque<api::LoadSample> loads_;
  std::shared_ptr<const LoadRows> rows_;
};

}  // namespace flux::node
