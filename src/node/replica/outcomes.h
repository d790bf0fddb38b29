// Remembers what became of the newest writes of nodes that do not see the log, because they have no replica of the
// group. If the leader is lost before it answers such a node, the node asks another replica (node/remote_writes.h).
//
// Not thread-safe.
#pragma once

#include <cstdint>
#include <deque>
#include <span>
#include <string>

#include "api/request_codec.h"

namespace flux::node {

class Outcomes {
 public:
  // Older outcomes are forgotten so that all take at most about twice this many bytes.
  static constexpr size_t kHalfBytes = 512 * 1024;

  // A reply with more bytes of values is not remembered. Whoever asks learns only that the write took effect.
  static constexpr size_t kReplyBytesMax = 64 * 1024;

  static constexpr size_t kReadBytesMax = 8_MiB;
  static constexpr Micros kReadsKept = Millis(10'000);

  // Adds the outcome of a write. `entry` comes after those of all earlier outcomes, or is the same. It may differ from
  // the reply's position: a repeated write of a session gets the reply to the first one.
  void add(const api::Origin& origin, Index entry, const api::WriteReply& reply);
  // The same for a mixed run. The results of its reads have their own room, so they displace no outcome of a write.
  // Once they are forgotten, they count as left out.
  void add_run(const api::Origin& origin, Index entry, std::span<const api::Command> commands,
               const api::WriteReply& reply, MonoTime now);
  // Forgets old results of reads. From now on they may take so many bytes, and kReadBytesMax at most.
  void limit_reads(MonoTime now, size_t bytes_max);
  // Forgets the outcomes of entries up to `index`, and all that might exist there. Call it when the replica gets its
  // state by other means than the log.
  void forget_through(Index index);
  // The outcomes of all later entries are known.
  Index forgotten_through() const { return forgotten_through_; }

  // Returns the outcomes of a node's writes whose numbers are from `first` to `last`. Of two with one number, the
  // first is more complete.
  //
  //   outcome  number (8) | size (varint) | results (api/request_codec.h)
  std::string of(NodeId node, uint64_t first, uint64_t last) const;

 private:
  // Outcomes, each after the id of its node (4).
  struct Half {
    std::string bytes;
    Index through;  // the entry of the last outcome
  };
  struct WithReads {
    api::Origin origin;
    MonoTime added;
    std::string results;
  };
  Half older_, newer_;
  std::deque<WithReads> with_reads_;  // oldest first
  size_t read_bytes_ = 0;             // of these
  size_t read_bytes_max_ = kReadBytesMax;
  Index forgotten_through_;
  std::string results_;  // memory that is reused
};

}  // namespace flux::node
