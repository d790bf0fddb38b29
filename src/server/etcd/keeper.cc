#include "server/etcd/keeper.h"

#include "api/errors.h"
#include "base/log.h"
#include "base/probe.h"
#include "server/etcd/space.h"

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
                    [this](const Outcome& outcome, store::Nothing&) { take(outcome, std::nullopt); });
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

void Keeper::note_facts(const Outcome& outcome) {
  Facts& facts = context_.facts;
  const store::Head& head = outcome.head;
  facts.bytes = head.bytes, facts.keys = head.keys, facts.leases = head.leases;
  facts.revision = head.revision, facts.compacted = head.compacted;
  if (outcome.position.term != last_.position.term) ++facts.terms_seen;
  if (facts.lacks_space) look_for_space(context_, [] {});
}

// Until a compaction passes a reader, the reader costs no write.
void Keeper::hold_for_readers(const store::Head& head) {
  if (is_holding_ || context_.services.admin->cluster_version() < kVersion4) return;
  std::optional<int64_t> wanted = context_.facts.pins.lowest(head.horizon, context_.loop.now());
  if (wanted && *wanted >= head.compacted) wanted.reset();
  if (wanted == held_ && (!wanted || head.tick - held_at_tick_ < store::Hold::kTicks / 4)) return;
  FLUX_PROBE("a door holds the history of a long read");
  is_holding_ = true;
  context_.link.ask(store::Hold{holder_, wanted}, {}, [this, wanted](const Outcome& outcome, store::Nothing&) {
    is_holding_ = false;
    if (outcome.ok()) held_ = wanted, held_at_tick_ = outcome.head.tick;
  });
}

void Keeper::take(const Outcome& outcome, std::optional<MonoTime> ticked_at) {
  Facts& facts = context_.facts;
  const store::Head& head = outcome.head;
  if (!ticked_at) facts.has_leader = !api::is_outage(outcome.error);
  facts.is_shut_out = !facts.has_leader && context_.services.admin->is_shut_out();
  facts.is_importing = outcome.refusal == store::Refusal::kImporting;
  if (!outcome.ok()) return timer_.start(facts.has_leader ? kTickTime : kCreationPause, [this] { look(); });
  note_facts(outcome);
  hold_for_readers(head);
  // A restore or a recovery gives the store other ticks, and compacts it at a new revision.
  if (outcome.keyspace != last_.keyspace || head.horizon > last_.head.revision) pace_.forget();
  last_ = outcome;

  const MonoTime now = context_.loop.precise_now();
  pace_.see(head, now, ticked_at);
  const uint16_t steps = steps_for(head);
  // A keeper of version 3 looks only at the last tick, and would be too early after a short one.
  const bool has_pace = head.leases > 0 && context_.services.admin->cluster_version() >= kVersion4;
  const MonoTime due = has_pace ? pace_.next_at() : pace_.seen_at() + kTickTime * steps;
  const bool is_due = steps > 0 && now >= due;
  if (!is_due && !head.has_backlog()) {
    const Micros pause = steps > 0 ? std::min(kTickTime, due - now) : kTickTime;
    return timer_.start(pause + (now - context_.loop.now()), [this] { look(); });
  }
  const bool has_due_leases = head.leases > 0 && head.swept < head.tick;
  if (ticked_at && !is_due && !has_due_leases) return timer_.start(kFreeingPause, [this] { look(); });
  // The look before a tick takes time, which should not add up.
  const MonoTime sent_at = is_due && now - due < kTickTime / 2 ? due : now;
  context_.link.ask(store::Tick{head.tick, is_due ? steps : uint16_t{0}, context_.options.tuning.retention}, {},
                    [this, sent_at](const Outcome& next, store::Nothing&) { take(next, sent_at); });
}

}  // namespace flux::server::etcd
