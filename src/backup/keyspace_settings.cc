#include "backup/keyspace_settings.h"

#include <fmt/core.h>

#include "api/key_text.h"

namespace flux::backup {

Result<bool> has_index(const ctrl::State& cluster, const ctrl::State& source, const api::IndexDefinition& index) {
  const ctrl::Keyspace* const keyspace = cluster.config().keyspace(source.config().keyspace(index.keyspace.id)->name);
  for (const auto& [id, other] : cluster.indexes) {
    if (keyspace == nullptr || other.keyspace != keyspace->ref() || other.name != index.name) continue;
    if (other.source == index.source && other.prefixes == index.prefixes && other.schema == index.schema &&
        other.language == index.language && other.stop_words == index.stop_words)
      return true;
    return Status(ErrorCode::kPrecondition,
                  fmt::format("the cluster has another index {} in keyspace {} than the backup; drop it first",
                              index.name, keyspace->name));
  }
  return false;
}

std::vector<KeyspaceSetting> settings_of(const ctrl::State& source, KeyspaceId id, const ctrl::State& cluster,
                                         const std::string& name, Connection& connection) {
  const KeyspaceId here = cluster.config().keyspace(name)->id;
  std::vector<KeyspaceSetting> all;
  if (source.feeds.contains(id))
    all.push_back({"", ctrl::SetFeed{name, source.feeds.at(id)}, cluster.feeds.contains(here)});
  if (source.eviction.contains(id))
    all.push_back(
        {"a policy of eviction", ctrl::SetEviction{name, source.eviction.at(id)}, cluster.eviction.contains(here)});
  if (source.quotas.contains(id)) {
    const api::KeyspaceQuota& quota = source.quotas.at(id);
    all.push_back(
        {"a quota", ctrl::SetQuota{{name, quota.bytes, quota.keys, quota.rate}}, cluster.quotas.contains(here)});
  }
  for (const auto& each : source.indexes) {
    api::IndexDefinition index = each.second;
    const auto has_its_name = [&](const auto& other) {
      return other.second.keyspace.id == here && other.second.name == index.name;
    };
    if (index.keyspace.id != id || std::ranges::any_of(cluster.indexes, has_its_name)) continue;
    if (cluster.indexes.contains(index.id)) index.id = static_cast<api::IndexId>(connection.entropy() | 1);
    all.push_back({"the index " + api::key_text(index.name), ctrl::CreateIndex{name, index}});
  }
  return all;
}

}  // namespace flux::backup
