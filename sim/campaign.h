// Runs many seeds in several processes. A seed that crashes or hangs fails alone.
#pragma once

#include <cstdint>

#include "trial.h"

namespace flux::sim {

struct CampaignOptions {
  uint64_t seeds = 100;
  uint64_t from = 1;
  uint64_t jobs = 2;
  bool stop_at_failure = false;
  bool list_probes = false;    // print how many seeds took each rare branch
  bool list_features = false;  // print how many seeds had each feature, and each pair
  bool every_probe = false;    // fail if no seed took some rare branch
  std::set<Feature> with;      // seeds that lack one of these are skipped
  TrialOptions trial;          // its seed is not used
};

// Prints failures when they occur, and statistics at the end. Returns the program's exit code.
int run_campaign(const CampaignOptions& options);

// Leaves out features and kinds of faults, then shortens the time, as long as the seed still fails. Prints how to
// replay the result.
int minimize(TrialOptions options);

}  // namespace flux::sim
