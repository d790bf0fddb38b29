// How a worker tells the leaders of its groups how much to evict (docs/design/0036-caches.md).
#include <utility>

#include "node/worker.h"

namespace flux::node {

void Worker::pace_eviction(bool measures_process) {
  const api::EvictionPolicies& policies = cluster_state_->eviction;
  const bool was_evicting = std::exchange(is_evicting_, !policies.empty() && options().engine == EngineKind::kMemory);
  if (!is_evicting_ && !was_evicting) return;
  MemoryPressure::Load load;
  for (const auto& [id, replica] : replicas_) {
    replica->refresh_eviction(policies);
    load.data_bytes += replica->sizes().data_bytes;
    load.evictable_bytes += replica->sizes().evictable_bytes;
    load.engine_bytes += replica->engine().memory_used();
  }
  MemoryPressure& pressure = shared_.pressure;
  pressure.set_load(number_, load);
  if (measures_process && is_first_) pressure.note_process(shared_.admission.memory_used());
  shared_.admission.set_can_evict(pressure.has_evictable_data());
  const double part = pressure.part_to_evict(shared_.admission.memory_bytes_max());
  for (const auto& [id, replica] : replicas_) {
    if (replica->is_readable()) report_to_leader(*replica, part);
  }
}

// A lost report does no harm, because the next one replaces it.
void Worker::report_to_leader(Replica& replica, double part_to_evict) {
  const raft::Core& core = replica.core();
  EvictionReport report{.group = replica.id(), .data_bytes_max = {}, .reads = replica.evictor().take_reads()};
  const auto [data_bytes, evictable_bytes] = replica.sizes();
  const auto excess = static_cast<uint64_t>(part_to_evict * static_cast<double>(evictable_bytes));
  // The sizes of a replica that catches up are those of the past.
  const bool is_current = core.applied_index() + kNewLeaderLagMax >= core.last_index();
  if (excess > 0 && is_current && !core.membership().is_learner(core.id()))
    report.data_bytes_max = data_bytes - std::min(data_bytes, excess);
  if (!report.data_bytes_max && report.reads.empty()) return;
  if (replica.leads()) return on_eviction_report(report);
  if (core.leader() != kNobody) call(core.leader(), PeerMessage::kEviction, write_fields(report), [](const auto&) {});
}

void Worker::on_eviction_report(const EvictionReport& report) {
  Replica* const replica = find(report.group);
  if (replica == nullptr || !replica->leads() || !replica->is_readable()) return;
  replica->evictor().note_reads(report.reads, wall_now());
  if (report.data_bytes_max) replica->evictor().shrink_to(*report.data_bytes_max);
  if (replica->evictor().has_work()) wake(*replica);
}

}  // namespace flux::node
