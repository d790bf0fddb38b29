// The calls that connect a replica with its Evictor.
#include <utility>

#include "api/request_codec.h"
#include "node/replica/replica.h"

namespace flux::node {

void Replica::refresh_eviction(const api::EvictionPolicies& policies) {
  if (!running() || policies.empty()) {
    sizes_.evictable_bytes = 0;
    return evictor_.stop();
  }
  if (!is_readable()) return;
  const Result<uint64_t> evictable = evictor_.refresh(policies, leads());
  if (!evictable.ok()) return halt(evictable.status());
  sizes_ = {.data_bytes = engine_->data_bytes(), .evictable_bytes = *evictable};
}

void Replica::evict() {
  if (evictor_.is_behind() && writes_.has_gathered()) {
    // Other writes have their turn. The result of a slow script is kept only for the next entry.
    if (evictor_.has_allowance() || (scripts_.has_finished_script() && scripts_.wants_next())) return;
  }
  if (Status status = evictor_.evict(host_.wall_now()); !status.ok()) return halt(std::move(status));
  if (evictor_.has_work()) host_.wake(*this);
}

// The log never stands still, because the eviction may itself wait for a script or a lock.
bool Replica::waits_for_eviction() const {
  return !evictor_.has_allowance() && !is_eviction_next() && core_->applied_index() < core_->last_index();
}

// While the evictor is behind, the command goes before all writes that wait, even if their queue is full. Its versions
// make any order safe.
void Replica::propose_eviction(const kv::ShardCommand& command, absl::AnyInvocable<void(uint64_t)> done) {
  auto answered = lifetime_.guard([this, done = std::move(done)](const api::WriteReply& reply) mutable {
    done(reply.status.ok() && !reply.results.empty() ? static_cast<uint64_t>(reply.results.front().integer) : 0);
    host_.wake(*this);
  });
  const std::string bytes = kv::encode(command);
  const api::Command commands[] = {api::ShardChange{.bytes = bytes}};
  WaitingWrite eviction;
  const bool may_pass = evictor_.is_behind() && core_->may_propose().ok() && !retiring_ && check_space(true).ok() &&
                        api::append_request(eviction.request, {.commands = commands}).ok() &&
                        state_machine_.check_proposal(eviction.request).ok();
  eviction_number_ = next_ticket_;
  if (!may_pass) return write({.commands = commands}, std::move(answered));
  eviction.waiter = {.done = std::move(answered),
                     .deadline = host_.loop().now() + host_.replica_options().request_timeout,
                     .may_reroute = false};
  begin(eviction.waiter);
  writes_.gather_alone_first(std::move(eviction));
  host_.wake(*this);
}

void Replica::note_uses(const api::ReadRequest& read) {
  const auto* const get = std::get_if<api::GetRequest>(&read.what);
  if (get == nullptr || outcome_.items.empty()) return;
  if (get->query.aspect == api::Aspect::kUse) {
    outcome_.items.front().value = evictor_.tell_use(read.keyspace.id, get->keys.front(), host_.wall_now());
  } else {
    evictor_.note_read(read.keyspace.id, get->keys, outcome_.items, host_.wall_now());
  }
}

}  // namespace flux::node
