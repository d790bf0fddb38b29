// How a replica takes part in a comparison, and how it stops and starts again to get another state.
#include "node/replica/replica.h"

namespace flux::node {

void Replica::on_check() {
  if (state_machine_.applied().index <= replayed_through_) return;
  if (Status status = state_machine_.write_changes(); !status.ok()) {
    return halt(std::move(status).with("the engine failed"));
  }
  host_.checked(*this);
}

void Replica::stop_for_repair(Status why) {
  halt(std::move(why));
  install_ = raft::SnapshotMeta{.last = state_machine_.applied(), .membership = core_->membership()};
  host_.state_changed(*this);
}

Status Replica::restart(const raft::Membership& membership) {
  FLUX_CHECK(!running());
  updates_.clear();
  unpersisted_.clear();
  committed_.clear();
  offered_.reset();
  confirmed_.reset();
  told_committed_ = {};
  outcomes_ = {};
  rounds_announced_ = 0;
  bytes_since_snapshot_ = 0;
  sweeper_.stop();
  const Status stopped = std::exchange(halted_, Status());
  if (Status status = start(core_->id(), membership, true, last_term_of_version_0_); !status.ok()) {
    halted_ = stopped;
    return status;
  }
  if (running()) install_.reset();
  state_changed_ = true;
  return halted_;
}

}  // namespace flux::node
