#include "node/replica/resolver.h"

#include "base/log.h"
#include "base/probe.h"

namespace flux::node {
namespace {

constexpr Micros kResolverTick = Millis(100);

}  // namespace

void Resolver::watch() {
  for (const kv::BatchId& id : replica_.state_machine().transactions().decisions()) {
    if (!finishing_.contains(id)) finish(id);
  }
  if (!std::exchange(is_ticking_, true)) timer_.start(kResolverTick, [this] { tick(); });
}

void Resolver::stop() {
  lifetime_.restart();
  timer_.cancel();
  is_ticking_ = false;
  finishing_.clear();
  seen_.clear();
  pushing_.clear();
}

void Resolver::send(GroupId group, const kv::Step& step, api::WriteDone done) {
  // A Finish is smaller than its Decide, and the other steps are small.
  host_.send_step(group, kv::encode_step(step).value(),
                  lifetime_.guard([done = std::move(done)](api::WriteReply reply) mutable { done(std::move(reply)); }));
}

void Resolver::finish(const kv::BatchId& id) {
  Finishing& state = finishing_[id];
  std::string buffer;
  const Result<kv::Decision> decision = replica_.state_machine().transactions().decision(id, buffer);
  if (!decision.ok()) return replica_.halt(decision.status());
  const std::shared_ptr<const Placement> placement = host_.placement();
  for (const kv::Share& share : decision->shares) {
    // A group gives away no locked keys, so one that is gone had finished, or was lost.
    if (placement->is_gone(share.group, share.born)) state.done.insert(share.group);
    if (state.done.contains(share.group)) continue;
    ++state.under_way;
    send(share.group, kv::Finish{id, share.lock_version, decision->time, share.effects},
         [this, id, group = share.group, groups = decision->shares.size()](const api::WriteReply& reply) {
           Finishing& now = finishing_.at(id);
           --now.under_way;
           if (reply.status.ok()) now.done.insert(group);
           if (reply.status.ok() && reply.results.front().code == ErrorCode::kDataLoss) {
             log::error("group {} has lost its part of transaction {} in a recovery", group, to_string(id));
           }
           now.is_complete = now.done.size() == groups;
         });
  }
  state.is_complete = state.under_way == 0;
}

std::vector<kv::BatchId> Resolver::take_finished() {
  const std::set<kv::BatchId>& stored = replica_.state_machine().transactions().decisions();
  std::erase_if(finishing_,
                [&](const auto& each) { return each.second.under_way == 0 && !stored.contains(each.first); });
  std::vector<kv::BatchId> ids;
  for (auto& [id, state] : finishing_) {
    if (state.is_complete && !std::exchange(state.is_taken, true)) ids.push_back(id);
  }
  return ids;
}

void Resolver::push(const kv::BatchId& id, bool wounds) {
  if (host_.placement()->is_gone(id.group, id.born)) return abort(id);
  if (!pushing_.insert(id).second) return;
  send(id.group, kv::Push{.id = id, .wounds = wounds}, [this, id](const api::WriteReply& reply) {
    pushing_.erase(id);
    if (reply.status.ok() && reply.results.front().applied) abort(id);
  });
}

void Resolver::abort(const kv::BatchId& id) {
  if (!pushing_.insert(id).second) return;
  FLUX_PROBE("a participant removes the lock of an aborted batch");
  send(replica_.id(), kv::Finish{.id = id}, [this, id](const api::WriteReply&) { pushing_.erase(id); });
}

void Resolver::tick() {
  is_ticking_ = false;
  if (!replica_.leads()) return stop();
  const kv::StateMachine& machine = replica_.state_machine();
  std::erase_if(seen_, [&](const auto& each) { return machine.locks().find(each) == nullptr; });
  for (const auto& [id, lock] : machine.locks().all()) {
    if (!seen_.insert(id).second) push(id, false);
  }
  std::vector<kv::BatchId> unfinished;
  for (auto& [id, state] : finishing_) {
    state.is_taken = false;  // the step that should forget it may be lost
    if (!state.is_complete && state.under_way == 0 && machine.transactions().decisions().contains(id))
      unfinished.push_back(id);
  }
  for (const kv::BatchId& id : unfinished) {
    if (replica_.leads()) finish(id);
  }
  if (std::vector<kv::BatchId> ids = take_finished(); !ids.empty()) {
    send(replica_.id(), kv::Forget{std::move(ids)}, [](const api::WriteReply&) {});
  }
  if (replica_.leads() && (!machine.locks().empty() || !machine.transactions().decisions().empty())) watch();
}

}  // namespace flux::node
