// A group's part in transactions over groups: applies their steps (txn_step.h), each of which may come late or twice.
// Returned errors are the engine's.
//
// Not thread-safe.
#pragma once

#include <algorithm>
#include <set>
#include <span>
#include <string>

#include "kv/executor.h"

namespace flux::kv {

// OK if the step may enter the log of the group.
Status check_step(const GroupState& state, const api::TxnStep& command);

class TxnParticipant {
 public:
  // The executor must outlive the participant.
  explicit TxnParticipant(Executor& executor) : state_(executor.state()), executor_(executor) {}

  // Reads the locks and the decisions from the engine.
  Status load();
  Status run_step(const api::TxnStep& command, Version version, api::WriteReply& reply);
  Status apply_finish(const Finish& step, api::CommandResult& result);
  // This step does not enter the log.
  Status answer(const Fetch& step, api::CommandResult& result);

  // The batches that this group has decided, and that other groups have yet to finish.
  const std::set<BatchId>& decisions() const { return decisions_; }
  // The result points into `buffer`. REQUIRES: the id is among decisions().
  Result<Decision> decision(const BatchId& id, std::string& buffer);
  // The Lamport clock of ages. It is no part of the replicated state.
  void note_age(Age age) { newest_age_ = std::max(newest_age_, age.time); }
  Age next_age() { return {.time = ++newest_age_, .group = state_.group}; }

 private:
  Status check_lock(const Lock& step) const;
  Status apply_lock(const Lock& step, Version version, api::CommandResult& result);
  // Returns an encoded Fetched.
  Result<std::string> fetch(const HeldLock& lock, std::span<const WantedKey> keys, std::span<const WantedSpan> spans);
  Status fetch_holders(std::span<const WantedKey> keys, Fetched& fetched) const;
  Result<Fetched::Span> fetch_span(const WantedSpan& wanted, size_t& bytes);
  Status apply_decide(const Decide& step, api::CommandResult& result);
  Status apply_reply(const Reply& step, api::WriteReply& reply);
  void forget_decisions(std::span<const BatchId> ids);
  Status apply_effect(const Effect& effect, Version place);

  GroupState& state_;
  Executor& executor_;
  std::set<BatchId> decisions_;
  uint64_t newest_age_ = 0;
  bool has_decided_ = false;  // the newest Decide has committed its batch
};

}  // namespace flux::kv
