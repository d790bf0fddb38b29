// Keeps scripts from using up the reserve of a short disk, and from passing a quota.
//
// Above the memory limit, Redis lets a script add data once it has written anything. A rate limiter that first removes
// would so fill the disk for good. Here a script that tries to add data fails as a whole, without effects.
#pragma once

#include <memory>

#include "api/script_engine.h"
#include "node/replica/admission.h"

namespace flux::node {

// `admission` must outlive the result.
std::unique_ptr<api::ScriptEngine> guard_space(std::unique_ptr<api::ScriptEngine> engine, const Admission& admission);

}  // namespace flux::node
