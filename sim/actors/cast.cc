#include "actors/cast.h"

#include "actors/archive.h"

namespace flux::sim {

Actors make_actors(Stage& stage, Rng rng) {
  using enum Feature;
  constexpr std::pair<Feature, void (*)(Stage&, Rng, Actors&)> kCast[] = {
      {kStandbys, add_standby_keeper},  {kRegions, add_region_keeper},    {kRestarts, add_roller},
      {kGateway, add_gateway},          {kCommands, add_command_clients}, {kQueues, add_queue_clients},
      {kIndexes, add_index_clients},    {kEviction, add_cache_client},    {kUsers, add_restricted_client},
      {kTracking, add_tracking_client}, {kScrub, add_scrubber},           {kDoctor, add_examiner},
      {kSmallDisks, add_hoarder},       {kCommands, add_deadline_client}, {kQueues, add_swapper},
      {kCommands, add_pipeliner},       {kTracking, add_publishers},
  };
  Actors actors;
  for (const auto& [feature, add] : kCast) {
    const Rng own = rng.fork();
    if (stage.features.has(feature)) add(stage, own, actors);
  }
  const Rng of_receipts = rng.fork();
  const Receipts* const receipts =
      stage.features.has(kReceipts) ? add_receipt_client(stage, of_receipts, actors) : nullptr;
  if (stage.features.has(kBackup)) {
    Archive& archive = add_backup_agent(stage, rng.fork(), actors);
    add_restorer(stage, archive, receipts, rng.fork(), actors);
    add_undoer(stage, archive, rng.fork(), actors);
  }
  if (stage.features.has(kQuotas)) add_tenant(stage, rng.fork(), actors);
  if (stage.features.has(kEtcd)) add_etcd_clients(stage, rng.fork(), actors);
  if (stage.features.has(kSmallBudgets)) add_slow_readers(stage, rng.fork(), actors);
  if (stage.features.has(kQuotas)) add_hoarder_of_memory_or_quota(stage, rng.fork(), actors);
  if (stage.features.has(kIndexes)) add_document_client(stage, rng.fork(), actors);
  if (stage.features.has(kUsers)) add_lodger(stage, rng.fork(), actors);
  if (stage.features.has(kIndexes)) add_search_client(stage, rng.fork(), actors);
  return actors;
}

}  // namespace flux::sim
