// Judges a cluster.
#pragma once

#include "doctor/facts.h"
#include "doctor/finding.h"

namespace flux::doctor {

Diagnosis diagnose(const Facts& facts);

}  // namespace flux::doctor
