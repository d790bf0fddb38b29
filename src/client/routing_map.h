// Finds the group that owns a key: the shards of one configuration, arranged for fast lookup. An immutable value type.
#pragma once

#include <map>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "api/keyspace.h"
#include "api/slot.h"
#include "ctrl/config.h"

namespace flux::client {

class RoutingMap {
 public:
  // An empty map: no key has an owner.
  RoutingMap() = default;
  explicit RoutingMap(const ctrl::Config& config);

  ConfigNum num() const { return num_; }
  bool empty() const { return runs_.empty(); }
  // Whether the keyspace exists. The default keyspace does, unless the map is empty().
  bool has(api::KeyspaceRef keyspace) const;
  // The owner of a slot of the default keyspace. This function and the next two return kNoGroup if no owner is known.
  GroupId group_of(Slot slot) const { return runs_.empty() ? kNoGroup : by_slot_[slot.value()]; }
  // The owner of a key of the default keyspace.
  GroupId group_of(std::string_view key) const {
    if (groups_.size() == 1) return groups_.front();
    return group_of(api::slot_of(key));
  }
  GroupId group_of(api::KeyspaceRef keyspace, std::string_view key) const;
  // All groups that own a shard, ascending.
  const std::vector<GroupId>& groups() const { return groups_; }
  // nullopt: there are several groups, or none.
  std::optional<GroupId> only_group() const {
    return groups_.size() == 1 ? std::optional(groups_.front()) : std::nullopt;
  }
  // Whether the cluster has a further group, to which a shard may have moved since this map was made.
  bool has_empty_group() const { return has_empty_group_; }

  // A range of adjacent encoded keys of one keyspace that have the same owner.
  struct Run {
    std::string start;
    std::string end;  // excluded
    GroupId group;
    bool is_system = false;  // the keys are FluxKV's own state, not the data of users
  };
  // The run that holds an encoded key. Null: the key belongs to no keyspace.
  const Run* run_at(std::string_view encoded_key) const;
  // The runs that overlap [low, high), in order; an empty `high` is no bound.
  std::span<const Run> runs_in(std::string_view low, std::string_view high) const;
  // The groups that own a shard of the keyspace, ascending.
  std::vector<GroupId> groups_of(api::KeyspaceRef keyspace) const;

 private:
  void add(const ctrl::Keyspace& keyspace);

  ConfigNum num_;
  std::map<KeyspaceId, api::KeyspaceKind> keyspaces_;
  std::vector<Run> runs_;         // sorted by start
  std::vector<GroupId> by_slot_;  // of the default keyspace; one for each slot, unless empty()
  std::vector<GroupId> groups_;
  bool has_empty_group_ = false;
};

}  // namespace flux::client
