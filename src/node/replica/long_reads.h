// Answers the long reads of a replica on another thread, from snapshots, so that the group goes on meanwhile
// (docs/design/0022-work.md). One runs at a time, which bounds the memory of snapshots and answers.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <atomic>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "kv/snapshot_read.h"
#include "node/replica/replica_context.h"

namespace flux::node {

class LongReads {
 public:
  // Gets a read with its outcome, and the reply that start() was given.
  using Done = std::function<void(WaitingRead read, kv::ReadOutcome& outcome, const api::ReadReply& reply)>;
  // The context must outlive this object.
  LongReads(ReplicaContext& replica, Done done) : replica_(replica), done_(std::move(done)) {}
  ~LongReads() { cancel(); }
  LongReads(const LongReads&) = delete;
  LongReads& operator=(const LongReads&) = delete;

  bool is_running() const { return running_.has_value(); }
  // Reads the present state. REQUIRES: !is_running(), and the replica is readable.
  void start(WaitingRead read, WallMillis wall, const api::ReadReply& reply);

  // The reads that wait for the running one. They have no snapshot yet.
  void add_waiting(WaitingRead read) { waiting_.push_back(std::move(read)); }
  bool has_next() const { return !running_ && !waiting_.empty(); }
  // REQUIRES: has_next().
  WaitingRead take_next();

  // Stops the running read, and adds it and the waiting ones to `reads`.
  void take_all(std::vector<WaitingRead>& reads);
  size_t count() const { return waiting_.size() + (running_ ? 1 : 0); }

 private:
  struct Job;
  struct Running {
    std::shared_ptr<Job> job;
    WaitingRead read;
    api::ReadReply reply;
  };
  void cancel();

  ReplicaContext& replica_;
  const Done done_;
  std::optional<Running> running_;
  std::deque<WaitingRead> waiting_;
};

}  // namespace flux::node
