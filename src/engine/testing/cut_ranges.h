// Leaves erased ranges in a store that compactions have cut. RocksDB 7.8 refuses about half of such stores. With tables
// of the usual size that is rare, so these are tiny.
#pragma once

#include <fmt/core.h>
#include <rocksdb/snapshot.h>

#include <map>
#include <string>

#include "base/rng.h"
#include "engine/rocksdb/rocks_options.h"
#include "engine/rocksdb/rocks_status.h"

namespace flux::engine::testing {

// Creates the store if there is none. Touches only keys that begin with `prefix`, and returns those that it has left.
inline Result<std::map<std::string, std::string>> cut_ranges(const std::string& path, const std::string& prefix,
                                                             uint64_t seed) {
  rocksdb::Options options = common_options(rocksdb::NewLRUCache(1_MiB));
  options.create_if_missing = true;
  options.target_file_size_base = 8_KiB;
  options.max_bytes_for_level_base = 32_KiB;
  options.max_bytes_for_level_multiplier = 3;
  FLUX_TRY(const std::unique_ptr<rocksdb::DB> db, open_rocks(options, path, RocksAccess::kWrite));
  const rocksdb::ManagedSnapshot snapshot(db.get());  // as during a backup
  const auto key_of = [&](uint64_t number) { return fmt::format("{}{:05}", prefix, number); };
  std::map<std::string, std::string> left;
  Rng rng(seed);
  for (int round = 0; round < 40; ++round) {
    rocksdb::WriteBatch batch;
    const uint64_t first = rng.below(10'000);
    const std::string low = key_of(first), high = key_of(first + rng.between(1, 3'000));
    FLUX_RETURN_IF_ERROR(from_rocks(batch.DeleteRange(low, high), "erase"));
    left.erase(left.lower_bound(low), left.lower_bound(high));
    for (int i = 0; i < 300; ++i) {
      const std::string key = key_of(rng.below(10'000));
      FLUX_RETURN_IF_ERROR(from_rocks(batch.Put(key, left[key] = fmt::format("{}{}", rng.next(), rng.next())), "put"));
    }
    FLUX_RETURN_IF_ERROR(from_rocks(db->Write({}, &batch), "write"));
    FLUX_RETURN_IF_ERROR(from_rocks(db->Flush({}), "flush"));
  }
  return left;
}

}  // namespace flux::engine::testing
