// The calls that connect a replica with its Evictor.
#include <utility>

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

void Replica::propose_eviction(const kv::ShardCommand& command, absl::AnyInvocable<void(uint64_t)> done) {
  const std::string bytes = kv::encode(command);
  const api::Command commands[] = {api::ShardChange{.bytes = bytes}};
  write({.commands = commands}, [this, alive = alive_, done = std::move(done)](const api::WriteReply& reply) mutable {
    if (!*alive) return;
    done(reply.status.ok() && !reply.results.empty() ? static_cast<uint64_t>(reply.results.front().integer) : 0);
    if (evictor_.has_work()) host_.wake(*this);
  });
}

void Replica::note_uses(const api::ReadRequest& read) {
  const auto* const get = std::get_if<api::GetRequest>(&read.what);
  if (get != nullptr) evictor_.note_read(read.keyspace.id, get->keys, outcome_.items, host_.wall_now());
}

}  // namespace flux::node
