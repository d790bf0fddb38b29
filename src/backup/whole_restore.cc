#include "backup/whole_restore.h"

#include <fmt/core.h>

#include "api/request_codec.h"
#include "api/system_keys.h"
#include "backup/keyspace_settings.h"
#include "backup/user_keys.h"
#include "types/etcd/requests.h"

namespace flux::backup {
namespace {

bool needs_no_password(const api::Users& users) {
  const auto found = users.records.find(std::string(api::kDefaultUser));
  return found == users.records.end() || (" " + found->second.rules + " ").find(" nopass ") != std::string::npos;
}

// An etcd store that is unwritten in the backup may have had writes since, whose revisions clients know. An empty one
// that is loaded jumps beyond them. The stores of the backup stay.
Status load_empty_stores(const Target& target, const ctrl::State& state) {
  const api::Command empty = api::Load{.key = types::etcd::kStoreKey,
                                       .mode = api::Load::Mode::kExact,
                                       .type = api::ValueType::kEtcd,
                                       .version = Version(1)};
  for (const auto& [id, keyspace] : state.config().keyspaces) {
    if (!api::is_reserved(keyspace.name)) continue;
    std::string request;
    FLUX_RETURN_IF_ERROR(api::append_request(request, {.commands = {&empty, 1}, .keyspace = keyspace.ref()}));
    FLUX_RETURN_IF_ERROR(target.write(request).status());
  }
  return {};
}

}  // namespace

Status check_empty(const Target& target, const ctrl::State& state) {
  for (const auto& [id, keyspace] : state.config().keyspaces) {
    // Nodes of earlier releases do not show a store while the cluster is closed.
    const bool counts_all = state.version < kVersion4 && !is_of_streams(keyspace);
    FLUX_TRY(const uint64_t keys, counts_all ? target.count(keyspace.ref()) : count_user_keys(target, keyspace));
    if (keys == 0) continue;
    return {
        ErrorCode::kPrecondition,
        fmt::format("the cluster has {} {} in keyspace {}, and a whole restore needs one without keys; restore into a "
                    "live cluster with --all-keyspaces or -k",
                    keys, keys == 1 ? "key" : "keys", keyspace.name)};
  }
  return {};
}

Result<WholeRestore> WholeRestore::begin(const Target& target, api::RepositoryId repository, uint64_t cut) {
  FLUX_TRY(ctrl::State state, target.state());
  ctrl::NoteRestore note{.step = state.upkeep.restore_steps | 1, .restore = {.repository = repository, .cut = cut}};
  FLUX_RETURN_IF_ERROR(target.submit(note));
  // Only now is the answer final.
  FLUX_TRY(state, target.state());
  if (!state.upkeep.restore) return Status(ErrorCode::kPrecondition, "another program has ended the restore");
  if (!state.upkeep.restore->is_loading) {
    if (Status empty = check_empty(target, state); !empty.ok()) {
      if (empty.code() == ErrorCode::kPrecondition) FLUX_RETURN_IF_ERROR(target.submit(ctrl::EndRestore{note.step}));
      return empty;
    }
  }
  note.restore.is_loading = true;
  note.restore.loaded_through = state.upkeep.restore->loaded_through;
  FLUX_RETURN_IF_ERROR(target.submit(note));
  return WholeRestore(target, std::move(note));
}

Status WholeRestore::note_progress(const std::string& loaded_through) {
  constexpr Micros kNoteEvery = Millis(1'000);
  if (loaded_through <= note_.restore.loaded_through) return {};
  note_.restore.loaded_through = loaded_through;
  if (target_->connection().now() < next_note_at_) return {};
  next_note_at_ = target_->connection().now() + kNoteEvery;
  return target_->submit(note_);
}

Status WholeRestore::end(const ctrl::State& source, std::vector<std::string>& notes) {
  FLUX_TRY(const ctrl::State state, target_->state());
  FLUX_RETURN_IF_ERROR(load_empty_stores(*target_, state));
  for (const auto& [id, index] : source.indexes) FLUX_RETURN_IF_ERROR(has_index(state, source, index).status());
  for (const auto& [id, keyspace] : source.config().keyspaces) {
    if (state.config().keyspace(keyspace.name) == nullptr)
      return {ErrorCode::kPrecondition, fmt::format("the keyspace {} was dropped meanwhile", keyspace.name)};
    for (KeyspaceSetting& setting : settings_of(source, id, state, keyspace.name, target_->connection()))
      FLUX_RETURN_IF_ERROR(target_->submit(std::move(setting.command)));
  }
  ctrl::EndRestore end{.step = note_.step, .timeline = api::TimelineId(target_->connection().entropy() | 1)};
  for (const auto& [name, user] : source.users.records) end.users[name] = user.rules;
  if (needs_no_password(source.users) && !needs_no_password(state.users)) {
    end.users.erase(std::string(api::kDefaultUser));
    notes.emplace_back("The user 'default' keeps the password that it has here; in the backup it has none.");
  } else if (!needs_no_password(source.users)) {
    notes.emplace_back("The user 'default' has the password of the backup now.");
  }
  Status ended = target_->submit(end);
  // The first try has changed the users, and its answer was lost.
  const bool is_locked_out = ended.code() == ErrorCode::kUnauthenticated && !end.users.empty();
  return is_locked_out ? Status() : ended;
}

Status cancel_restore(const Target& target) {
  FLUX_TRY(ctrl::State state, target.state());
  if (!state.upkeep.restore) return {ErrorCode::kPrecondition, "no whole restore is under way"};
  // From here on the restore cannot go on, so it never skips keys that are deleted below.
  FLUX_RETURN_IF_ERROR(
      target.submit(ctrl::NoteRestore{state.upkeep.restore_steps, {state.upkeep.restore->repository}}));
  FLUX_TRY(state, target.state());
  if (!state.upkeep.restore) return {};
  for (const auto& [id, keyspace] : state.config().keyspaces) {
    if (!state.upkeep.restore->is_loading || is_of_streams(keyspace)) continue;
    const api::KeyRange range = api::keyspace_range(keyspace.ref());
    const api::Command all = api::DeleteRange{.start = range.start, .end = range.end};
    std::string request;
    FLUX_RETURN_IF_ERROR(api::append_request(request, {.commands = {&all, 1}}));
    FLUX_RETURN_IF_ERROR(target.write(request).status());
  }
  return target.submit(ctrl::EndRestore{.step = state.upkeep.restore_steps});
}

}  // namespace flux::backup
