#include "server/etcd/space.h"

namespace flux::server::etcd {
namespace {

constexpr Micros kTrialHolds = Millis(1'000);
// A trial is small, and may pass where the puts of clients do not.
constexpr Micros kRefusalHolds = Millis(10'000);

bool lacks_space(const Outcome& outcome) {
  return outcome.error == ErrorCode::kOutOfMemory || outcome.error == ErrorCode::kNoSpace;
}

}  // namespace

void note_put(Context& context, const Outcome& outcome) {
  Facts& facts = context.facts;
  if (lacks_space(outcome)) {
    facts.lacks_space = true, facts.space_known_until = context.loop.now() + kRefusalHolds;
  } else if (outcome.ok() && facts.lacks_space) {
    facts.lacks_space = false, facts.space_known_until = MonoTime();
  }
}

void look_for_space(Context& context, env::Task done) {
  Facts& facts = context.facts;
  const MonoTime now = context.loop.now();
  if (!facts.has_leader || now < facts.space_known_until.load() || !context.link.keyspace()) return done();
  facts.space_known_until = now + kTrialHolds;
  const store::Comparison never{.range = {"k"}, .relation = store::Comparison::Relation::kLess};
  context.link.ask(store::Txn{{{.comparisons = {never}, .success = {store::Put{.key = "k"}}}}},
                   {.deadline = now + kTrialHolds},
                   [&facts, done = std::move(done)](const Outcome& outcome, store::Txn::Answer&) mutable {
                     if (outcome.ok() || lacks_space(outcome)) facts.lacks_space = !outcome.ok();
                     if (outcome.ok()) facts.bytes = outcome.head.bytes;
                     done();
                   });
}

std::optional<uint64_t> size_when_full(const Context& context, const api::NodeStatus& node) {
  const uint64_t size = context.facts.bytes;
  std::optional<uint64_t> limit;
  const auto limit_by = [&](uint64_t allowed, uint64_t used) {
    const uint64_t full_at = size + (allowed - std::min(allowed, used));
    if (allowed != 0) limit = std::min(full_at, limit.value_or(full_at));
  };
  if (context.facts.lacks_space) limit = size;
  if (node.disk_free_bytes != UINT64_MAX) limit_by(node.disk_free_bytes + 1, 1);
  if (node.engine == "memory") limit_by(node.memory_max_bytes, node.memory_used_bytes);
  for (const api::QuotaUse& each : context.services.admin->quotas()) {
    if (each.keyspace == context.options.keyspace) limit_by(each.limit.bytes, each.used.bytes);
  }
  const uint64_t quota = context.options.tuning.quota_bytes;
  return quota != 0 ? std::min(quota, limit.value_or(quota)) : limit;
}

}  // namespace flux::server::etcd
