#include "server/etcd/link.h"

#include "api/errors.h"
#include "api/limits.h"
#include "base/probe.h"
#include "types/await.h"

namespace flux::server::etcd {
namespace {

constexpr Micros kRetryPause = Millis(25);
constexpr Micros kRetryPatience = Millis(5'000);
// A read that may be older waits so long for a quorum, and as long again for this node's replica.
constexpr Micros kFreshnessPatience = Millis(1'500);
constexpr size_t kRetryingBytesMax = 256_MiB;
constexpr size_t kPendingOverheadBytes = 1_KiB;

}  // namespace

GroupId Link::group() const {
  const std::optional<api::KeyspaceRef> found = keyspace();
  const std::vector<GroupId> groups = found ? services_.admin->groups_of(*found) : std::vector<GroupId>();
  return groups.empty() ? kNoGroup : groups.front();
}

void Link::send(store::Encoded command, const Terms& terms, Done done) {
  const MonoTime until = std::min(terms.deadline, services_.loop->now() + kRetryPatience);
  attempt(std::make_unique<Pending>(Pending{std::move(command), terms, until, std::move(done)}));
}

void Link::fail(Pending& pending, const Status& why) {
  Outcome outcome{.status = status_of(why), .error = why.code()};
  pending.done(outcome, {});
}

void Link::retry(PendingPtr pending, const Status& why) {
  const size_t bytes = pending->command.arguments.size() + kPendingOverheadBytes;
  const bool gives_up = services_.loop->now() >= pending->retries_until || retrying_bytes_ > kRetryingBytesMax;
  retrying_bytes_ += bytes;
  services_.loop->call_after(gives_up ? Micros(0) : kRetryPause,
                             lifetime_.guard([=, this, pending = std::move(pending)]() mutable {
                               retrying_bytes_ -= bytes;
                               gives_up ? fail(*pending, why) : attempt(std::move(pending));
                             }));
}

void Link::attempt(PendingPtr pending) {
  const std::optional<api::KeyspaceRef> found = keyspace();
  if (!found) {
    const bool is_old =
        services_.admin->keyspace(api::kDefaultKeyspaceName) && services_.admin->cluster_version() < kVersion3;
    return retry(
        std::move(pending),
        is_old ? Status(ErrorCode::kPrecondition, "etcd's API needs 'fluxctl upgrade finalize'")
               : Status(ErrorCode::kNotFound,
                        "the store does not exist yet, or this node has had no quorum since its start; see its log"));
  }
  const store::Encoded& command = pending->command;
  Freshness& freshness = pending->terms.freshness;
  if (command.writes()) freshness = Freshness::kLinearizable, ++facts_.pending_writes;
  // A replica that has started without a quorum does not know what is committed, and would pass off a much older state.
  if (freshness == Freshness::kBest && facts_.terms_seen == 0) freshness = Freshness::kLinearizable;
  const std::optional<api::Position> shown =
      freshness == Freshness::kShown ? facts_.shown.of(found->id, services_.admin->timeline()) : std::nullopt;
  if (freshness != Freshness::kLinearizable && (!facts_.has_leader || (freshness == Freshness::kShown && !shown)))
    freshness = Freshness::kAny;
  store::Route route{.keyspace = *found, .deadline = pending->terms.deadline};
  if (freshness == Freshness::kAny) route.consistency = api::Consistency::kStale;
  if (freshness == Freshness::kShown) route.consistency = api::Consistency::kSession, route.after = {&*shown, 1};
  if (freshness == Freshness::kBest || freshness == Freshness::kShown)
    route.deadline = std::min(route.deadline, services_.loop->now() + kFreshnessPatience);
  const bool is_linearizable = route.consistency == api::Consistency::kLinearizable;
  store::send(*services_.kv, command, route,
              lifetime_.guard([this, id = found->id, is_linearizable, pending = std::move(pending)](
                                  const Result<std::string_view>& answer, const api::Position& position) mutable {
                on_answer(std::move(pending), answer,
                          {.position = position, .keyspace = id, .is_linearizable = is_linearizable});
              }));
}

void Link::on_answer(PendingPtr pending, const Result<std::string_view>& answer, Outcome outcome) {
  if (pending->command.writes()) --facts_.pending_writes;
  const Result<store::Reply> reply = answer.ok() ? store::read_reply(*answer) : answer.status();
  if (reply.ok()) return take(std::move(pending), *reply, std::move(outcome));
  // A group may reach the cluster's version after the keyspace has come.
  const ErrorCode code = reply.status().code();
  if (code == ErrorCode::kOverloaded || code == ErrorCode::kPrecondition)
    return retry(std::move(pending), reply.status());
  if (pending->command.writes() && api::is_outage(code)) ++facts_.failed_writes;
  Freshness& freshness = pending->terms.freshness;
  if (!api::is_outage(code) || freshness == Freshness::kLinearizable || freshness == Freshness::kAny)
    return fail(*pending, reply.status());
  freshness = freshness == Freshness::kBest ? Freshness::kShown : Freshness::kAny;
  attempt(std::move(pending));
}

void Link::take(PendingPtr pending, const store::Reply& reply, Outcome outcome) {
  const uint64_t timeline = outcome.position.timeline;
  if (!reply.head.must_jump(timeline)) {
    facts_.shown.raise(outcome.keyspace, outcome.position);
    outcome.refusal = reply.refusal, outcome.head = reply.head, outcome.status = status_of(reply.refusal);
    return pending->done(outcome, reply.body);
  }
  FLUX_PROBE("an etcd store must jump before it answers");
  // A write that has missed the new timeline has taken a revision that its client must not see.
  if (pending->command.writes()) return fail(*pending, {ErrorCode::kOutcomeUnknown, "a recovery has ended meanwhile"});
  const Terms terms{.deadline = pending->terms.deadline};
  send(store::Encoded::of({.timeline = timeline}, store::Jump()), terms,
       [this, pending = std::move(pending)](Outcome& jumped, std::string_view) mutable {
         if (jumped.ok()) return retry(std::move(pending), {ErrorCode::kTimeout, "the replica is behind"});
         pending->done(jumped, {});
       });
}

void Link::await_change(int64_t revision, absl::AnyInvocable<void(bool)> done) {
  const std::optional<api::KeyspaceRef> found = keyspace();
  if (!found) return services_.loop->post(lifetime_.guard([done = std::move(done)]() mutable { done(false); }));
  const std::string await =
      write_fields(types::Await{.step = types::Await::Step::kWait,
                                .ticket = {.number = ticket_},
                                .wanted = {{.type = api::ValueType::kEtcd, .after = write_fields(revision)}}});
  services_.kv->read(
      {.what = api::GetRequest{.keys = {&store::kStoreKey, 1}, .query = {api::Aspect::kAwait, await}},
       .keyspace = *found,
       .consistency = api::Consistency::kStale},
      lifetime_.guard([done = std::move(done)](const api::ReadReply& reply) mutable { done(reply.status.ok()); }));
}

}  // namespace flux::server::etcd
