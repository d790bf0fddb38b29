// Commits the requests over groups that reach a leader (docs/design/0033-transactions.md).
//
// All requests that wait form a batch. It locks its keys in their groups, runs, and logs a Decide, after which the next
// batch begins; one with other keys may begin before. The entry of the Decide takes the requests back, so the log
// answers them like any write. A batch that is wounded or fails gives up its locks, and its requests form a new one.
// The requests of a lane keep their order.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <deque>
#include <map>
#include <memory>
#include <vector>

#include "api/transactions.h"
#include "base/lifetime.h"
#include "base/rng.h"
#include "env/scoped_timer.h"
#include "node/replica/crossing_prefixes.h"
#include "node/replica/quota_guard.h"
#include "node/replica/resolver.h"
#include "node/replica/txn_batch.h"

namespace flux::node {

// The time at which a request that waits for locks fails. Its sender then still hears that nothing has happened.
MonoTime end_of_patience(const WriteWaiter& waiter, TxnHost& host);
// Counts the longest wait of a write that is answered now, and returns it.
inline api::Waited count_wait(const WriteWaiter& waiter, TxnHost& host) {
  return waiter.waits.has_waited() ? host.admission().waits().count(waiter.waits.longest(host.loop().now()))
                                   : api::Waited();
}
// When a script on its thread has to stop.
MonoTime end_of_slow_run(const WriteWaiter& waiter, TxnHost& host);
Status locked_for_too_long();

class Coordinator {
 public:
  // See WritePath.
  struct Writes {
    std::function<void(WaitingWrite)> submit;  // a decision, which is accepted also without space
    std::function<void(WaitingWrite)> send_elsewhere;
  };

  Coordinator(TxnHost& host, ReplicaContext& replica, Resolver& resolver, QuotaGuard& quotas, Writes writes);
  ~Coordinator();

  // Takes a request, or a kv::Run with one. REQUIRES: the replica leads, and has checked the request.
  void add(WaitingWrite write);
  // Whether a batch of this group will never commit. See kv::Push.
  bool is_aborted(const kv::Push& push);
  // Stops the scripts that run on the thread. Returns whether there was one.
  bool kill_scripts();

  // A request whose batch is decided.
  struct Decided {
    WriteWaiter waiter;  // with its request_apart
    TxnBatch::Logged logged;
  };
  // The size that the requests of a batch have in its entry. nullopt: the batch is aborted, so its Decide must not be
  // proposed.
  std::optional<size_t> decided_bytes(const kv::BatchId& id) const;
  // REQUIRES: decided_bytes() has a value, and the Decide is proposed at once.
  std::vector<Decided> take_decided(const kv::BatchId& id);

  // Aborts all batches, and returns the requests. Call it when the replica's role or term has changed.
  std::vector<WaitingWrite> take_all();
  // The requests that are here.
  size_t count() const { return count_; }
  bool may_grow() const { return replica_.may_grow(); }
  api::CommitCopies commit_copies() const {
    return {static_cast<uint32_t>(replica_.core().membership().voters.size() / 2), replica_.facts.syncs_log};
  }
  bool has_lane(uint64_t lane) const { return lanes_.contains(lane); }
  const api::TxnCounts& counts() const { return counts_; }
  api::PrefixCounts crossing_prefixes() const { return crossing_.recent(host_.loop().now()); }

 private:
  // How the next attempt of some jobs begins.
  struct Attempt {
    bool is_slow = false;
    bool is_patient = false;
    uint32_t failures = 0;
  };
  // Asks the controller once for all jobs that want it.
  void catch_up();
  TxnBatch* find(uint64_t number);
  void start_soon();
  void start_next();
  void start(std::vector<TxnJob> jobs, Attempt attempt);
  void ask(TxnBatch& batch);
  void on_answer(uint64_t number, GroupId group, bool is_lock, const api::WriteReply& reply);
  // Answers a request that its session has answered before, or refuses. Returns whether it did.
  bool answer_from_session(TxnJob& job);
  void run(TxnBatch& batch);
  void run_ahead(TxnBatch& batch);
  TxnWork::Limits limits_of(const TxnBatch& batch) const;
  void run_on_thread(TxnBatch& batch, TxnWork::Limits limits);
  void on_run(TxnBatch& batch, TxnRun ran);
  void decide(TxnBatch& batch, TxnRun ran);
  // Sends the groups their next Prepares, and proposes once all are answered. A group gets one at a time, so its queue
  // keeps room for other steps.
  void prepare(TxnBatch& batch, std::span<const GroupId> groups);
  void on_prepared(uint64_t number, GroupId group, const api::WriteReply& reply);
  void propose(TxnBatch& batch, TxnRun ran);
  void on_decided(uint64_t number, const api::WriteReply& reply);

  void unlock(const TxnBatch& batch);
  // These end a batch, and release its locks.
  std::vector<TxnJob> abort(TxnBatch& batch);
  void restart(TxnBatch& batch);
  void on_failure(TxnBatch& batch, const Status& why);
  // Lets the jobs that are delayed go on apart from the others. Returns false, and does nothing, if all or none are.
  bool split(TxnBatch& batch, absl::FunctionRef<bool(const TxnJob&)> is_delayed);

  // Puts the later jobs of a batch back, and adapts the size of the next batches.
  void keep_first(TxnBatch& batch, size_t count);
  // Puts the jobs from this place on back to the front of the queue.
  void put_back(std::vector<TxnJob>& jobs, size_t from);
  WriteWaiter release(TxnJob& job);
  WaitingWrite release_as_write(TxnJob& job);
  void fail(TxnJob& job, const Status& why);
  bool is_late(const TxnJob& job) const;
  void tick();
  void look_at(TxnBatch& batch, MonoTime now);

  TxnHost& host_;
  ReplicaContext& replica_;
  Resolver& resolver_;
  QuotaGuard& quotas_;
  bool is_near_quota_ = false;  // the next batch waits until the newest one is applied, and so counted
  Rng& rng_;
  const Writes writes_;
  std::deque<TxnJob> queue_;
  std::map<uint64_t, std::unique_ptr<TxnBatch>> batches_;  // by number
  uint64_t next_number_ = 1;
  size_t batch_jobs_max_;
  size_t count_ = 0;                             // of the jobs in the queue and in batches
  size_t bytes_ = 0;                             // likewise
  absl::flat_hash_map<uint64_t, size_t> lanes_;  // to the number of their jobs
  api::TxnCounts counts_;
  CrossingPrefixes crossing_;
  env::ScopedTimer timer_{host_.loop()};
  bool is_ticking_ = false;
  bool is_starting_ = false;
  bool is_catching_up_ = false;
  Lifetime lifetime_;
};

}  // namespace flux::node
