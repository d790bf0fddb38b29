#include "backup/replay.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/functions.h"
#include "kv/collection_format.h"

namespace flux::backup {
namespace {

Slice slice_of(GroupReplay& group, std::shared_ptr<const engine::Snapshot> snapshot, std::string_view start,
               std::string_view end) {
  return {.range = bounded(start, end),
          .group = group.base().life.group,
          .snapshot = std::move(snapshot),
          .bytes = kv::stored_bytes(group.engine(), start, end)};
}

// Appends the parts of the slice that no earlier one has.
void add_new_parts(const Slice& slice, KeyRanges& taken, std::vector<Slice>& slices) {
  for (api::KeyRange& part : taken.add(slice.range)) slices.emplace_back(slice).range = std::move(part);
}

}  // namespace

Result<std::unique_ptr<Replay>> Replay::run(const Repository& repository, const Inventory& inventory,
                                            const ReplayPlan& plan, const WorkspaceOptions& options) {
  FLUX_TRY(api::Cut cut, read_cut(repository, plan.cut));
  if (cut.version > kNewestVersion) {
    return Status(ErrorCode::kUnsupported,
                  fmt::format("the backup has cluster version {}, and needs a newer release", cut.version));
  }
  if (!cut.last.contains({.group = kControlGroup})) return Status(ErrorCode::kCorruption, "the cut lacks group 0");
  std::unique_ptr<Replay> replay(new Replay(repository, inventory, plan, std::move(cut)));
  std::vector<Base> bases;
  uint64_t bytes = 0;
  for (const auto& [life, last] : replay->cut_.last) {
    const Base* const base = inventory.base_for(life, plan.cut);
    if (base == nullptr) return Status(ErrorCode::kCorruption, fmt::format("group {} has no base", life.group));
    if (replay->is_wanted(life.group)) bases.push_back(*base), bytes += base->bytes;
  }
  const auto work = [&](Workspace& workspace) {
    Status status = replay->replay(bases, workspace);
    if (!status.ok()) replay->flushed_.clear(), replay->groups_.clear();
    return status;
  };
  FLUX_TRY(replay->workspace_, Workspace::run(options, bytes, work));
  const auto has_locks = [](const auto& each) { return !each.second->machine().locks().empty(); };
  if (!plan.only_group || plan.flushes_through > plan.cut || std::ranges::none_of(replay->groups_, has_locks))
    return replay;
  // Other groups have the decisions.
  replay.reset();
  ReplayPlan with_all = plan;
  with_all.only_group.reset();
  FLUX_TRY(replay, run(repository, inventory, with_all, options));
  std::erase_if(replay->groups_, [&](const auto& each) {
    return each.first.group != kControlGroup && each.first.group != plan.only_group;
  });
  return replay;
}

Status Replay::replay(const std::vector<Base>& bases, Workspace& workspace) {
  uint64_t bytes = 0;
  for (const Base& base : bases) bytes += base.bytes;
  Meter meter("reading bases", bytes);
  uint64_t memory = 0;
  for (const Base& base : bases) {
    FLUX_TRY(groups_[base.life], GroupReplay::load(repository_, base, workspace, meter));
    FLUX_RETURN_IF_ERROR(workspace.check_memory(memory += groups_[base.life]->engine().memory_used()));
  }
  FLUX_RETURN_IF_ERROR(apply_links(std::ranges::min(bases, {}, &Base::began).began, plan_.cut, workspace));
  for (const auto& [life, group] : groups_) {
    if (group->machine().applied() != cut_.last.at(life)) {
      return {ErrorCode::kCorruption, fmt::format("the stored log of group {} ends with {}, and the cut has {}",
                                                  life.group, group->machine().applied(), cut_.last.at(life))};
    }
    if (!plan_.moment) watch_flushes(*group);
  }
  config_at_cut_ = state().config().num;
  if (plan_.flushes_through > plan_.cut)
    FLUX_RETURN_IF_ERROR(apply_links(plan_.cut + 1, plan_.flushes_through, workspace));
  if (plan_.moment) FLUX_RETURN_IF_ERROR(apply_links(plan_.cut + 1, plan_.moment->last_link, workspace));
  return finish_transactions();
}

Status Replay::finish_transactions() {
  for (size_t i = 0; plan_.moment && i < plan_.moment->finishes.size(); ++i) {
    const auto& [life, bytes] = plan_.moment->finishes[i];
    FLUX_TRY(const kv::Step step, kv::decode_step(bytes));
    if (groups_.contains(life))
      FLUX_RETURN_IF_ERROR(groups_.at(life)->machine().finish_outside_log(std::get<kv::Finish>(step)));
  }
  for (const auto& [life, coordinator] : groups_) {
    for (const kv::BatchId& id : coordinator->machine().transactions().decisions()) {
      std::string buffer;
      FLUX_TRY(const kv::Decision decision, coordinator->machine().transactions().decision(id, buffer));
      for (const kv::Share& share : decision.shares) {
        const auto participant = groups_.find({.group = share.group, .born = share.born});
        if (participant == groups_.end()) continue;
        FLUX_RETURN_IF_ERROR(
            participant->second->machine().finish_outside_log({id, share.lock_version, decision.time, share.effects}));
      }
    }
  }
  return {};
}

Status Replay::apply_links(LinkNumber first, LinkNumber last, Workspace& workspace) {
  Meter meter("replaying the log", 0);
  std::string previous;
  return repository_.for_each_link(first, last, [&](LinkNumber number, Result<Repository::StoredLink> link) -> Status {
    if (!link.ok()) return link.status();
    if (number > first && link->previous != previous) {
      return {ErrorCode::kCorruption, fmt::format("object {} does not follow the one before it", link_name(number))};
    }
    previous = std::move(link->fingerprint);
    uint64_t bytes = 0;
    for (const Run& run : link->runs) {
      FLUX_TRY(GroupReplay* const group, group_for(run, number, workspace));
      bytes += run.entries.size();
      if (group == nullptr) continue;
      FLUX_RETURN_IF_ERROR(group->apply(run, plan_.moment ? plan_.moment->through.at(run.life) : Index(UINT64_MAX)));
    }
    meter.add_step(bytes, last.value() + 1 - first.value());
    uint64_t memory = 0;
    for (const auto& [life, group] : groups_) memory += group->engine().memory_used();
    return workspace.check_memory(memory);
  });
}

Result<GroupReplay*> Replay::group_for(const Run& run, LinkNumber link, Workspace& workspace) {
  const api::GroupLife life = run.life;
  auto found = groups_.find(life);
  // A group that was created after the cut may have got a shard before the flush.
  if (found == groups_.end() && link > plan_.cut && !plan_.moment && is_wanted(life.group)) {
    const auto base = std::ranges::find(inventory_.history.bases, run.lineage, &Base::lineage);
    if (base == inventory_.history.bases.end()) return nullptr;
    Meter meter("reading a base", base->bytes);
    FLUX_TRY(std::unique_ptr<GroupReplay> group, GroupReplay::load(repository_, *base, workspace, meter));
    watch_flushes(*group);
    found = groups_.emplace(life, std::move(group)).first;
  }
  return found != groups_.end() && found->second->base().lineage == run.lineage ? found->second.get() : nullptr;
}

void Replay::watch_flushes(GroupReplay& group) {
  if (group.base().life.group == kControlGroup) return;
  group.machine().set_flush_hook(
      [this, &group, seen = KeyRanges()](std::string_view low, std::string_view high) mutable {
        if (wall_of(group.stamp()) <= plan_.flushes_after) return;
        if (!plan_.undoes_all && seen.add(bounded(low, high)).empty()) return;
        Slice slice = slice_of(group, group.engine().snapshot(), low, high);
        slice.flushed_at = wall_of(group.stamp());
        flushed_.emplace(group.machine().last_version(), std::move(slice));
      });
}

Result<std::map<std::string, std::string>> Replay::scripts() const {
  std::map<std::string, std::string> scripts;
  const api::KeyRange range = api::keyspace_range({});
  const auto it = control().engine().iterate(engine::Family::kData, range.start, range.end);
  for (; it->valid(); it->next()) {
    FLUX_TRY(const kv::Record record, kv::read_record(it->value()));
    const std::string_view key = api::decoded_key(it->key());
    if (key.size() == 40 && key.find_first_not_of("0123456789abcdef") == std::string_view::npos) {
      scripts.emplace(key, record.packed_string());
    }
  }
  FLUX_RETURN_IF_ERROR(it->status());
  return scripts;
}

Result<std::string> Replay::libraries() const {
  const api::KeyRange range = api::keyspace_range(api::kLibrariesKeyspace);
  const auto it = control().engine().iterate(engine::Family::kData, range.start, range.end);
  FLUX_RETURN_IF_ERROR(it->status());
  if (!it->valid()) return std::string();
  FLUX_TRY(const kv::Record record, kv::read_record(it->value()));
  return std::string(record.packed_string());
}

std::vector<Slice> Replay::slices() const {
  std::multimap<std::pair<ConfigNum, bool>, Slice, std::greater<>> copies;  // the best first
  for (const auto& [life, group] : groups_) {
    const std::shared_ptr<const engine::Snapshot> snapshot = group->engine().snapshot();
    for (const kv::ShardInfo& shard : group->machine().shards()) {
      if (!shard.served() && shard.state != kv::ShardState::kBePulling) continue;
      const ConfigNum since = shard.served() && !cut_.is_torn ? ConfigNum(UINT64_MAX) : shard.since;
      copies.emplace(std::pair(since, shard.served()), slice_of(*group, snapshot, shard.start, shard.end));
    }
  }
  std::vector<Slice> slices;
  KeyRanges taken;
  for (const auto& [rank, slice] : copies) add_new_parts(slice, taken, slices);
  std::ranges::sort(slices, {}, [](const Slice& slice) -> const std::string& { return slice.range.start; });
  return slices;
}

std::vector<Slice> Replay::flushed_slices() const {
  std::vector<Slice> slices;
  KeyRanges taken;
  for (const auto& [version, slice] : flushed_) {
    plan_.undoes_all ? slices.push_back(slice) : add_new_parts(slice, taken, slices);
  }
  return slices;
}

bool Replay::has_kept_its_groups() const {
  return std::ranges::all_of(state().config().groups, [this](const auto& each) {
    const ctrl::Group& group = each.second;
    return group.born <= config_at_cut_ && group.alive() == cut_.last.contains({group.id, group.born});
  });
}

}  // namespace flux::backup
