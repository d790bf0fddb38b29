// The file of bbolt, in which etcd keeps its data: a B+ tree for each bucket, and one whose values name the buckets.
// All numbers are little endian.
//
//   page    id (8) | kind (2) | count (2) | further pages that belong to it (4) | elements | their keys and values
//   branch  element: offset of the key from the element (4) | its size (4) | page of the child (8)
//   leaf    element: flags (4) | offset of the key (4) | its size (4) | size of the value, which follows the key (4)
//   bucket  value: page of the root (8) | a counter (8) | if that page is 0, the only leaf
//   meta    pages 0 and 1: magic (4) | version (4) | page size (4) | flags (4) | bucket (16) | page of the free list
//   (8) |
//           number of pages (8) | transaction (8) | FNV-1a of all these (8)
#pragma once

#include <cstdint>

namespace flux::transfer::bolt {

inline constexpr uint32_t kMagic = 0xED0C'DAED;
inline constexpr uint32_t kVersion = 2;
inline constexpr uint16_t kBranch = 0x01, kLeaf = 0x02, kMeta = 0x04, kFreeList = 0x10;
inline constexpr uint32_t kIsBucket = 0x01;
inline constexpr uint64_t kHeaderBytes = 16, kElementBytes = 16, kBucketBytes = 16, kHashedMetaBytes = 56;

}  // namespace flux::transfer::bolt
