// Runs one seed: a cluster with clients and faults for some time, then without faults, until all nodes must agree.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>

#include "faults.h"
#include "history/transaction_load.h"
#include "seed_features.h"
#include "workload.h"

namespace flux::sim {

struct TrialOptions {
  uint64_t seed = 1;
  int64_t seconds = 60;         // simulated seconds of all phases, without the time that the cluster takes to settle
  std::set<FaultKind> without;  // kinds of faults that are left out
  std::set<Feature> without_features;
  bool canary = false;       // leave one acknowledged write out of the history; the check must then fail
  World::Narrator narrator;  // prints the events; null: nothing is printed
};

// Plain numbers, which can be sent between processes.
struct OutcomeCounts {
  uint64_t story = 0;
  uint64_t events = 0;
  int64_t simulated_us = 0;
  WorkloadCounts operations;
  history::TransactionCounts transactions;
  Features features;
  FaultCounts faults{};
  uint64_t role_changes = 0;
  uint64_t entries = 0;
  uint64_t search_steps = 0;
  bool undecided = false;  // the check of a history was ended because it took too long
  bool in_vain = false;    // the canary found no write to leave out
};

struct TrialOutcome : OutcomeCounts {
  using Counts = OutcomeCounts;
  std::string problem;  // empty: no problem was found
};

TrialOutcome run_trial(const TrialOptions& options);

// A description of the seed's options, for people to read.
std::string describe_seed(const TrialOptions& options);

}  // namespace flux::sim
