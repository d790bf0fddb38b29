#include "node/replica/quota_account.h"

#include <fmt/core.h>

#include "api/command_scope.h"
#include "api/request_codec.h"
#include "api/request_memory.h"
#include "types/table.h"

namespace flux::node {
namespace {

Status quota_reached(const QuotaAccount& account, uint64_t limit, std::string_view unit) {
  return {ErrorCode::kOutOfMemory,
          fmt::format("keyspace {0} has reached its quota of {1} {2}; delete keys, or raise it with 'fluxctl quota set "
                      "{0} --{2} N'",
                      account.name, limit, unit)};
}

// Whether a command that counts as erasing may make a key, a consumer or a longer name.
bool may_add(const api::Command& command) {
  constexpr std::string_view kNames[] = {"blmove",     "brpoplpush", "lmove", "rpoplpush", "smove",
                                         "xautoclaim", "xclaim",     "xnack", "xreadgroup"};
  if (const auto* const rename = std::get_if<api::Copy>(&command))
    return rename->destination.size() > rename->source.size();
  const auto* const operation = std::get_if<api::Operation>(&command);
  const types::Row* const row = operation != nullptr ? types::find_row(operation->number) : nullptr;
  return row != nullptr && std::ranges::count(kNames, row->name) != 0;
}

// `sources`: so many first keys of the command are not made by it.
Status check_keys(const QuotaAccount& account, const api::Command& command, size_t sources, KeyExists exists) {
  const api::CommandScope scope = api::scope_of(command);
  for (const api::KeyAccess& each : scope.keys().subspan(sources)) {
    if (each.access == api::Access::kWrite && !exists(account.keyspace, each.key))
      return quota_reached(account, account.quota.keys, "keys");
  }
  return {};
}

Status check_command(const QuotaAccount& account, const api::Command& command, bool stays_in_keyspace, KeyExists exists,
                     bool drains) {
  // Such a value would drive all other keys out of a cache.
  if (account.quota.bytes != 0 && api::carried_bytes(command) > account.quota.bytes) {
    return {ErrorCode::kOutOfMemory, fmt::format("the value is larger than the quota of {} bytes of keyspace {}",
                                                 account.quota.bytes, account.name)};
  }
  if ((!account.lacks_bytes() && !account.lacks_keys()) || std::holds_alternative<api::Load>(command)) return {};
  const auto* const copy = std::get_if<api::Copy>(&command);
  const bool renames = copy != nullptr && copy->remove_source && stays_in_keyspace;
  if (renames || api::erases_only({&command, 1})) {
    if (!may_add(command)) return {};
    if (account.has_overdrawn_bytes()) return quota_reached(account, account.quota.bytes, "bytes");
    return !renames && account.has_overdrawn_keys() ? check_keys(account, command, 1, exists) : Status();
  }
  if (drains && !account.has_overdrawn_bytes() && !account.has_overdrawn_keys()) return {};
  if (!account.lacks_bytes()) return check_keys(account, command, copy != nullptr ? 1 : 0, exists);
  const api::CommandScope scope = api::scope_of(command);
  const bool writes = std::ranges::count(scope.keys(), api::Access::kWrite, &api::KeyAccess::access) != 0;
  return writes ? quota_reached(account, account.quota.bytes, "bytes") : Status();
}

}  // namespace

void QuotaAccount::note(GroupId group, ConfigNum config, SpaceUse use) {
  const std::lock_guard lock(mutex_);
  // The group may have got a shard that the standing still counts for its former owner.
  if (config > reported_in_) return;
  // Any other group may be among the others of the standing.
  if (const auto found = reported_.find(group); found != reported_.end()) found->second = use;
  add_up();
}

void QuotaAccount::settle(std::map<GroupId, SpaceUse> reported, ConfigNum config, const QuotaStanding& standing) {
  const std::lock_guard lock(mutex_);
  const bool has_notes = std::exchange(reported_in_, config) == config;
  for (auto& [group, use] : reported) {
    if (const auto newer = reported_.find(group); has_notes && newer != reported_.end()) use = newer->second;
  }
  reported_ = std::move(reported);
  standing_ = standing;
  is_outdated_ = false;
  add_up();
}

void QuotaAccount::mark_outdated() {
  const std::lock_guard lock(mutex_);
  is_outdated_ = true;
  standing_.cap = QuotaStanding().cap;
}

void QuotaAccount::add_up() {
  SpaceUse all = standing_.others;
  for (const auto& [group, use] : reported_) all += use;
  // A group that has not reported must not open a full keyspace.
  if (!standing_.is_complete) all = {std::max<uint64_t>(all.bytes, bytes_), std::max<uint64_t>(all.keys, keys_)};
  bytes_ = all.bytes, keys_ = all.keys;
  if (!standing_.is_complete) return;
  full_at_bytes_ = lacks_bytes() ? std::min<uint64_t>(full_at_bytes_, all.bytes) : UINT64_MAX;
  full_at_keys_ = lacks_keys() ? std::min<uint64_t>(full_at_keys_, all.keys) : UINT64_MAX;
}

SpaceUse QuotaAccount::cap() const {
  const std::lock_guard lock(mutex_);
  return standing_.cap;
}

api::QuotaUse QuotaAccount::describe() const {
  const std::lock_guard lock(mutex_);
  return {name, quota, {bytes_, keys_, standing_.requests_per_second}, standing_.is_complete && !is_outdated_, evicts_};
}

bool takes_away(const api::Command& command) {
  if (const auto* const operation = std::get_if<api::Operation>(&command))
    return operation->has(api::Operation::kWrites) && !operation->has(api::Operation::kGrows);
  return std::holds_alternative<api::Delete>(command) || std::holds_alternative<api::HashDelete>(command);
}

Status check_quotas(const QuotaAccounts& accounts, api::KeyspaceRef keyspace, std::span<const api::Command> commands,
                    KeyExists exists, bool drains) {
  api::KeyspaceCursor cursor(keyspace);
  for (const api::Command& command : commands) {
    cursor.advance(command);
    const api::KeyspaceRef target = cursor.of_key(1);  // that of the command, or of a copy's destination
    const auto found = accounts.find(target.id);
    if (found == accounts.end()) continue;
    FLUX_RETURN_IF_ERROR(check_command(*found->second, command, target == cursor.present(), exists, drains));
  }
  return {};
}

}  // namespace flux::node
