// The cluster version that introduced each operation, flag, command, message and file format. A node writes and sends
// a number only when its group or its peer has that version.
//
// Rows are only ever added. A change of fields or of meaning takes a new number, with a row for kNewestVersion.
#pragma once

#include <array>
#include <cstdint>

#include "base/cluster_version.h"

namespace flux {

enum class Numbering : uint8_t {
  kOperation,    // docs/formats/commands.md
  kRequestFlag,  // the place of the bit
  kEntryFormat,
  kShardCommand,       // docs/formats/shards.md
  kControllerCommand,  // docs/formats/ctrl.md
  kControllerState,
  kPeerMessage,  // docs/formats/peer.md
  kReadAspect,
  kValueType,  // docs/formats/keys.md
  kFamily,     // docs/formats/snapshot.md
  kSnapshotFile,
  kLogFile,     // docs/formats/wal.md
  kSealedFile,  // docs/formats/identity.md
  kTxnStep,     // docs/formats/transactions.md
  kTxnEffect,
  kIndexFieldFlag,  // the place of a bit that came later than indexes; docs/formats/indexes.md
  kIndexFlag,       // likewise, of a whole index
  kIndexFieldKind,  // that came later than indexes
};

struct FormatVersion {
  Numbering numbering;
  uint32_t first;
  uint32_t last;
  ClusterVersion version;
};

inline constexpr auto kFormatVersions = std::to_array<FormatVersion>({
    {Numbering::kOperation, 1, 10, kVersion0},
    {Numbering::kOperation, 12, 16, kVersion0},
    {Numbering::kRequestFlag, 0, 2, kVersion0},
    {Numbering::kEntryFormat, 1, 1, kVersion0},
    {Numbering::kShardCommand, 1, 10, kVersion0},
    {Numbering::kControllerCommand, 1, 23, kVersion0},
    {Numbering::kControllerState, 1, 1, kVersion0},
    {Numbering::kPeerMessage, 16, 21, kVersion0},
    {Numbering::kPeerMessage, 23, 27, kVersion0},
    {Numbering::kValueType, 0, 0, kVersion0},
    {Numbering::kFamily, 0, 4, kVersion0},
    {Numbering::kSnapshotFile, 1, 1, kVersion0},
    {Numbering::kLogFile, 1, 1, kVersion0},
    {Numbering::kSealedFile, 1, 1, kVersion0},

    {Numbering::kOperation, 17, 25, kVersion1},          // transactions, hashes, bits, RESTORE
    {Numbering::kOperation, 30, 33, kVersion1},          // scripts
    {Numbering::kRequestFlag, 3, 7, kVersion1},          // origin, branches, trace, scripts
    {Numbering::kShardCommand, 11, 12, kVersion1},       // change feeds
    {Numbering::kControllerCommand, 24, 25, kVersion1},  // users, change feeds
    {Numbering::kControllerState, 2, 3, kVersion1},      // with users, with change feeds
    {Numbering::kPeerMessage, 28, 30, kVersion1},        // clock, outcomes, broadcast
    {Numbering::kReadAspect, 0, 17, kVersion1},          // queries on strings and hashes
    {Numbering::kValueType, 1, 1, kVersion1},            // hash
    {Numbering::kFamily, 5, 5, kVersion1},               // parts
    {Numbering::kLogFile, 2, 2, kVersion1},              // with moved entries

    {Numbering::kOperation, 34, 37, kVersion2},          // a guard on the past of an absent key, load, run, operation
    {Numbering::kOperation, 38, 39, kVersion2},          // a step of a transaction, use a keyspace
    {Numbering::kReadAspect, 23, 24, kVersion2},         // version since, use
    {Numbering::kReadAspect, 18, 22, kVersion2},         // operation, await, piece, size and range of a string
    {Numbering::kValueType, 2, 5, kVersion2},            // list, set, sorted set, stream
    {Numbering::kEntryFormat, 0, 0, kVersion2},          // marks an entry that version 0 wrote
    {Numbering::kShardCommand, 13, 17, kVersion2},       // set version, set key feed, repair clock, set epoch, check
    {Numbering::kControllerCommand, 26, 45, kVersion2},  // set version, renew node, upkeep, topology
    {Numbering::kControllerState, 4, 6, kVersion2},      // with the version, with upkeep, with a topology
    {Numbering::kPeerMessage, 31, 37, kVersion2},        // version, write in a lane, upkeep, reports
    {Numbering::kSealedFile, 2, 2, kVersion2},           // a pinned identity
    {Numbering::kFamily, 6, 6, kVersion2},               // indexes
    {Numbering::kShardCommand, 18, 20, kVersion2},       // begin, build and end an index
    {Numbering::kControllerCommand, 46, 48, kVersion2},  // create, drop and confirm an index
    {Numbering::kControllerState, 7, 7, kVersion2},      // with indexes
    {Numbering::kShardCommand, 21, 21, kVersion2},       // evict
    {Numbering::kControllerCommand, 49, 49, kVersion2},  // set eviction
    {Numbering::kControllerState, 8, 8, kVersion2},      // with policies of eviction
    {Numbering::kPeerMessage, 38, 38, kVersion2},        // eviction
    {Numbering::kControllerCommand, 50, 51, kVersion2},  // note and end an import
    {Numbering::kTxnStep, 1, 8, kVersion2},
    {Numbering::kTxnEffect, 1, 6, kVersion2},

    {Numbering::kSealedFile, 3, 3, kVersion3},           // a pinned identity
    {Numbering::kTxnStep, 9, 9, kVersion3},              // prepare
    {Numbering::kPeerMessage, 39, 43, kVersion3},        // disk, busy, door, quotas, enroll
    {Numbering::kTxnEffect, 7, 7, kVersion3},            // stands for prepared effects
    {Numbering::kControllerCommand, 52, 54, kVersion3},  // undrain a node, set a quota, change a setting
    {Numbering::kControllerState, 9, 10, kVersion3},     // with what recoveries have kept, with quotas and settings
    {Numbering::kShardCommand, 22, 22, kVersion3},       // add shards
    {Numbering::kIndexFieldFlag, 2, 3, kVersion3},       // indexes missing, indexes empty
    {Numbering::kOperation, 40, 41, kVersion3},          // offer, mixed run
    {Numbering::kValueType, 6, 6, kVersion3},            // etcd store

    {Numbering::kSealedFile, 4, 4, kVersion4},           // a pinned identity
    {Numbering::kOperation, 42, 44, kVersion4},          // link of a chain, fragment of a load, load after zeros
    {Numbering::kControllerCommand, 55, 55, kVersion4},  // recover behind groups
    {Numbering::kTxnEffect, 8, 10, kVersion4},           // patches
    {Numbering::kControllerCommand, 56, 59, kVersion4},  // start, promote and remove a member, choose a leader
    {Numbering::kIndexFlag, 1, 1, kVersion4},            // takes large documents
    {Numbering::kValueType, 7, 7, kVersion4},            // Bloom filter; in the flags of a record: document
    {Numbering::kOperation, 45, 46, kVersion4},          // restore and load a document
    {Numbering::kReadAspect, 25, 25, kVersion4},         // is a document
    {Numbering::kIndexFieldKind, 3, 5, kVersion4},       // text, vector, place on the earth
});

// A number without a row has a version above all that this build knows, so no node writes or sends it.
constexpr ClusterVersion version_of(Numbering numbering, auto number) {
  const auto wanted = static_cast<uint32_t>(number);
  for (const FormatVersion& row : kFormatVersions) {
    if (row.numbering == numbering && row.first <= wanted && wanted <= row.last) return row.version;
  }
  return kNewestVersion + 1;
}

constexpr bool has_version(Numbering numbering, auto number) { return version_of(numbering, number) <= kNewestVersion; }

}  // namespace flux
