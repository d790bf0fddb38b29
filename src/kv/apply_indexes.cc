// The commands that begin, build and end an index. Each of them may come late or twice.
#include <algorithm>

#include "kv/group_commands.h"

namespace flux::kv {
namespace {

// One command builds the rows of so many keys, or of fewer if they have so many bytes.
constexpr size_t kBuiltKeysMax = 1'000;
constexpr size_t kBuiltBytesTarget = 1_MiB;

}  // namespace

Status apply(GroupState& state, const BeginIndex& command, Version, api::CommandResult& result) {
  if (state.indexes.find(command.index.id) != nullptr || state.indexes.all().size() >= api::kIndexesMax) return {};
  std::vector<api::KeyRange> here;
  for (const ShardInfo& shard : state.shards.all())
    here.push_back(api::within(command.index.keyspace, shard.start, shard.end));
  IndexState known{.definition = command.index, .unbuilt = index::unite(std::move(here))};
  if (command.index.is_derived()) known.unbuilt.clear();
  known.has_unbuilt_arrivals = known.unbuilt != state.served_ranges(command.index.keyspace);
  state.indexes.put(state.draft, std::move(known));
  result.applied = true;
  return {};
}

Status apply(GroupState& state, const BuildIndex& command, Version, api::CommandResult& result) {
  const IndexState* const known = state.indexes.find(command.id);
  if (known == nullptr) return {};
  state.entry.read_bytes += state.indexes.take_read_bytes();
  index::Ranges built;
  size_t keys = 0, bytes = 0;
  const auto is_enough = [&] {
    return keys >= kBuiltKeysMax || bytes + state.draft.unwritten_bytes() >= kBuiltBytesTarget;
  };
  for (const api::KeyRange& range : state.unbuilt_of(*known)) {
    std::string key;
    Record record;
    for (Draft::Walk walk(state.draft, range.start, range.end); !is_enough(); ++keys) {
      FLUX_TRY(const bool more, walk.next(key, record));
      if (!more) break;
      if (known->definition.covers(key))
        FLUX_RETURN_IF_ERROR(state.indexes.refresh(state.draft, known->definition, key));
      bytes += std::max(record.value.size(), state.indexes.take_read_bytes());
    }
    built.push_back({range.start, is_enough() ? key + '\0' : range.end});
    if (is_enough()) break;
  }
  state.entry.read_bytes += bytes;
  result.applied = !built.empty();
  if (result.applied) {
    state.indexes.put(state.draft,
                      {known->definition, index::subtract(known->unbuilt, built), known->has_unbuilt_arrivals});
  }
  return {};
}

Status apply(GroupState& state, const EndIndex& command, Version, api::CommandResult& result) {
  result.applied = state.indexes.find(command.id) != nullptr;
  if (result.applied) state.indexes.remove(state.draft, command.id);
  return {};
}

void forget_unbuilt(GroupState& state, const ShardInfo& shard) {
  for (const auto& [id, known] : state.indexes.all()) {
    const index::Ranges gone = index::unite({api::within(known.definition.keyspace, shard.start, shard.end)});
    index::Ranges left = index::subtract(known.unbuilt, gone);
    if (left != known.unbuilt)
      state.indexes.put(state.draft, {known.definition, std::move(left), known.has_unbuilt_arrivals});
  }
}

}  // namespace flux::kv
