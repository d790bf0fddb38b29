// The repository of a run, and the actors who use it.
#pragma once

#include "actors/receipt_client.h"
#include "backup/restore.h"

namespace flux::sim {

struct Archive {
  std::unique_ptr<backup::Repository> repository;
  backup::WorkspaceOptions workspace;

  // `fluxkv restore`. The plan is left in `plan`, unless that is null.
  Result<backup::Restored> restore(backup::Connection& connection, backup::RestoreOptions options,
                                   backup::RestorePlan* plan = nullptr) const;
};

// Whether a restore may end with this error although nothing is wrong: it was refused, or the cluster was out of order.
bool is_excused(const Status& status);

// The archive lives as long as the actors.
Archive& add_backup_agent(Stage& stage, Rng rng, Actors& actors);
// `receipts` may be null.
void add_restorer(Stage& stage, Archive& archive, const Receipts* receipts, Rng rng, Actors& actors);
void add_undoer(Stage& stage, Archive& archive, Rng rng, Actors& actors);

}  // namespace flux::sim
