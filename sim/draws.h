// All that a seed decides before its run begins.
#pragma once

#include <set>

#include "faults.h"
#include "seed_features.h"
#include "transaction_workload.h"
#include "workload.h"

namespace flux::sim {

struct Draws {
  Features features;
  unsigned portion_halvings = 0;  // base/portion.h
  unsigned budget_halvings = 0;
  size_t window_bytes = SIZE_MAX;
  Knobs knobs;
  WorkloadOptions workload;
  TransactionWorkloadOptions transactions;
  FaultPlan plan;

  // The seeds of the parts.
  uint64_t world = 0;
  uint64_t clients = 0;
  uint64_t faults = 0;
  uint64_t minority = 0;
  uint64_t feed = 0;
  uint64_t transaction_clients = 0;
  uint64_t actors = 0;
};

// A feature that is left out changes no other draw.
Draws draw(uint64_t seed, const std::set<Feature>& without = {});

}  // namespace flux::sim
