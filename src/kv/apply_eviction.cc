// The effect of an eviction. The leader has chosen the keys, so the replicas need not know the policy.
#include "kv/group_commands.h"

namespace flux::kv {

Status evict(Executor& executor, const Evict& command, Version version, api::CommandResult& result) {
  GroupState& state = executor.state();
  if (state.epoch.is_restoring()) return {};
  state.draft.set_cause(api::ChangeCause::kOperation, version);
  state.draft.set_event(api::kEvictedEvent);
  for (const Evict::Victim& victim : command.victims) {
    if (!state.serves(victim.encoded_key) || state.locks.holder_of(victim.encoded_key) != nullptr) continue;
    if (state.is_of_import(victim.encoded_key)) continue;
    FLUX_TRY(const Current now, executor.current(victim.encoded_key));
    if (!now.stored || now.stored->version != victim.version) continue;
    state.draft.erase(victim.encoded_key, *now.stored);
    ++result.integer;
  }
  result.applied = result.integer > 0;
  return {};
}

}  // namespace flux::kv
