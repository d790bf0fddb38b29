// The first message in each direction on a connection between nodes. It tells who the sender is.
//
// A node is known by its id and by its data directory: a random number made with the directory, the number of its
// starts, and a random number for each of its newest starts. A wiped directory has another random number. A directory
// that was restored from an older copy has fewer starts than its peers remember, or lacks a start that they remember.
// In both cases the node has forgotten votes and entries that it promised to keep, so its peers refuse it.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/cluster_version.h"
#include "base/status.h"
#include "base/types.h"

namespace flux::net {

// Never changes, because released nodes demand equality. Hello::versions tells the releases apart.
inline constexpr uint32_t kProtocolVersion = 1;
inline constexpr size_t kHelloBytesMax = 4_KiB;
// The number of starts that a greeting lists. If a copy of a directory is started more often than this without meeting
// any peer, nobody can tell it from the original any more.
inline constexpr size_t kStartsKept = 64;

using ClusterId = StrongId<struct ClusterIdTag>;

// Entries and bulk data have their own connections, so that small messages do not wait behind megabytes.
enum class Channel : uint8_t { kMessages = 0, kBulk = 1, kEntries = 2 };

struct Hello {
  uint32_t protocol = kProtocolVersion;
  ClusterId cluster;
  NodeId node;
  uint64_t store = 0;  // random, made with the data directory
  uint64_t boot = 0;   // how often the directory has been started
  Channel channel = Channel::kMessages;
  std::string name;
  std::string peer_address;  // the sender's own peer address
  // Random numbers of the newest starts, oldest first; at most kStartsKept.
  std::vector<uint64_t> starts;
  VersionRange versions;     // a greeting that ends before them means version 1
  bool is_migrated = false;  // the data directory was migrated from version 0
  uint64_t recovery = 0;     // the newest recovery of the sender (node::Fence); 0: none
  NodeId excluded = {};      // the receiver, if the greeting only tells it that the recovery has removed it
  bool operator==(const Hello&) const = default;
};

// kPrecondition if the sender of a greeting has the certificate of another node. `certified` is the name in it; empty:
// the connection has no certificates.
Status check_certified_name(const Hello& hello, std::string_view certified);

std::string encode_hello(const Hello& hello);
Result<Hello> decode_hello(std::string_view body);

}  // namespace flux::net
