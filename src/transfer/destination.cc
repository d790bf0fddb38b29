#include "transfer/destination.h"

#include <fmt/core.h>

#include "api/command_scope.h"
#include "api/key_text.h"
#include "api/request_codec.h"
#include "base/entropy.h"
#include "tool/output.h"
#include "transfer/source.h"

namespace flux::transfer {
namespace {

constexpr Micros kCallTimeout = Millis(30'000);
// A cluster that does not answer at the start is more often a wrong address than an outage.
constexpr Micros kFirstPatience = Millis(5'000);

}  // namespace

std::unique_ptr<backup::Connection> connect_to_cluster(const tool::Common& common) {
  // main() has checked the list.
  return backup::connect_over_http(common.network, client::parse_endpoints(common.endpoints).value(), common.login,
                                   std::max(common.timeout(), kCallTimeout));
}

Result<std::unique_ptr<tool::RespClient>> connect_to_node(const tool::Common& common) {
  FLUX_TRY(const std::vector<env::Address> nodes, tool::resp_endpoints(common));
  Status failure(ErrorCode::kUnavailable, "no node has a RESP port");
  for (const env::Address& node : nodes) {
    auto client =
        tool::RespClient::connect(*common.network, node, std::max(common.timeout(), kCallTimeout), common.login);
    if (client.ok()) return client;
    failure = client.status();
  }
  return failure;
}

Result<std::optional<uint64_t>> Destination::resume() {
  const std::lock_guard lock(mutex_);
  FLUX_TRY(const ctrl::State state, target_.state(kFirstPatience));
  std::optional<uint64_t> loaded;
  for (const auto& [id, import] : state.upkeep.imports) {
    const ctrl::Keyspace& keyspace = *state.config().keyspace(id);
    const std::optional<uint64_t> database = databases_.database_of(keyspace.name);
    if (import.id != id_ || !import.is_loading || !database) continue;
    open_[*database] = keyspace.ref();
    loaded = std::min(loaded.value_or(UINT64_MAX), import.loaded);
  }
  return loaded;
}

Status Destination::check(const std::set<uint64_t>& databases) {
  const std::lock_guard lock(mutex_);
  return check_locked(databases);
}

Status Destination::check_locked(const std::set<uint64_t>& databases) {
  FLUX_TRY(const ctrl::State state, target_.state());
  for (const uint64_t database : databases) {
    const ctrl::Keyspace* const keyspace = state.config().keyspace(*databases_.keyspace_of(database));
    if (keyspace == nullptr || open_.contains(database)) continue;
    const auto other = state.upkeep.imports.find(keyspace->id);
    if (other != state.upkeep.imports.end() && other->second.id != id_) {
      return {ErrorCode::kPrecondition, fmt::format("keyspace {} has an import from {} that has not ended; run that "
                                                    "command again, or 'fluxctl import --cancel'",
                                                    keyspace->name, api::key_text(other->second.source))};
    }
    FLUX_TRY(const uint64_t keys, target_.count(keyspace->ref()));
    if (keys == 0) continue;
    return {ErrorCode::kPrecondition, fmt::format("keyspace {} has {}, and an import needs it empty; empty it with "
                                                  "FLUSHDB, or name another one with --db {}=KEYSPACE",
                                                  keyspace->name, tool::counted(keys, "key"), database)};
  }
  return {};
}

Status Destination::open(const std::set<uint64_t>& databases) {
  const std::lock_guard lock(mutex_);
  FLUX_RETURN_IF_ERROR(check_locked(databases));
  FLUX_TRY(const ctrl::State state, target_.state());
  std::map<uint64_t, api::KeyspaceRef> added;
  std::set<KeyspaceId> ids;
  for (const uint64_t database : databases) {
    if (open_.contains(database)) continue;
    const ctrl::Keyspace& model = *state.config().keyspace(api::kDefaultKeyspaceId);
    FLUX_TRY(const ctrl::Keyspace keyspace, target_.find_or_make(*databases_.keyspace_of(database), model, 0));
    added[database] = keyspace.ref();
    ids.insert(keyspace.id);
  }
  if (ids.empty()) return {};
  FLUX_RETURN_IF_ERROR(note({.keyspaces = ids}));
  // Only now is the answer final.
  if (Status empty = check_locked(databases); !empty.ok()) {
    FLUX_RETURN_IF_ERROR(target_.submit(ctrl::EndImport{.id = id_, .keyspaces = ids}));
    return empty;
  }
  FLUX_RETURN_IF_ERROR(note({.keyspaces = ids, .import = {.is_loading = true}}));
  open_.merge(added);
  return {};
}

Result<api::KeyspaceRef> Destination::keyspace_of(uint64_t database) {
  {
    const std::lock_guard lock(mutex_);
    if (const auto found = open_.find(database); found != open_.end()) return found->second;
  }
  FLUX_RETURN_IF_ERROR(open({database}));
  return keyspace_of(database);
}

std::map<uint64_t, api::KeyspaceRef> Destination::keyspaces() const {
  const std::lock_guard lock(mutex_);
  return open_;
}

std::set<KeyspaceId> Destination::open_ids() const {
  std::set<KeyspaceId> ids;
  for (const auto& [database, keyspace] : keyspaces()) ids.insert(keyspace.id);
  return ids;
}

Status Destination::note(ctrl::NoteImport command) {
  command.import.id = id_;
  command.import.source = source_.substr(0, ctrl::kReasonBytesMax);
  if (!command.import.is_loading) {
    FLUX_TRY(const ctrl::State state, target_.state());
    command.seen = state.upkeep.import_steps;
  }
  return target_.submit(std::move(command));
}

Status Destination::note_loaded(uint64_t keys) {
  return note({.keyspaces = open_ids(), .import = {.is_loading = true, .loaded = keys}});
}

Status Destination::fence() { return note({.keyspaces = open_ids(), .import = {.is_loading = true}, .fences = true}); }

Status Destination::end() {
  FLUX_RETURN_IF_ERROR(note_loaded(0));
  return target_.submit(ctrl::EndImport{.id = id_});
}

Result<uint64_t> Destination::open_session() {
  const uint64_t client = uint64_t{id_} << 32 | static_cast<uint32_t>(system_entropy());
  const api::Command open = api::OpenSession{.client = client};
  std::string request;
  FLUX_RETURN_IF_ERROR(api::append_request(request, {.commands = {&open, 1}, .keyspace = keyspaces().begin()->second}));
  FLUX_RETURN_IF_ERROR(target_.write(request).status());
  return client;
}

Result<uint64_t> Destination::write(api::KeyspaceRef keyspace, std::vector<api::Command> commands,
                                    api::SessionRef session) const {
  // The group of the first key remembers the request.
  if (const api::CommandScope first = api::scope_of(commands.front()); first.keys().empty()) {
    commands.insert(commands.begin(), api::declared(""));
  }
  std::string request;
  FLUX_RETURN_IF_ERROR(api::append_request(request, {.commands = commands, .keyspace = keyspace, .session = session}));
  FLUX_TRY(api::LoadCounts counts, target_.write(request));
  return counts[api::Load::Outcome::kBroken];
}

Status Destination::cancel(uint32_t other) {
  FLUX_TRY(ctrl::State state, target_.state());
  std::set<KeyspaceId> ids;
  for (const auto& [id, import] : state.upkeep.imports) {
    if (import.id == other) ids.insert(id);
  }
  // From here on the other import cannot write, so it never skips keys that are deleted below.
  FLUX_RETURN_IF_ERROR(note({.keyspaces = ids, .replaces = other}));
  FLUX_TRY(state, target_.state());
  for (const auto& [id, import] : state.upkeep.imports) {
    if (import.id != id_ || !import.is_loading) continue;
    const api::KeyspaceRef keyspace = open_[0] = state.config().keyspace(id)->ref();
    FLUX_TRY(const uint64_t client, open_session());
    const api::KeyRange all = api::keyspace_range(keyspace);
    FLUX_RETURN_IF_ERROR(write(keyspace, {api::DeleteRange{.start = all.start, .end = all.end}}, {client, 1}).status());
  }
  return target_.submit(ctrl::EndImport{.id = id_});
}

}  // namespace flux::transfer
