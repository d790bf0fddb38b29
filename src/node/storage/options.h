// The options of a node's storage.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/cluster_version.h"
#include "base/published.h"
#include "base/types.h"
#include "env/net.h"

namespace flux::node {

enum class EngineKind : uint8_t { kMemory, kRocksDb };
constexpr EngineKind last_of(EngineKind) { return EngineKind::kRocksDb; }
// When a replica counts a write as durable. All but kAlways may lose acknowledged writes in a power cut.
enum class FsyncMode : uint8_t { kAlways, kEverySecond, kNo };

std::string_view to_string(EngineKind kind);
std::string_view to_string(FsyncMode mode);

struct Founder {
  std::string name;
  env::Address address;
  bool operator==(const Founder&) const = default;
};

struct StorageOptions {
  std::string name;  // of the node
  std::string data_dir;
  env::Address advertise_peer;  // the address at which other nodes reach this one
  // The members of a new cluster, including this node; empty: a cluster of one. If the data directory belongs
  // to a node already, the list only says where members may be found.
  std::vector<Founder> initial_cluster;

  // Simulations lower this, so that the node greets its peers as an earlier release does.
  ClusterVersion newest_version = kNewestVersion;

  EngineKind engine = EngineKind::kMemory;
  FsyncMode fsync = FsyncMode::kAlways;

  uint64_t wal_segment_bytes = 64_MiB;
  uint32_t wal_spare_segments = 2;
  uint32_t wal_segments_max = 24;
  bool wal_prefill = true;
  Live<uint64_t> rocksdb_cache_bytes = 256_MiB;
  uint64_t rocksdb_write_buffer_bytes = 128_MiB;
};

}  // namespace flux::node
