// The effect of an eviction. The leader has chosen the keys, so the replicas need not know the policy.
#include "kv/state_machine.h"

namespace flux::kv {

Status StateMachine::apply_shard(const Evict& command, Version version, api::CommandResult& result) {
  if (epoch_.is_restoring()) return {};
  draft_.set_cause(api::ChangeCause::kOperation, version);
  draft_.set_event(api::kEvictedEvent);
  for (const Evict::Victim& victim : command.victims) {
    if (!serves(victim.encoded_key) || locks_.holder_of(victim.encoded_key) != nullptr) continue;
    if (is_of_import(victim.encoded_key)) continue;
    FLUX_TRY(const Current now, current(victim.encoded_key));
    if (!now.stored || now.stored->version != victim.version) continue;
    draft_.erase(victim.encoded_key, *now.stored);
    ++result.integer;
  }
  result.applied = result.integer > 0;
  return {};
}

}  // namespace flux::kv
