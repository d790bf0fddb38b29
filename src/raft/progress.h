// A leader's view of one peer, and how the leader may send to it.
//
//   probe      It is not known where the logs agree: send one append, then wait for an answer or for a heartbeat's.
//   replicate  It is known: send entries ahead, within the window.
//   snapshot   The peer needs entries that the log no longer has: wait until the driver has streamed a snapshot.
#pragma once

#include <cstdint>
#include <deque>
#include <string_view>

#include "base/log_entry.h"
#include "base/types.h"

namespace flux::raft {

enum class ProgressState : uint8_t { kProbe, kReplicate, kSnapshot };
std::string_view to_string(ProgressState state);

// Appends with entries, sent to one peer and not yet answered. The caller limits them with full().
class Inflight {
 public:
  void add(Index last, size_t bytes);
  // Removes the appends that end at or before `index`.
  void release(Index index);
  // Removes the oldest append.
  void release_oldest();
  void clear();
  bool full(size_t messages_max, size_t bytes_max) const { return sent_.size() >= messages_max || bytes_ >= bytes_max; }
  size_t messages() const { return sent_.size(); }
  size_t bytes() const { return bytes_; }

 private:
  struct Sent {
    Index last;
    size_t bytes;
  };
  std::deque<Sent> sent_;  // Invariant: last ascending.
  size_t bytes_ = 0;
};

// Part of one core; not thread-safe.
struct Progress {
  ProgressState state = ProgressState::kProbe;
  // The peer's log is durable and equal to the leader's up to here. Never goes back within a stay of the peer.
  Index match;
  // The first entry to send. Invariant: match < next.
  Index next;
  // In kProbe: an append was sent and not yet answered.
  bool probe_sent = false;
  // In kProbe: the last entry of the probe that may be under way, or 0, and the round in which that probe left.
  Index probe_last;
  uint64_t probe_round = 0;
  // In kReplicate: the appends sent ahead.
  Inflight inflight;
  // The driver is streaming a snapshot to the peer. Ended by SnapshotSent, in whatever state the peer is by then.
  bool snapshot_streaming = false;
  // After a failure, no snapshot is requested before this time.
  MonoTime snapshot_retry_at;
  uint32_t snapshot_failures = 0;

  // When the newest answer in this term arrived. Before the first one: when the term or the peer's membership began.
  MonoTime heard;
  // The peer has answered in this term.
  bool answered = false;
  // Membership::since of the peer. The leader sends it no older entries, and ignores answers from an earlier stay: the
  // node may have lost its log in between.
  Index since;
  // The newest leadership round that the peer has answered.
  uint64_t round = 0;
  // `match` when the peer last answered a heartbeat. If it has not moved at the next answer, an append was lost.
  Index match_at_heartbeat;
  // The highest commit index that the peer was told, and the one that it must learn for its own reads.
  Index commit_sent;
  Index reads;
  // The index that the peer has applied, if it tells that (Core::set_tells_applied).
  Index applied;

  Micros round_trip{0};  // see Distances
  // See Options::learner_gather.
  bool is_gathered = false;
  MonoTime gathers_until;

  void become_probe();
  void become_replicate();
  void become_snapshot();

  // An append up to `last` was sent.
  void on_sent(Index last, size_t bytes, uint64_t in_round);
  // The peer has the log up to `index`. Returns true if that is new.
  bool on_accept(Index index);
  // The peer has no entry `rejected`; `next_hint` is the entry to try next. Returns false if the answer is outdated.
  // `in_round` is the round of the append.
  bool on_reject(Index rejected, Index next_hint, uint64_t in_round);
};

}  // namespace flux::raft
