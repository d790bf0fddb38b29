#include "node/eviction_pacer.h"

#include <utility>

namespace flux::node {
namespace {

// Sizes may be off while an entry is paused. But a group that is always busy must evict, too.
bool has_sizes(const Replica& replica) { return replica.running() && !replica.install(); }

// Runs while a keyspace has a policy, and once afterwards.
void refresh(Replica& replica, const api::EvictionPolicies& policies) {
  WorkerRecord& record = replica.record();
  if (!replica.running() || policies.empty()) {
    record.evictable_bytes = 0;
    return replica.evictor().stop();
  }
  if (!has_sizes(replica)) return;
  const Result<uint64_t> evictable = replica.evictor().refresh(policies, replica.leads());
  if (!evictable.ok()) return replica.halt(evictable.status());
  record.data_bytes = replica.engine().data_bytes();
  record.evictable_bytes = *evictable;
}

}  // namespace

void EvictionPacer::pace(const api::EvictionPolicies& policies, bool measures_process) {
  const bool was_evicting = std::exchange(is_evicting_, !policies.empty() && parts_.is_in_memory());
  if (!is_evicting_ && !was_evicting) return;
  MemoryPressure::Load load;
  for (const auto& [id, replica] : parts_.replicas.all()) {
    refresh(*replica, policies);
    // An index shrinks by the same share as its keys.
    const DerivedIndexes::Memory indexes = replica->reads().derived_indexes().memory(policies);
    load.data_bytes += replica->record().data_bytes + indexes.live_bytes;
    load.evictable_bytes +=
        replica->record().evictable_bytes + (replica->record().evictable_bytes > 0 ? indexes.evictable_bytes : 0);
    load.engine_bytes += replica->engine().memory_used() + indexes.bytes;
  }
  MemoryPressure& pressure = parts_.shared.pressure;
  pressure.set_load(parts_.number, load);
  if (measures_process && parts_.is_first()) pressure.note_process(parts_.shared.admission.lasting_memory());
  parts_.shared.admission.set_can_evict(pressure.has_evictable_data());
  const double part = pressure.part_to_evict(parts_.shared.admission.eviction_bytes_max(pressure.evictable_bytes()));
  for (const auto& [id, replica] : parts_.replicas.all()) {
    if (has_sizes(*replica)) report_to_leader(*replica, part);
  }
}

// A lost report does no harm, because the next one replaces it.
void EvictionPacer::report_to_leader(Replica& replica, double part_to_evict) {
  const raft::Core& core = replica.core();
  EvictionReport report{.group = replica.id(), .data_bytes_max = {}, .reads = replica.evictor().take_reads()};
  const uint64_t data_bytes = replica.record().data_bytes;
  const auto excess = static_cast<uint64_t>(part_to_evict * static_cast<double>(replica.record().evictable_bytes));
  // The sizes of a replica that catches up are those of the past.
  const bool is_current = core.applied_index() + kNewLeaderLagMax >= core.last_index();
  if (excess > 0 && is_current && !core.membership().is_learner(core.id()))
    report.data_bytes_max = data_bytes - std::min(data_bytes, excess);
  if (!report.data_bytes_max && report.reads.empty()) return;
  if (replica.leads()) return on_report(report);
  if (core.leader() != kNobody)
    parts_.peers.call(core.leader(), PeerMessage::kEviction, write_fields(report), [](const auto&) {});
}

void EvictionPacer::on_report(const EvictionReport& report) {
  Replica* const replica = parts_.replicas.find(report.group);
  if (replica == nullptr || !replica->leads() || !has_sizes(*replica)) return;
  replica->evictor().note_reads(report.reads, parts_.wall_now());
  if (report.data_bytes_max) replica->evictor().shrink_to(*report.data_bytes_max);
  if (replica->evictor().has_work()) parts_.replicas.wake(*replica);
}

}  // namespace flux::node
