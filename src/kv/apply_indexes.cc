// The commands that begin, build and end an index. Each of them may come late or twice.
#include <algorithm>

#include "kv/state_machine.h"

namespace flux::kv {
namespace {

// One command builds the rows of so many keys, or of fewer if they have so many bytes.
constexpr size_t kBuiltKeysMax = 1'000;
constexpr size_t kBuiltBytesTarget = 1_MiB;

}  // namespace

index::Ranges StateMachine::served_ranges(api::KeyspaceRef keyspace) const {
  const api::KeyRange all = api::keyspace_range(keyspace);
  std::vector<api::KeyRange> ranges;
  for (auto& [start, end] : served_parts(all.start, all.end)) ranges.push_back({std::move(start), std::move(end)});
  return index::unite(std::move(ranges));
}

index::Ranges StateMachine::unbuilt_of(const IndexState& index) const {
  return index.unbuilt.empty() ? index::Ranges()
                               : index::intersect(index.unbuilt, served_ranges(index.definition.keyspace));
}

Status StateMachine::apply_shard(const BeginIndex& command, Version, api::CommandResult& result) {
  if (indexes_.find(command.index.id) != nullptr || indexes_.all().size() >= api::kIndexesMax) return {};
  std::vector<api::KeyRange> here;
  for (const ShardInfo& shard : shards_.all())
    here.push_back(api::within(command.index.keyspace, shard.start, shard.end));
  IndexState state{.definition = command.index, .unbuilt = index::unite(std::move(here))};
  state.has_unbuilt_arrivals = state.unbuilt != served_ranges(command.index.keyspace);
  indexes_.put(draft_, std::move(state));
  result.applied = true;
  return {};
}

Status StateMachine::apply_shard(const BuildIndex& command, Version, api::CommandResult& result) {
  const IndexState* const state = indexes_.find(command.id);
  if (state == nullptr) return {};
  read_bytes_ += indexes_.take_read_bytes();
  index::Ranges built;
  size_t keys = 0, bytes = 0;
  const auto is_enough = [&] { return keys >= kBuiltKeysMax || bytes + draft_.unwritten_bytes() >= kBuiltBytesTarget; };
  for (const api::KeyRange& range : unbuilt_of(*state)) {
    std::string key;
    Record record;
    for (Draft::Walk walk(draft_, range.start, range.end); !is_enough(); ++keys) {
      FLUX_TRY(const bool more, walk.next(key, record));
      if (!more) break;
      if (state->definition.covers(key)) FLUX_RETURN_IF_ERROR(indexes_.refresh(draft_, state->definition, key));
      bytes += std::max(record.value.size(), indexes_.take_read_bytes());
    }
    built.push_back({range.start, is_enough() ? key + '\0' : range.end});
    if (is_enough()) break;
  }
  read_bytes_ += bytes;
  result.applied = !built.empty();
  if (result.applied) {
    indexes_.put(draft_, {state->definition, index::subtract(state->unbuilt, built), state->has_unbuilt_arrivals});
  }
  return {};
}

Status StateMachine::apply_shard(const EndIndex& command, Version, api::CommandResult& result) {
  result.applied = indexes_.find(command.id) != nullptr;
  if (result.applied) indexes_.remove(draft_, command.id);
  return {};
}

void StateMachine::forget_unbuilt(const ShardInfo& shard) {
  for (const auto& [id, state] : indexes_.all()) {
    const index::Ranges gone = index::unite({api::within(state.definition.keyspace, shard.start, shard.end)});
    index::Ranges left = index::subtract(state.unbuilt, gone);
    if (left != state.unbuilt) indexes_.put(draft_, {state.definition, std::move(left), state.has_unbuilt_arrivals});
  }
}

}  // namespace flux::kv
