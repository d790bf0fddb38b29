// How much a connection may write before it waits for answers.
#pragma once

#include "api/command.h"
#include "api/limits.h"
#include "server/resp/operators/controls.h"

namespace flux::server::resp {

// The size of the writes that one connection may have under way. Large values in a long pipeline would otherwise fill
// the queue of their group, and a part of them would be refused.
inline constexpr size_t kWriteBytesMax = 8_MiB;

// The bytes that a command counts as beside its own. REQUIRES: api::writes_more(command).
size_t weight_of_work(const api::Command& command, const ProcessControl& process);

}  // namespace flux::server::resp
