// Takes cuts: sends the two rounds of cut_judge.h, and answers those of other nodes. Owned by the loop of group 0.
#pragma once

#include "node/upkeep/cut_judge.h"
#include "node/upkeep/parts.h"

namespace flux::node {

// Asks a node for its NodePositions. Its leaders then hold their commits back for `hold_us`, or go on if that is 0.
struct CutRound {
  uint64_t hold_us = 0;
  static void fields(auto& self, auto& io) { io(self.hold_us); }
};

// The timeline to which the logs of a worker belong.
api::TimelineId timeline_of(const NodeShared& shared, const Worker& worker);

class Cutter {
 public:
  using Send = std::function<void(NodeId node, const CutRound& call, Micros timeout, api::CallDone done)>;
  // `send` must lead to survey() on that node, which may be this one.
  Cutter(const UpkeepParts& parts, Send send) : parts_(parts), send_(std::move(send)), holds_(parts.workers.size()) {}

  // `done` gets an encoded api::Cut.
  void take(const api::TakeCut& call, api::CallDone done);
  void survey(const CutRound& call, api::CallDone done);

 private:
  struct Attempt;
  using AttemptPtr = std::shared_ptr<Attempt>;
  void begin(const AttemptPtr& attempt);
  void hold(const AttemptPtr& attempt);
  void release(const AttemptPtr& attempt);
  void confirm(const AttemptPtr& attempt, api::Cut cut);
  void try_again(const AttemptPtr& attempt, const Status& why);
  // Runs on the loop of the worker.
  NodePositions survey_worker(size_t number, Micros hold);

  const UpkeepParts parts_;
  const Send send_;
  Micros round_trip_{0};         // of the last first round
  std::vector<uint64_t> holds_;  // counts the surveys of each worker, on its loop
};

}  // namespace flux::node
