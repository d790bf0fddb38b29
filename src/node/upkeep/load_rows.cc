#include "node/upkeep/load_rows.h"

namespace flux::node {

LoadRows::LoadRows(const ctrl::Config& config) : config_(config.num) {
  const size_t shards_in_row = (config.shard_count() + api::kLoadRowsMax - 1) / api::kLoadRowsMax;
  for (const auto& [id, keyspace] : config.keyspaces) {
    for (const ctrl::Shard& shard : keyspace.shards) {
      if (rows_.empty() || rows_.back().shards == shards_in_row) {
        rows_.push_back({.first = shard.id, .last = {}, .keyspace = keyspace.name, .group = shard.group});
      }
      rows_.back().last = shard.id;
      ++rows_.back().shards;
      row_by_shard_.emplace(shard.id.value(), rows_.size() - 1);
    }
  }
}

std::optional<size_t> LoadRows::row_of(ShardId shard) const {
  const auto found = row_by_shard_.find(shard.value());
  return found != row_by_shard_.end() ? std::optional(found->second) : std::nullopt;
}

api::LoadSample LoadRows::sample(WallMillis at, const std::vector<uint64_t>& operations) const {
  api::LoadSample sample{.at = at, .rows = {}};
  for (size_t row = 0; row < rows_.size(); ++row) {
    if (operations[row] != 0) sample.rows.push_back({.first = rows_[row].first, .operations = operations[row]});
  }
  return sample;
}

void LoadRows::add(const api::LoadSample& sample, api::LoadMap& map) const {
  std::vector<uint64_t>& column = map.columns[sample.at];
  column.resize(rows_.size());
  for (const api::LoadSample::Row& each : sample.rows) {
    if (const std::optional<size_t> row = row_of(each.first)) column[*row] += each.operations;
  }
}

}  // namespace flux::node
