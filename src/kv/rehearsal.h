// Rehearsals do on a snapshot what a loop will soon do, and drop the results. The engine's caches then have the records
// that the real run will read, whatever the type (docs/design/0029-layers.md).
//
// A rehearsal is made on the thread of its state machine, and runs once, on any thread. It leaves an error to the real
// run, which meets it again.
#pragma once

#include <absl/functional/any_invocable.h>

#include <string>
#include <vector>

#include "kv/script_run.h"
#include "kv/state_machine.h"
#include "kv/txn_step.h"

namespace flux::kv {

using Rehearsal = engine::Engine::Rehearsal;

// Gets the number of steps so far (types::WorkMeter), first before the work begins. Returns whether that may go on.
using RehearsalLimit = absl::AnyInvocable<bool(uint64_t steps)>;

// Whether the command may read parts, and can be rehearsed.
bool may_read_parts(const api::Command& command);
// Returns the encoded requests that stand for such a command. If it names many elements, each request has a slice of
// them, so that several threads can wait for their parts. There is none if the command carries too much.
std::vector<std::string> requests_to_rehearse(api::KeyspaceRef keyspace, const api::Command& command);
// `request` is one of those.
Rehearsal rehearse_command(StateMachine& base, std::string request, RehearsalLimit limit);

// Calls `run` at most once, on the thread of the rehearsal. The environment decides when the scripts stop.
using LendEnvironment = absl::AnyInvocable<void(absl::FunctionRef<void(const ScriptEnvironment&)> run)>;
// `request` is encoded. `head`, if set, is that of its last command. The keys of other groups seem absent.
Rehearsal rehearse_scripts(StateMachine& base, std::string request, api::SharedText head, LendEnvironment lend);

// REQUIRES: the request is a GetRequest.
Rehearsal rehearse_read(StateMachine& base, const api::ReadRequest& request, RehearsalLimit limit);
// Reads a key as a Lock or a Fetch does: with its parts, if they are few.
Rehearsal rehearse_fetch(std::string encoded_key);
// Reads up to 256 KiB of the span.
Rehearsal rehearse_fetch(WantedSpan span);
Rehearsal rehearse_lookup(engine::Family family, std::string key);

}  // namespace flux::kv
