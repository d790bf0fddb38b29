// Commands about imports from Redis.
#include <algorithm>

#include "api/system_keys.h"
#include "ctrl/transition.h"

namespace flux::ctrl {
namespace {

Status check_may_import(const State& state, KeyspaceId id, const NoteImport& command) {
  const Keyspace* const keyspace = state.config().keyspace(id);
  if (keyspace == nullptr) return refuse(ErrorCode::kNotFound, "a keyspace of the import was dropped");
  FLUX_RETURN_IF_ERROR(api::check_not_reserved(keyspace->name));
  const auto open = state.upkeep.imports.find(id);
  const bool is_open = open != state.upkeep.imports.end();
  if (is_open && open->second.id == command.import.id) return {};
  if (is_open && open->second.id != command.replaces) {
    return refuse(ErrorCode::kPrecondition, "keyspace {} has another import", keyspace->name);
  }
  if (!is_open && command.import.is_loading) return refuse(ErrorCode::kPrecondition, "the import was cancelled");
  if (command.seen != state.upkeep.import_steps) {
    return refuse(ErrorCode::kPrecondition, "another import has begun or ended meanwhile; try again");
  }
  // Loaded keys are not checked against unique fields.
  for (const auto& [number, index] : state.indexes) {
    if (is_open || index.keyspace.id != id || !index.has_unique_field()) continue;
    return refuse(ErrorCode::kPrecondition, "keyspace {} has an index with a unique field; create it after the import",
                  keyspace->name);
  }
  return {};
}

}  // namespace

Status on(Transition& transition, const NoteImport& command) {
  api::Upkeep& upkeep = transition.state().upkeep;
  if (command.import.id == 0 || command.import.source.size() > kReasonBytesMax) {
    return refuse(ErrorCode::kInvalidArgument, "an import needs an id and a short name");
  }
  if (upkeep.restore) return refuse(ErrorCode::kPrecondition, "a whole restore is under way");
  for (const KeyspaceId id : command.keyspaces) FLUX_RETURN_IF_ERROR(check_may_import(transition.state(), id, command));
  for (const KeyspaceId id : command.keyspaces) {
    api::OpenImport& open = upkeep.imports[id];
    if (open.id != command.import.id || command.fences) ++upkeep.import_steps;
    open = {.id = command.import.id,
            .source = command.import.source,
            .is_loading = open.is_loading || command.import.is_loading,
            .loaded = std::max(open.loaded, command.import.loaded)};
  }
  return {};
}

Status on(Transition& transition, const EndImport& command) {
  api::Upkeep& upkeep = transition.state().upkeep;
  upkeep.import_steps += std::erase_if(upkeep.imports, [&](const auto& each) {
    return each.second.id == command.id && (command.keyspaces.empty() || command.keyspaces.contains(each.first));
  });
  return {};
}

}  // namespace flux::ctrl
