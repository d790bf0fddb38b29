// Divides the shards of a configuration into at most api::kLoadRowsMax rows of neighbours, so that an hour of their
// load takes little memory.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <optional>
#include <vector>

#include "api/survey.h"
#include "ctrl/config.h"

namespace flux::node {

// Immutable, so any thread may use it.
class LoadRows {
 public:
  explicit LoadRows(const ctrl::Config& config);

  ConfigNum config() const { return config_; }
  const std::vector<api::LoadMap::Row>& all() const { return rows_; }
  // nullopt: the configuration has no such shard.
  std::optional<size_t> row_of(ShardId shard) const;

  // `operations` has a number for each row.
  api::LoadSample sample(WallMillis at, const std::vector<uint64_t>& operations) const;
  // Adds a sample that may be from another configuration. Its rows count where their first shard is now.
  void add(const api::LoadSample& sample, api::LoadMap& map) const;

 private:
  ConfigNum config_;
  std::vector<api::LoadMap::Row> rows_;
  absl::flat_hash_map<uint64_t, size_t> row_by_shard_;
};

}  // namespace flux::node
