#include "node/replica/applier.h"

#include <utility>

#include "base/probe.h"

namespace flux::node {

Applier::~Applier() {
  replica_.engine().set_dispose(nullptr);  // the threads of a node end before its replicas
  abandon();
}

std::optional<Status> Applier::start(const Entry& entry, std::vector<api::WriteReply>* replies, NodeId reader) {
  kv::StateMachine& machine = replica_.state_machine();
  // The node reads the controller's state at any time, and its entries are small.
  if (replica_.is_control()) return machine.apply(entry, replies, reader);
  fiber_ = std::move(replica_.host().long_work().spare_fiber);
  if (fiber_ == nullptr) fiber_ = std::make_unique<env::Fiber>();
  call_.entry = entry, call_.replies = replies, call_.reader = reader;
  const types::WorkMeter::Supervision supervision(machine.meter(), *this);
  fiber_->start([this] { call_.result = replica_.state_machine().apply(call_.entry, call_.replies, call_.reader); });
  return end_or_pause();
}

std::optional<Status> Applier::resume() {
  const types::WorkMeter::Supervision supervision(replica_.state_machine().meter(), *this);
  fiber_->resume();
  return end_or_pause();
}

std::optional<Status> Applier::end_or_pause() {
  replica_.has_paused_entry = !fiber_->is_done();
  if (replica_.has_paused_entry) return std::nullopt;
  replica_.host().long_work().spare_fiber = std::move(fiber_);
  call_.entry.data = {};
  return std::move(call_.result);
}

bool Applier::may_go_on(uint64_t steps) {
  if (clock_.add(steps) < replica_.host().replica_options().work_slice) return true;
  FLUX_PROBE("a long entry pauses");
  fiber_->yield();
  return !is_abandoned_;
}

void Applier::abandon() {
  if (fiber_ == nullptr) return;
  is_abandoned_ = true;
  const types::WorkMeter::Supervision supervision(replica_.state_machine().meter(), *this);
  fiber_->resume();
  fiber_.reset();
  is_abandoned_ = replica_.has_paused_entry = false;
}

}  // namespace flux::node
