#include "server/etcd/keeper.h"

#include "api/errors.h"
#include "base/log.h"

namespace flux::server::etcd {
namespace {

// Longer than an election, which clients that want a leader should not notice.
constexpr Micros kLeaderPatience = Millis(3'000);
constexpr Micros kCreationPause = Millis(50);
// Without it, each write would wait for a piece of freeing from every door.
constexpr Micros kFreeingPause = Millis(20);
constexpr uint64_t kStepsMax = 20;

}  // namespace

void Keeper::look() {
  if (!context_.link.keyspace()) return create_keyspace();
  context_.link.ask(store::ReadHead(), {.deadline = context_.loop.now() + kLeaderPatience},
                    [this](const Outcome& outcome, store::Nothing&) { take(outcome, false); });
}

void Keeper::create_keyspace() {
  api::AdminService& admin = *context_.services.admin;
  if (!admin.keyspace(api::kDefaultKeyspaceName) || admin.cluster_version() < kVersion3)
    return timer_.start(kCreationPause, [this] { look(); });
  admin.change_cluster({.request = api::CreateKeyspace{.name = context_.options.keyspace, .kind = "range"}},
                       context_.lifetime.guard([this](const api::ClusterReply& reply) {
                         const bool exists = reply.status.ok() || reply.status.code() == ErrorCode::kAlreadyExists;
                         if (!exists && std::exchange(problem_, reply.status.message()) != reply.status.message())
                           log::info("keyspace {}: {} -> trying again", context_.options.keyspace, problem_);
                         timer_.start(kTickTime, [this] { look(); });
                       }));
}

uint16_t Keeper::steps_for(const store::Head& head) const {
  const store::Retention& retention = context_.options.tuning.retention;
  const auto uncompacted = static_cast<uint64_t>(head.revision - std::max<int64_t>(head.compacted, 1));
  const bool compacts =
      (retention.ticks > 0 && uncompacted > 0) || (retention.revisions > 0 && uncompacted > retention.revisions);
  if (head.leases > 0) return 1;
  if (!compacts && head.horizon >= head.compacted) return 0;
  return static_cast<uint16_t>(retention.ticks > 0 ? std::clamp<uint64_t>(retention.ticks / 10, 1, kStepsMax)
                                                   : kStepsMax);
}

void Keeper::take(const Outcome& outcome, bool has_ticked) {
  Facts& facts = context_.facts;
  const store::Head& head = outcome.head;
  if (!has_ticked) facts.has_leader = !api::is_outage(outcome.error);
  facts.is_importing = outcome.refusal == store::Refusal::kImporting;
  if (!outcome.ok())
    return tick_.reset(), timer_.start(facts.has_leader ? kTickTime : kCreationPause, [this] { look(); });
  facts.bytes = head.bytes, facts.keys = head.keys, facts.leases = head.leases;
  facts.revision = head.revision, facts.compacted = head.compacted;

  const MonoTime now = context_.loop.precise_now();
  if (std::exchange(tick_, head.tick) != head.tick) seen_at_ = now;
  const uint16_t steps = steps_for(head);
  const MonoTime due = seen_at_ + kTickTime * steps;
  const bool is_due = steps > 0 && now >= due;
  if (!is_due && !head.has_backlog()) {
    const Micros pause = steps > 0 ? std::min(kTickTime, due - now) : kTickTime;
    return timer_.start(pause + (now - context_.loop.now()), [this] { look(); });
  }
  const bool has_due_leases = head.leases > 0 && head.swept < head.tick;
  if (has_ticked && !is_due && !has_due_leases) return timer_.start(kFreeingPause, [this] { look(); });
  context_.link.ask(store::Tick{head.tick, is_due ? steps : uint16_t{0}, context_.options.tuning.retention}, {},
                    [this](const Outcome& next, store::Nothing&) { take(next, true); });
}

}  // namespace flux::server::etcd
