#include "invariants.h"

#include <fmt/core.h>

#include <algorithm>
#include <ranges>

#include "raft/quorum.h"
#include "rot.h"

namespace flux::sim {

void GroupInvariants::applied(node::Replica& replica, const Entry& entry) {
  if (!oracle_.applied(replica.core(), entry)) return;
  log_.push_back(entry);
  if (Status status = replay_.apply(entry); !status.ok()) report_(status.with("the replay").to_string());
}

size_t GroupInvariants::copies_max(Index index) const {
  const Term term = log_.at(index.value() - 1).term;
  // A log that ends in an older term has another entry there.
  const auto has_it = [&](NodeId node) {
    const auto ends = durable_ends_.find(node);
    return ends != durable_ends_.end() && std::any_of(ends->second.lower_bound(term), ends->second.end(),
                                                      [&](const auto& end) { return end.second >= index; });
  };
  const auto holders = static_cast<size_t>(std::ranges::count_if(std::views::keys(seen_), has_it));
  // A leader may count the copies of others before it has its own.
  const auto since = leaders_.lower_bound(term);
  return holders - (std::all_of(since, leaders_.end(), [&](const auto& led) { return has_it(led.second); }) ? 1 : 0);
}

void GroupInvariants::sending(node::Replica& replica, const raft::Message& message) {
  promises_.sending(replica.core(), message);
  if (const auto* append = std::get_if<raft::Append>(&message.body)) oracle_.check_append(*append);
}

void GroupInvariants::stepped(node::Replica& replica) {
  const raft::Core& core = replica.core();
  Seen& seen = seen_[core.id()];
  replica.check_invariants();
  if (!replica.running()) return stopped(replica, false);
  const bool same = seen.running;
  const Seen before = same ? seen : Seen{};
  if (core.term() < before.term || core.commit_index() < before.commit || core.applied_index() < before.applied) {
    report_(fmt::format("node {} goes back: term {} commit {} applied {} after term {} commit {} applied {}", core.id(),
                        core.term(), core.commit_index(), core.applied_index(), before.term, before.commit,
                        before.applied));
  }
  if (!same && !seen.damaged) promises_.check_restart(core);
  if (core.last_id() != before.last) {
    promises_.withdraw_truncated(core);
    oracle_.check_log(core, before.last);
  }
  if (!same || core.base_id() != before.base) oracle_.check_base(core);
  if (core.role() == raft::Role::kLeader) check_leader(core, before);
  if (core.applied_index() != before.applied) check_state(replica);
  if (core.persisted_index() != before.persisted || core.last_id() != before.last) {
    Index& end = durable_ends_[core.id()][core.term_at(core.persisted_index()).value_or(core.term())];
    end = std::max(end, core.persisted_index());
  }
  if (seen.role != core.role()) ++role_changes_;
  seen = {.replica = &replica,
          .running = true,
          .damaged = seen.damaged,
          .term = core.term(),
          .commit = core.commit_index(),
          .applied = core.applied_index(),
          .persisted = core.persisted_index(),
          .membership = core.membership_index(),
          .base = core.base_id(),
          .last = core.last_id(),
          .role = core.role()};
}

// A scrub stops a rotten replica, and starts it again with the state of another. The verdicts after a fork are unknown.
void GroupInvariants::stopped(node::Replica& replica, bool is_forked) {
  const bool may_be_wrong = has_rotted && (is_forked || called_wrong.contains(replica.core().id()));
  const bool is_repair = may_be_wrong && replica.halt_reason().code() == ErrorCode::kDataLoss;
  is_repair ? ended(replica.core().id()) : halted_(replica.core().id(), replica.halt_reason());
}

// The state depends on the log alone: after any snapshots and restarts it must be the same as after applying the log
// from its first entry. Its size must be limited, too.
void GroupInvariants::check_state(node::Replica& replica) {
  if (replica.state_machine().session_count() > limits_.sessions_max) {
    report_(fmt::format("node {} has {} sessions", replica.core().id(), replica.state_machine().session_count()));
  }
  const Index applied = replica.state_machine().applied().index;
  const std::optional<uint64_t> expected = replay_.hash_at(applied);
  if (!expected) return;
  if (hash_without_rot(*replica.engine().snapshot()) == *expected) return;
  report_(fmt::format("the state of node {} at {} differs from that of its log", replica.core().id(), applied));
}

// A term has one leader. It has everything that was committed before, and commits only what a quorum has made durable.
void GroupInvariants::check_leader(const raft::Core& core, const Seen& before) {
  const auto [leader, fresh] = leaders_.emplace(core.term(), core.id());
  if (fresh) oracle_.check_elected(core);
  if (!fresh && leader->second != core.id()) {
    report_(fmt::format("term {} has two leaders, nodes {} and {}", core.term(), leader->second, core.id()));
  }
  check_leases(core);
  // If the membership changed in this turn, the quorum for the commit is not known.
  if (before.membership != core.membership_index() || before.commit == core.commit_index()) return;
  // An entry that a replica made durable before its disk was damaged still counts.
  const auto persisted = [&](NodeId node) { return seen_[node].damaged ? core.last_index() : seen_[node].persisted; };
  const Index durable = raft::quorum::joint_value(
      core.membership().voters, core.membership().outgoing,
      [&](NodeId node) { return node == core.id() ? core.persisted_index() : persisted(node); });
  if (durable < core.commit_index()) {
    report_(
        fmt::format("leader {} commits {}, but a quorum has only {} durable", core.id(), core.commit_index(), durable));
  }
}

// While one node leads, no other may serve reads by a lease. This is checked at this moment of true time, whatever the
// clocks show.
void GroupInvariants::check_leases(const raft::Core& leader) {
  for (const auto& [node, seen] : seen_) {
    if (!seen.running || node == leader.id() || seen.term >= leader.term()) continue;
    const raft::Core& core = seen.replica->core();
    if (core.role() != raft::Role::kLeader || !core.lease_valid(clock_(node))) continue;
    report_(fmt::format("node {} leads in term {} while node {} still holds a lease of term {}", leader.id(),
                        leader.term(), node, seen.term));
  }
}

// --- All groups ------------------------------------------------------------------------------------------------------

GroupInvariants& Invariants::of(GroupId group) {
  std::unique_ptr<GroupInvariants>& found = groups_[group];
  if (!found) {
    found = std::make_unique<GroupInvariants>(group, limits_, report_, halted_, clock_);
    for (const NodeId node : damaged_) found->damaged(node);
    found->replay().machine().set_flush_hook([this](std::string_view, std::string_view) { on_erasure(); });
  }
  return *found;
}

std::vector<GroupId> Invariants::groups() const {
  std::vector<GroupId> ids;
  for (const auto& [id, group] : groups_) ids.push_back(id);
  return ids;
}

void Invariants::stepped(node::Replica& replica) {
  if (is_forked_) {
    replica.check_invariants();
    return replica.running() ? void() : of(replica.id()).stopped(replica, true);
  }
  of(replica.id()).stepped(replica);
  order_.stepped(replica);
}

void Invariants::applied(node::Replica& replica, const Entry& entry) {
  if (is_forked_) return on_erasure();
  GroupInvariants& watch = of(replica.id());
  watch.applied(replica, entry);
  order_.applied(replica.id(), entry);
  for (const auto& [group, record] : watch.replay().control().upkeep.scrubs)
    of(group).called_wrong.insert(record.wrong.begin(), record.wrong.end());
  if (watch.replay().machine().take_shards_changed()) {
    check_owners();
    check_versions();
  }
}

// Compares the replays, which are never behind. If two of them serve the same key, two groups can do so.
void Invariants::check_owners() {
  struct Owned {
    std::string_view start;
    std::string_view end;
    GroupId group;
  };
  std::vector<Owned> owned;
  for (const auto& [id, group] : groups_) {
    for (const kv::ShardInfo& shard : group->replay().machine().shards()) {
      if (shard.state != kv::ShardState::kServing && shard.state != kv::ShardState::kGcing) continue;
      owned.push_back({.start = shard.start, .end = shard.end, .group = id});
    }
  }
  std::sort(owned.begin(), owned.end(), [](const Owned& a, const Owned& b) { return a.start < b.start; });
  for (size_t i = 1; i < owned.size(); ++i) {
    if (!owned[i - 1].end.empty() && owned[i - 1].end <= owned[i].start) continue;
    return report_(fmt::format("groups {} and {} serve the same keys", owned[i - 1].group, owned[i].group));
  }
}

// When a shard has moved, its new group must give its keys higher versions than they had before.
void Invariants::check_versions() {
  for (const auto& [id, group] : groups_) {
    const kv::StateMachine& machine = group->replay().machine();
    for (const kv::ShardInfo& shard : machine.shards()) {
      const bool gives = shard.state == kv::ShardState::kBePulling;  // the versions up to the freeze count
      if (!shard.served() && !gives) continue;
      const auto [last, fresh] = served_.emplace(shard.shard, Served{.group = id, .version = machine.last_version()});
      if (fresh || (gives && (last->second.group != id || last->second.given))) continue;
      if (last->second.group != id && machine.last_version() < last->second.version) {
        return report_(fmt::format("group {} serves shard {} at version {}, group {} was at {}", id, shard.shard,
                                   machine.last_version(), last->second.group, last->second.version));
      }
      last->second = {.group = id, .version = std::max(machine.last_version(), last->second.version), .given = gives};
    }
  }
}

void Invariants::check_conservation(const std::vector<GroupId>& alive, const ctrl::Config& config) {
  std::map<std::string, std::pair<GroupId, std::string>> owned;
  const auto lives = [&](GroupId id) { return std::find(alive.begin(), alive.end(), id) != alive.end(); };
  for (const auto& [id, group] : groups_) {
    for (const kv::ShardInfo& shard : group->replay().machine().shards()) {
      // Copies that were being staged or erased disappear with their group.
      const bool goes_along = shard.state == kv::ShardState::kErasing || shard.state == kv::ShardState::kStaged;
      if (!lives(id) && goes_along) continue;
      if (shard.state != kv::ShardState::kServing) {
        return report_(
            fmt::format("shard {1} is still {2} in group {0} at the end", id, shard.shard, kv::to_string(shard.state)));
      }
      owned[shard.start] = {id, shard.end};
    }
  }
  for (const auto& [id, keyspace] : config.keyspaces) {
    const api::KeyRange all = api::keyspace_range(keyspace.ref());
    for (std::string next = all.start; next != all.end;) {
      const auto found = owned.extract(next);
      if (found.empty()) return report_(fmt::format("no group serves some keys of {} at the end", keyspace.name));
      next = found.mapped().second;
    }
  }
  if (!owned.empty()) return report_("at the end a group serves keys that belong to no keyspace");
  for (const auto& [id, group] : groups_) {
    if (id == kControlGroup || !lives(id)) continue;
    kv::StateMachine& machine = group->replay().machine();
    for (auto it = machine.engine().iterate(engine::Family::kData, {}, {}); it->valid(); it->next()) {
      if (!machine.serves(it->key()))
        return report_(fmt::format("group {} still has keys of a shard that it gave away", id));
    }
    // The records of change feeds begin with this byte.
    if (auto it = machine.engine().iterate(engine::Family::kChanges, {}, "\xFF"); it->valid()) {
      return report_(fmt::format("group {} still has a migration log", id));
    }
  }
}

uint64_t Invariants::entries() const {
  uint64_t entries = 0;
  for (const auto& [id, group] : groups_) entries += group->newest().value();
  return entries;
}

uint64_t Invariants::role_changes() const {
  uint64_t changes = 0;
  for (const auto& [id, group] : groups_) changes += group->role_changes();
  return changes;
}

Replay& PastStates::at(GroupId group, Index index) {
  Replay& replay = replays_.try_emplace(group, group, limits_).first->second;
  FLUX_CHECK(replay.applied() <= index);
  while (replay.applied() < index) {
    const Status applied = replay.apply(invariants_.of(group).log().at(replay.applied().value()));
    FLUX_CHECK(applied.ok(), "{}", applied.to_string());
  }
  return replay;
}

}  // namespace flux::sim
