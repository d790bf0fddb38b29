#include "kv/snapshot_read.h"

#include <variant>

namespace flux::kv {

bool SnapshotRead::can_answer(const api::ReadRequest& request) {
  if (const auto* const get = std::get_if<api::GetRequest>(&request.what))
    return get->query.aspect != api::Aspect::kVersionSince;  // the erasures are not in the engine
  return std::holds_alternative<api::ScanRequest>(request.what) ||
         std::holds_alternative<api::RandomKeyRequest>(request.what);
}

SnapshotRead::SnapshotRead(StateMachine& base, const api::ReadRequest& request, WallMillis wall, Rng rng)
    : request_(request), wall_(wall), rng_(rng), snapshot_(base.engine().snapshot_to_read()) {
  const GroupState& present = base.state();
  FLUX_CHECK(!present.has_unwritten);
  state_ = std::make_unique<GroupState>(present.group, base.engine(), api::StateLimits(), nullptr, present.sharding);
  state_->draft.speculate(snapshot_.get());
  state_->shards = present.shards;
  for (const auto& [id, lock] : present.locks.all()) state_->locks.add(lock);
  state_->stored_version = present.cluster_version();
  state_->epoch = present.epoch;
  state_->last_version = present.last_version;
  state_->own_clock = present.own_clock;
}

void SnapshotRead::run(types::WorkMeter::Supervisor& supervisor) {
  {
    const types::WorkMeter::Supervision supervision(state_->draft.meter(), supervisor);
    std::vector<std::string_view> keys;
    Reader(*state_).read(request_.view(keys), wall_, rng_, outcome_);
    if (state_->draft.meter().has_stopped()) outcome_ = {.status = types::WorkMeter::stopped()};
  }
  state_.reset();
  snapshot_.reset();
}

}  // namespace flux::kv
