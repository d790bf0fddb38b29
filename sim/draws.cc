#include "draws.h"

namespace flux::sim {
namespace {

using enum Feature;

// A segment of the log must hold the largest entry, and the effects of a transaction may have several large values.
constexpr uint64_t kSegmentBytesForLargeValues = 256_KiB;
// The reserves of a full disk are parts of a segment, and each must have several pages.
constexpr uint64_t kSegmentBytesForSmallDisks = 1_MiB;

// The features that are not drawn with the options of the cluster or of a workload.
constexpr std::pair<Feature, double> kChances[] = {
    {kWorkers, 0.3},      {kLayers, 0.3}, {kRegions, 0.2},     {kStandbys, 0.25}, {kGateway, 0.25},  {kCommands, 0.4},
    {kLargeValues, 0.15}, {kQueues, 0.2}, {kIndexes, 0.2},     {kEviction, 0.2},  {kUsers, 0.2},     {kTracking, 0.2},
    {kReceipts, 0.1},     {kFeed, 0.4},   {kBackup, 0.25},     {kScrub, 0.25},    {kRestarts, 0.15}, {kUpgrade, 0.15},
    {kDisaster, 0.15},    {kDoctor, 0.2}, {kSmallDisks, 0.08}, {kSmallPages, 0.4}};
// The features that cluster version 1 lacks.
constexpr Feature kOfVersion2[] = {kRegions, kStandbys, kGateway,  kTransactions, kCommands, kLargeValues, kQueues,
                                   kIndexes, kEviction, kTracking, kReceipts,     kBackup,   kScrub,       kDisaster};

Features draw_features(const Draws& draws, Rng rng) {
  Features features;
  for (const auto& [feature, chance] : kChances) features.set(feature, rng.chance(chance));
  features.set(kGroups, draws.knobs.node.groups != 1);
  features.set(kLeases, draws.knobs.node.read_consistency == api::Consistency::kLease);
  features.set(kFlushes, draws.workload.flushes > 0);
  features.set(kSessions, draws.workload.session_clients > 0);
  features.set(kScripts, draws.workload.scripts > 0);
  features.set(kRanges, draws.workload.in_order);
  features.set(kTransactions, draws.transactions.clients > 0);
  // Some features show little without another one.
  if (features.has(kStandbys) && rng.chance(0.5)) features.set(kDisaster);
  if (features.has(kBackup) || features.has(kDisaster)) features.set(kReceipts);
  if (features.has(kLargeValues)) features.set(kCommands);
  if (features.has(kUpgrade)) features.set(kRestarts);
  for (size_t first = 0; first < kFeatureCount; ++first) {
    for (size_t later = first + 1; later < kFeatureCount && features.has(Feature(first)); ++later) {
      if (!can_meet(Feature(first), Feature(later))) features.set(Feature(later), false);
    }
  }
  return features;
}

void fit_knobs(const Features& features, Rng rng, Knobs& knobs) {
  const auto between = [&](Feature feature, uint64_t low, uint64_t high, uint64_t otherwise) {
    const uint64_t drawn = rng.between(low, high);
    return features.has(feature) ? drawn : otherwise;
  };
  knobs.workers = between(kWorkers, 2, 3, 1);
  knobs.layered_every = between(kLayers, 1, 2, 0);
  knobs.regions = between(kRegions, 2, 3, 0);
  knobs.node.memory_bytes_max = between(kEviction, 20_KiB, 100_KiB, 0);
  knobs.has_all_doors = features.has(kUsers);
  knobs.has_gateway = features.has(kGateway);
  if (!features.has(kGroups)) knobs.node.groups = 1;
  if (!features.has(kLeases)) knobs.node.read_consistency = api::Consistency::kLinearizable;
  if (!features.has(kUpgrade)) knobs.node.newest_version = kNewestVersion;
  if (features.has(kLargeValues)) knobs.node.wal_segment_bytes = kSegmentBytesForLargeValues;
  if (!features.has(kSmallDisks)) return;
  knobs.node.wal_segment_bytes = kSegmentBytesForSmallDisks;
  // Users cannot change these two, and the reserves rely on them.
  knobs.node.wal_prefill = true;
  knobs.node.wal_spare_segments = node::NodeOptions().wal_spare_segments;
}

void fit_workloads(Draws& draws) {
  const Features& features = draws.features;
  if (!features.has(kFlushes)) draws.workload.flushes = 0;
  if (!features.has(kSessions)) draws.workload.session_clients = 0;
  if (!features.has(kScripts)) draws.workload.scripts = 0;
  if (!features.has(kRanges)) draws.workload.in_order = false;
  if (!features.has(kTransactions)) draws.transactions = {};
  if (features.has(kLargeValues)) draws.transactions.load.large_share = 0.3;
  if (draws.plan.has(FaultKind::kClockStep)) draws.workload.wall_error_max = Millis(2 * draws.plan.clock_step_ms_max);
}

// Most entries pause several times, and many reads go to a snapshot.
void slow_down_commands(Rng rng, Knobs& knobs) {
  knobs.step_time = Micros(rng.between(1, 10));
  knobs.node.work_slice = knobs.step_time * static_cast<int64_t>(rng.between(2, 40));
  knobs.node.snapshot_work = Micros(rng.between(5'000, 200'000));
}

// No disaster strikes while a damaged host is being replaced.
void spare_disks(FaultPlan& plan) {
  using enum FaultKind;
  for (const FaultKind kind : {kRot, kStaleSector, kMisdirected, kWipe, kRollback})
    plan.every[static_cast<size_t>(kind)] = Micros(0);
}

}  // namespace

Draws draw(uint64_t seed, const std::set<Feature>& without) {
  Rng rng(seed);
  Draws draws;
  draws.knobs = Knobs::draw(rng.fork());
  draws.workload = WorkloadOptions::draw(rng.fork());
  draws.plan = FaultPlan::draw(rng.fork());
  draws.transactions = TransactionWorkloadOptions::draw(rng.fork());
  for (uint64_t* const part : {&draws.world, &draws.clients, &draws.faults, &draws.minority, &draws.feed,
                               &draws.transaction_clients, &draws.actors})
    *part = rng.next();
  draws.features = draw_features(draws, rng.fork());
  const ClusterVersion recent = draws.world % 2 == 0 ? kVersion2 : kVersion3;
  draws.knobs.node.newest_version = rng.chance(0.3) ? kVersion1 : recent;
  if (draws.features.has(kUpgrade) && draws.knobs.node.newest_version == kVersion1) {
    for (const Feature feature : kOfVersion2) draws.features.set(feature, false);
  }
  // A scrub needs something to find.
  Micros& rot_every = draws.plan.every[static_cast<size_t>(FaultKind::kRottenRecord)];
  if (rng.chance(0.5) && draws.features.has(kScrub)) rot_every = Millis(8'000);
  const bool has_disaster = draws.features.has(kDisaster);
  for (const Feature feature : without) draws.features.set(feature, false);
  fit_knobs(draws.features, rng.fork(), draws.knobs);
  fit_workloads(draws);
  const auto halvings = static_cast<unsigned>(rng.between(8, 14));
  draws.portion_halvings = draws.features.has(kSmallPages) ? halvings : 0;
  if (has_disaster && rng.chance(0.8)) spare_disks(draws.plan);
  // Without small pages the meter looks too seldom for the commands of the workloads.
  draws.features.set(kSlowCommands,
                     rng.chance(draws.features.has(kSmallPages) ? 0.7 : 0.2) && !without.contains(kSlowCommands));
  if (draws.features.has(kSlowCommands)) slow_down_commands(rng.fork(), draws.knobs);
  draws.features.set(kQuotas, rng.chance(0.15) && !without.contains(kQuotas));
  draws.knobs.has_settings = draws.features.has(kQuotas);
  draws.features.set(kEtcd, rng.chance(0.2) && !without.contains(kEtcd));
  draws.knobs.has_etcd = draws.features.has(kEtcd);
  // The chunks of a store are larger.
  if (draws.knobs.has_etcd) draws.knobs.node.wal_segment_bytes += 64_KiB;
  // A segment must hold the lock of a script that has written two documents.
  if (draws.features.has(kIndexes)) draws.knobs.node.wal_segment_bytes += 64_KiB;
  draws.features.set(kSmallBudgets, rng.chance(0.2) && !without.contains(kSmallBudgets));
  if (draws.features.has(kSmallBudgets)) {
    draws.budget_halvings = static_cast<unsigned>(rng.between(14, 20));
    draws.window_bytes = size_t{1} << rng.between(8, 13);
  }
  return draws;
}

}  // namespace flux::sim
