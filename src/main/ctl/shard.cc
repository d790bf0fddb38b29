// The command shard.
#include <fmt/format.h>

#include <algorithm>

#include "api/key_text.h"
#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

std::string range_of(const api::ClusterView& view, const api::ShardView& shard) {
  const auto keyspace = std::ranges::find(view.keyspaces, shard.keyspace, &api::KeyspaceView::name);
  if (keyspace != view.keyspaces.end() && keyspace->kind == "hash")
    return fmt::format("{}", fmt::join(admin::slots_of(shard), "-"));
  const auto bound = [](const std::string& key, const char* none) {
    return key.empty() ? none : "'" + api::key_text(key) + "'";
  };
  return fmt::format("[{}, {})", bound(shard.start, "first"), bound(shard.end, "last"));
}

Status print_shards_of(const Common& common, const api::ClusterView& view) {
  if (common.format() == Format::kJson) return show_json(admin::to_json(view).at("shards"));
  Rows rows = {{"SHARD", "KEYSPACE", "SLOTS OR KEYS", "GROUP", "LEADER", "STATE", "KEYS", "BYTES", "OPS/S"}};
  for (const api::ShardView& shard : view.shards) {
    const api::GroupView* group = with_id(view.groups, shard.group);
    rows.push_back(
        {cell(shard.id), shard.keyspace, range_of(view, shard), cell(shard.group) + (shard.pinned ? " pinned" : ""),
         node_name(view, group == nullptr ? kNobody : group->leader), shard.state.empty() ? "-" : shard.state,
         cell(shard.keys), human_bytes(static_cast<double>(shard.bytes)), cell(shard.operations_per_second)});
  }
  print_table(rows);
  return {};
}

struct Wanted {
  std::string keyspace;  // "": all
  uint64_t group = 0;    // 0: all
};

Status print_shards(const Common& common, const Wanted& wanted) {
  FLUX_TRY(api::ClusterView view, cluster_view(common));
  measure_at_leaders(common, view);
  std::erase_if(view.shards, [&](const api::ShardView& shard) {
    return (!wanted.keyspace.empty() && shard.keyspace != wanted.keyspace) ||
           (wanted.group != 0 && shard.group != GroupId(wanted.group));
  });
  return print_shards_of(common, view);
}

Status print_hot_shards(const Common& common, size_t count) {
  FLUX_TRY(api::ClusterView view, cluster_view(common));
  measure_at_leaders(common, view);
  std::ranges::sort(view.shards, {}, [](const api::ShardView& shard) {
    return std::pair(UINT64_MAX - shard.operations_per_second, shard.id);
  });
  view.shards.resize(std::min(count, view.shards.size()));
  return print_shards_of(common, view);
}

}  // namespace

void add_shard_commands(CLI::App& app, const Common& common, Run& run) {
  struct Arguments {
    Wanted wanted;
    size_t top = 10;
  };
  auto given = std::make_shared<Arguments>();
  CLI::App* shard = app.add_subcommand("shard", "Show, move, split and merge shards");
  shard->require_subcommand(1);

  CLI::App* show = add_command(*shard, run, "list", "Show the shards and the groups that own them",
                               [&common, given] { return print_shards(common, given->wanted); });
  show->add_option("--keyspace", given->wanted.keyspace, "Only shards of this keyspace");
  show->add_option("--group", given->wanted.group, "Only shards of this group");

  CLI::App* hot = add_command(*shard, run, "hot", "Show the busiest shards",
                              [&common, given] { return print_hot_shards(common, given->top); });
  hot->add_option("--top", given->top, "Number of shards")->capture_default_str();
}

}  // namespace flux::main::ctl
