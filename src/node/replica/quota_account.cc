#include "node/replica/quota_account.h"

#include <fmt/core.h>

#include "api/command_scope.h"
#include "api/request_codec.h"
#include "types/table.h"

namespace flux::node {
namespace {

Status quota_reached(const QuotaAccount& account, uint64_t limit, std::string_view unit) {
  return {ErrorCode::kOutOfMemory,
          fmt::format("keyspace {0} has reached its quota of {1} {2}; delete keys, or raise it with 'fluxctl quota set "
                      "{0} --{2} N'",
                      account.name, limit, unit)};
}

// Such as LMOVE and SMOVE. REQUIRES: the command does not grow.
bool is_move(const api::Command& command) {
  const auto* const operation = std::get_if<api::Operation>(&command);
  const types::Row* const row = operation != nullptr ? types::find_row(operation->number) : nullptr;
  return row != nullptr && row->keys.last == types::kTwoKeys.last;
}

}  // namespace

void QuotaAccount::note(GroupId group, SpaceUse use) {
  const std::lock_guard lock(mutex_);
  // Any other group may be among the others of the standing.
  if (const auto found = reported_.find(group); found != reported_.end()) found->second = use;
  add_up();
}

void QuotaAccount::settle(std::map<GroupId, SpaceUse> reported, const QuotaStanding& standing) {
  const std::lock_guard lock(mutex_);
  for (auto& [group, use] : reported) {
    if (const auto newer = reported_.find(group); newer != reported_.end()) use = newer->second;
  }
  reported_ = std::move(reported);
  standing_ = standing;
  add_up();
}

void QuotaAccount::add_up() {
  SpaceUse all = standing_.others;
  for (const auto& [group, use] : reported_) all += use;
  // A group that has not reported must not open a full keyspace.
  if (!standing_.is_complete) all = {std::max<uint64_t>(all.bytes, bytes_), std::max<uint64_t>(all.keys, keys_)};
  bytes_ = all.bytes, keys_ = all.keys;
}

SpaceUse QuotaAccount::cap() const {
  const std::lock_guard lock(mutex_);
  return standing_.cap;
}

api::QuotaUse QuotaAccount::describe() const {
  const std::lock_guard lock(mutex_);
  return {name, quota, {bytes_, keys_, standing_.requests_per_second}, standing_.is_complete, evicts_};
}

Status check_quotas(const QuotaAccounts& accounts, api::KeyspaceRef keyspace, std::span<const api::Command> commands,
                    KeyExists exists) {
  api::KeyspaceCursor cursor(keyspace);
  for (const api::Command& command : commands) {
    cursor.advance(command);
    const api::KeyspaceRef target = cursor.of_key(1);  // that of the command, or of a copy's destination
    const auto found = accounts.find(target.id);
    if (found == accounts.end()) continue;
    const QuotaAccount& account = *found->second;
    if (!account.lacks_bytes() && !account.lacks_keys()) continue;
    const auto* const copy = std::get_if<api::Copy>(&command);
    const bool renames = copy != nullptr && copy->remove_source && target == cursor.present();
    const bool grows = !api::erases_only({&command, 1});
    if (renames || std::holds_alternative<api::Load>(command)) continue;
    if (!grows && !(is_move(command) && account.lacks_keys_for_moves())) continue;
    const api::CommandScope scope = api::scope_of(command);
    for (const api::KeyAccess& each : scope.keys().subspan(copy != nullptr || !grows ? 1 : 0)) {
      if (each.access != api::Access::kWrite) continue;
      if (grows && account.lacks_bytes()) return quota_reached(account, account.quota.bytes, "bytes");
      if (!exists(target, each.key)) return quota_reached(account, account.quota.keys, "keys");
    }
  }
  return {};
}

}  // namespace flux::node
