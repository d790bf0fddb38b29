// The way from one loop of a door to its store. It hides a store that is about to be created, and shows no revision
// that a restore or a recovery has taken back: it makes the revision jump first.
#pragma once

#include "base/lifetime.h"
#include "server/etcd/errors.h"
#include "server/etcd/facts.h"
#include "server/etcd/options.h"
#include "server/loop_services.h"
#include "types/etcd/sending.h"

namespace flux::server::etcd {

// Without a quorum, all but the first take what the nearest replica has.
enum class Freshness : uint8_t {
  kLinearizable,
  kBest,   // linearizable
  kShown,  // no older than any answer of this door, as a serializable read of etcd is
  kAny,
};

struct Terms {
  std::optional<uint64_t> rules = {};  // see store::Stamp
  Freshness freshness = Freshness::kLinearizable;
  MonoTime deadline = MonoTime::infinite();
};

struct Outcome {
  rpc::CallStatus status = {};
  ErrorCode error = ErrorCode::kOk;  // unless the store has answered; the members below are set if it has
  store::Refusal refusal = store::Refusal::kNone;
  store::Head head = {};
  api::Position position = {};
  KeyspaceId keyspace = {};
  bool is_linearizable = true;
  bool ok() const { return is_ok(status); }
};

// No callback runs inside a call, or after the link is destroyed.
class Link {
 public:
  // The references must outlive the link.
  Link(const LoopServices& services, const DoorOptions& options, Facts& facts)
      : services_(services), options_(options), facts_(facts) {}

  // nullopt: it does not exist, as far as this node knows.
  std::optional<api::KeyspaceRef> keyspace() const { return services_.admin->reserved_keyspace(options_.keyspace); }

  // kNoGroup: likewise.
  GroupId group() const;

  // Calls done(const Outcome&, Request::Answer&).
  template <typename Request>
  void ask(const Request& request, const Terms& terms, auto done) {
    send(store::Encoded::of({.timeline = services_.admin->timeline(), .rules = terms.rules}, request), terms,
         [done = std::move(done)](Outcome& outcome, std::string_view body) mutable {
           typename Request::Answer answer;
           Decoder decoder(body);
           if (outcome.ok()) FieldReader{decoder}(answer);
           if (outcome.ok()) outcome.status = status_of(decoder.finish("the answer of an etcd store"));
           done(std::as_const(outcome), answer);
         });
  }

  // Calls `done` when the revision may be above `revision`; with false after an error.
  void await_change(int64_t revision, absl::AnyInvocable<void(bool)> done);

 private:
  using Done = absl::AnyInvocable<void(Outcome& outcome, std::string_view body)>;
  struct Pending {
    store::Encoded command;
    Terms terms;
    MonoTime retries_until;
    Done done;
  };
  using PendingPtr = std::unique_ptr<Pending>;

  void send(store::Encoded command, const Terms& terms, Done done);
  void attempt(PendingPtr pending);
  void on_answer(PendingPtr pending, const Result<std::string_view>& answer, Outcome outcome);
  void retry(PendingPtr pending, const Status& why);
  void take(PendingPtr pending, const store::Reply& reply, Outcome outcome);
  static void fail(Pending& pending, const Status& why);

  const LoopServices& services_;
  const DoorOptions& options_;
  Facts& facts_;
  const uint64_t ticket_ = options_.entropy();
  size_t retrying_bytes_ = 0;
  Lifetime lifetime_;
};

}  // namespace flux::server::etcd
