// A keyspace with an import takes only the writes of that import, and nothing in it expires. Its source decides when a
// key ends: the command that renews a deadline may arrive long after that deadline.
#include "kv/state_machine.h"

namespace flux::kv {

Status StateMachine::check_imports(const api::Command& command, api::KeyspaceCursor keyspaces, uint64_t client) const {
  const auto* const load = std::get_if<api::Load>(&command);
  if (load != nullptr && load->mode == api::Load::Mode::kImport) return {};
  const auto is_closed = [&](KeyspaceId keyspace) {
    const auto found = epoch_.imports.find(keyspace);
    return found != epoch_.imports.end() && found->second != api::import_of_client(client);
  };
  const api::CommandScope scope = api::scope_of(command);
  bool is_refused = false;
  // The key of these commands only finds a group.
  const bool changes_keys =
      !std::holds_alternative<api::Script>(command) && !std::holds_alternative<api::OpenSession>(command);
  for (size_t i = 0; changes_keys && i < scope.keys().size(); ++i) {
    is_refused = is_refused || (scope.keys()[i].access == api::Access::kWrite && is_closed(keyspaces.of_key(i).id));
  }
  for (const auto& [id, import] : epoch_.imports) {
    if (scope.kind != api::CommandScope::Kind::kRange || !is_closed(id)) continue;
    for (const api::KeyspaceKind kind : {api::KeyspaceKind::kHash, api::KeyspaceKind::kRange}) {
      is_refused = is_refused || !api::within({id, kind}, scope.start, scope.end).empty();
    }
  }
  if (!is_refused) return {};
  return {ErrorCode::kPrecondition,
          "the keyspace takes no writes until its import has ended; see 'fluxctl import --status'"};
}

Status StateMachine::check_imports(const api::DecodedRequest& request) const {
  for (const api::Command& command : request.commands) {
    FLUX_RETURN_IF_ERROR(check_imports(command, api::KeyspaceCursor(request.keyspace), request.session.client));
  }
  return {};
}

bool StateMachine::is_of_import(std::string_view encoded_key) const {
  if (epoch_.imports.empty()) return false;
  const std::optional<api::KeyspaceRef> keyspace = api::keyspace_at(encoded_key);
  return keyspace && epoch_.is_importing(keyspace->id);
}

Status StateMachine::apply_without_expiry(const api::Command& command, Version version, api::CommandResult& result) {
  stopped_at_ = std::exchange(now_, WallMillis());
  Status status = apply_command(command, version, result);
  now_ = std::exchange(stopped_at_, WallMillis());
  return status;
}

}  // namespace flux::kv
