// The file that Maintenance.Snapshot returns: the keys of one revision, the leases and the users. It is no database of
// etcd; `fluxctl import` reads it.
//
//   file    magic | sections | zeros up to a multiple of 512 bytes | SHA-256 of all before (32)
//   section kind (1) | size (varint) | bytes
#pragma once

#include <cstdint>
#include <string_view>

namespace flux::server::etcd {

inline constexpr std::string_view kSnapshotMagic = "FluxKV etcd snapshot 1\n";
// etcdctl knows by the size that a file has its checksum.
inline constexpr size_t kSnapshotAlignment = 512;

// In this order.
enum class Section : uint8_t {
  kRevision = 1,  // an int64_t
  kRules = 2,     // Rules; no bytes if there have never been any
  kKeys = 3,      // a sequence of Entry; any number of these
  kLeases = 4,    // a vector of LeaseInfo; any number of these
  kEnd = 5,
};

}  // namespace flux::server::etcd
