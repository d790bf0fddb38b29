// Runs the scripts of a leader's next log entry, and puts their effects in their place (docs/design/0019-programs.md).
//
// Scripts run on the loop, one after another, with the writes between them. A slow one runs again on the script thread,
// over a snapshot. Its keys are latched meanwhile: writes to them wait, with the later writes of
// their connections. All other requests go on. A slow transaction that must be tried first takes the same way.
//
// While transactions over groups hold locks here, every entry passes the stage. Requests for locked keys are latched
// too, and a script that needs another group goes to the coordinator (script_stage_locks.cc).
//
// The links of chains pass the stage, too, because only here the order and the fate of requests are certain.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <functional>
#include <memory>
#include <set>
#include <string>

#include "kv/speculation.h"
#include "node/replica/chains.h"
#include "node/replica/coordinator.h"
#include "node/replica/lock_queue.h"
#include "node/replica/write_queue.h"

namespace flux::node {

class ScriptStage {
 public:
  // `wake` is called when latched writes are gathered again.
  ScriptStage(TxnHost& host, kv::StateMachine& state_machine, WriteQueue& writes, Coordinator& coordinator,
              Resolver& resolver, std::function<void()> wake);
  ~ScriptStage();

  // Whether the next gathered entry must pass take_next(). REQUIRES: there is one.
  bool wants_next() const {
    return writes_.next_entry_has_scripts() || running_ != nullptr || is_locking_ ||
           state_machine_.indexes().has_unique();
  }
  // Call it when the replica begins to lead: its log may have locks that are not applied yet.
  void expect_locks() { is_locking_ = true; }
  // Call it at intervals. Requests that wait for locks then wound again, or fail if they are late.
  void retry_locked();

  struct Staged {
    ProposedEntry asked;      // the requests as they came; there may be none
    std::string entry;        // for the log: one request for each of them
    bool only_reads = false;  // `asked` has all replies, and the entry is not needed
  };
  // Takes the next gathered entry, or a first part of it. REQUIRES: the state machine has applied the whole log, and
  // the result is proposed at once.
  Staged take_next(Version stamp);
  bool has_finished_script() const { return finished_ != nullptr; }
  // Stops the slow script, and gathers its request and the latched ones again. Call it when the replica cannot propose.
  void abandon();

 private:
  struct SlowScript;
  // The entry under construction.
  struct Batch {
    const Version stamp;
    const MonoTime began;
    kv::Speculation speculation;
    std::shared_ptr<SlowScript> finished;
    std::string asked = {};
    Staged staged = {};
    std::vector<std::string_view> unfollowed = {};  // requests in the entry; only a later script needs their effects
    size_t reply_bytes = 0;
    bool has_effects = false;  // of a script

    // These return false if the entry has no room. `bytes`: the request as it came.
    bool add(std::string_view bytes, WriteWaiter& waiter, std::string_view logged);
    bool add(std::string_view bytes, WriteWaiter& waiter, kv::Evaluation evaluation);
    bool add_unchanged(std::string_view bytes, WriteWaiter& waiter);
    // Returns whether the speculation has the state that the next request will find.
    bool catch_up(env::Loop& loop);
    bool is_full(MonoTime now) const;
  };
  // Takes some requests from the front, and lets the cache misses of their first declared keys overlap.
  void prefetch_keys(std::string_view& requests);
  // These return false if the request, and all after it, must wait for a later entry. Otherwise they take the waiter.
  bool stage(Batch& batch, std::string_view bytes, WriteWaiter& waiter);
  bool stage_link(Batch& batch, std::string_view bytes, WriteWaiter& waiter);
  bool stage_decoded(Batch& batch, std::string_view bytes, WriteWaiter& waiter);
  // `bytes` are those of request_.
  bool fits_log(std::string_view bytes) const;
  bool try_out(Batch& batch, std::string_view bytes, WriteWaiter& waiter);
  bool run_on_loop(Batch& batch, std::string_view bytes, WriteWaiter& waiter);
  bool run_on_thread(Batch& batch, std::string_view bytes, WriteWaiter& waiter);
  bool take_tried(Batch& batch, std::string_view bytes, WriteWaiter& waiter);
  bool take_finished(Batch& batch, std::string_view bytes, WriteWaiter& waiter);
  bool keep_latched(std::string_view bytes, WriteWaiter& waiter);
  bool refuse(WriteWaiter& waiter, Status why);

  // Empty for a transaction without scripts.
  static std::string text_id_of(const api::DecodedRequest& request);
  void latch(const api::DecodedRequest& request);
  bool is_latched(const api::DecodedRequest& request) const;
  void release_latches();

  // --- script_stage_locks.cc
  // Stages the steps of transactions behind the other requests of the entry, with those that have waited for them.
  // Returns all that must wait for a later entry.
  std::vector<WaitingWrite> stage_steps(Batch& batch, std::vector<WaitingWrite> steps);
  // With results as stage().
  bool stage_end(Batch& batch, WaitingWrite& write, const kv::Step& step);
  bool stage_lock(Batch& batch, WaitingWrite& write);
  // Returns whether it has taken the waiter, to latch or to refuse it.
  bool wait_for_locks(const Footprint& footprint, std::string_view bytes, WriteWaiter& waiter, bool gives_up = false);
  // Whether the request is known to need a transaction over groups.
  // See kv::Indexes::needs_claims().
  bool needs_claims(const api::DecodedRequest& request) const;
  bool needs_claims(const kv::Evaluation& evaluation) const;
  bool needs_coordinator(const api::DecodedRequest& request);
  bool pass_to_coordinator(std::string_view bytes, WriteWaiter& waiter);
  void note_crossing_script();

  TxnHost& host_;
  kv::StateMachine& state_machine_;
  WriteQueue& writes_;
  Coordinator& coordinator_;
  Resolver& resolver_;
  const std::function<void()> wake_;
  std::shared_ptr<SlowScript> running_;
  std::shared_ptr<SlowScript> finished_;      // its request is the first gathered one, unless its deadline has passed
  absl::flat_hash_set<std::string> latches_;  // encoded keys. Invariant: empty unless a script is running
  std::set<uint64_t> latched_lanes_;          // of the requests that wait
  bool latches_all_ = false;                  // a range is to be deleted, or the script lists keys
  std::multiset<std::string> slow_texts_;     // of the scripts that wait for the thread
  api::DecodedRequest request_;               // the one that is being staged
  api::SharedText head_;                      // of its script
  Chains chains_;
  LockQueue locks_{state_machine_};
  MonoTime retry_not_before_;
  bool is_locking_ = false;  // there may be locks, or requests that wait for them or for the coordinator
  // Scripts that have needed another group lately, and until when their calls are not tried here.
  std::map<std::string, MonoTime> crossing_texts_;
};

}  // namespace flux::node
