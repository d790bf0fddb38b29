// The parts of diagnose().
#pragma once

#include <vector>

#include "doctor/facts.h"
#include "doctor/finding.h"

namespace flux::doctor {

using Findings = std::vector<Finding>;

// Quorums and standbys: whether the groups can serve.
void find_stopped_groups(const Facts& facts, Findings& findings);
// Silence, disks, memory, lag, certificates and unsafe settings.
void find_in_nodes(const Facts& facts, Findings& findings);
// Copies, scrubs, backups, streams and the upgrade.
void find_in_upkeep(const Facts& facts, Findings& findings);

// `diagnosis` has its state and its ranked findings.
std::string summarize(const Facts& facts, const Diagnosis& diagnosis);

}  // namespace flux::doctor
