#include "server/etcd/link.h"

#include "api/limits.h"
#include "base/probe.h"
#include "types/await.h"

namespace flux::server::etcd {
namespace {

constexpr Micros kRetryPause = Millis(25);
constexpr Micros kRetryPatience = Millis(5'000);
constexpr size_t kRetryingBytesMax = 256_MiB;
constexpr size_t kPendingOverheadBytes = 1_KiB;

}  // namespace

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
    return retry(std::move(pending),
                 is_old ? Status(ErrorCode::kPrecondition, "etcd's API needs 'fluxctl upgrade finalize'")
                        : Status(ErrorCode::kNotFound, "the store does not exist yet; see the node's log"));
  }
  const store::Encoded& command = pending->command;
  const store::Route route{
      .keyspace = *found,
      .consistency = pending->terms.is_serializable ? api::Consistency::kStale : api::Consistency::kLinearizable,
      .deadline = pending->terms.deadline};
  store::send(*services_.kv, command, route,
              lifetime_.guard([this, id = found->id, pending = std::move(pending)](
                                  const Result<std::string_view>& answer, const api::Position& position) mutable {
                const Result<store::Reply> reply = answer.ok() ? store::read_reply(*answer) : answer.status();
                if (reply.ok()) return take(std::move(pending), *reply, {.position = position, .keyspace = id});
                // A group may reach the cluster's version after the keyspace has come.
                const ErrorCode code = reply.status().code();
                const bool may_pass = code == ErrorCode::kOverloaded || code == ErrorCode::kPrecondition;
                may_pass ? retry(std::move(pending), reply.status()) : fail(*pending, reply.status());
              }));
}

void Link::take(PendingPtr pending, const store::Reply& reply, Outcome outcome) {
  const uint64_t timeline = outcome.position.timeline;
  if (!reply.head.must_jump(timeline)) {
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
