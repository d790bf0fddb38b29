// The commands about quotas and settings.
#include "api/system_keys.h"
#include "ctrl/transition.h"

namespace flux::ctrl {

Status on(Transition& transition, const SetQuota& command) {
  constexpr uint64_t kRateMax = 1'000'000'000;
  const api::SetQuota& wanted = command.wanted;
  const Keyspace* const keyspace = transition.config().keyspace(wanted.keyspace);
  if (keyspace == nullptr) return refuse(ErrorCode::kNotFound, "there is no keyspace {}", wanted.keyspace);
  if (wanted.rate > kRateMax) return refuse(ErrorCode::kInvalidArgument, "a rate may be at most {}", kRateMax);
  // A store is one key, and a rate would hold back the renewals of its leases.
  if (api::is_reserved(keyspace->name) && (wanted.rate > 0u || wanted.keys > 0u))
    return refuse(ErrorCode::kInvalidArgument, "the quota of an etcd store can limit only its bytes");
  api::KeyspaceQuota& quota = transition.state().quotas[keyspace->id];
  quota = {wanted.bytes.value_or(quota.bytes), wanted.keys.value_or(quota.keys), wanted.rate.value_or(quota.rate)};
  if (quota == api::KeyspaceQuota()) transition.state().quotas.erase(keyspace->id);
  return {};
}

Status on(Transition& transition, const api::SettingChange& command) {
  constexpr size_t kTextBytesMax = 256;
  if (command.name.size() > kTextBytesMax || command.value.value_or("").size() > kTextBytesMax)
    return refuse(ErrorCode::kTooLarge, "the name and the value of a setting may have {} bytes each", kTextBytesMax);
  const Node* const node = transition.config().node(command.node);
  if (command.node != kNobody && (node == nullptr || node->state == NodeState::kRemoved))
    return refuse(ErrorCode::kNotFound, "there is no node {}", command.node);
  transition.state().settings.change(command.node, command.name, command.value);
  return {};
}

}  // namespace flux::ctrl
