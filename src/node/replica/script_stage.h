// Runs the scripts of a leader's next log entry, and puts their effects in their place (docs/design/0019-programs.md).
//
// Scripts run on the loop, one after another, with the writes between them. A slow one runs again on the script thread,
// over a snapshot. Its keys are latched meanwhile: writes to them wait, with the later writes of
// their connections. All other requests go on.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <functional>
#include <memory>
#include <set>
#include <string>

#include "kv/speculation.h"
#include "node/replica/admission.h"
#include "node/replica/options.h"
#include "node/replica/write_queue.h"

namespace flux::node {

// The means of a node to run scripts.
struct Scripting {
  // Thread-safe. Null: scripts are refused.
  std::function<std::unique_ptr<api::ScriptEngine>()> make_engine;
  env::Executor* thread = nullptr;  // for slow scripts
};

class ScriptHost {
 public:
  virtual ~ScriptHost() = default;
  virtual env::Loop& loop() = 0;
  virtual const ReplicaOptions& replica_options() const = 0;
  virtual Admission& admission() = 0;
  virtual const Scripting& scripting() const = 0;
  // The engine of this loop. REQUIRES: scripting() can make one.
  virtual api::ScriptEngine& script_engine() = 0;
};

class ScriptStage {
 public:
  // `wake` is called when latched writes are gathered again.
  ScriptStage(ScriptHost& host, kv::StateMachine& state_machine, WriteQueue& writes, std::function<void()> wake);
  ~ScriptStage();

  // Whether the next gathered entry must pass take_next(). REQUIRES: there is one.
  bool wants_next() const { return writes_.next_entry_has_scripts() || running_ != nullptr; }

  struct Staged {
    ProposedEntry asked;      // the requests as they came; there may be none
    std::string entry;        // for the log: one request for each of them
    bool only_reads = false;  // `asked` has all replies, and the entry is not needed
  };
  // Takes the next gathered entry, or a first part of it. REQUIRES: the state machine has applied the whole log, and
  // the result is proposed at once.
  Staged take_next(Version stamp);
  // Stops the slow script, and gathers its request and the latched ones again. Call it when the replica cannot propose.
  void abandon();

 private:
  struct Batch;
  struct SlowScript;
  // Takes some requests from the front, and lets the cache misses of their first declared keys overlap.
  void prefetch_keys(std::string_view& requests);
  // These return false if the request, and all after it, must wait for a later entry. Otherwise they take the waiter.
  bool stage(Batch& batch, std::string_view bytes, WriteWaiter& waiter);
  bool try_out(Batch& batch, std::string_view bytes, WriteWaiter& waiter);
  bool run_on_loop(Batch& batch, std::string_view bytes, WriteWaiter& waiter);
  bool run_on_thread(Batch& batch, std::string_view bytes, WriteWaiter& waiter);
  bool take_finished(Batch& batch, std::string_view bytes, WriteWaiter& waiter);
  bool keep_latched(std::string_view bytes, WriteWaiter& waiter);
  bool refuse(WriteWaiter& waiter, Status why);

  void latch(const api::DecodedRequest& request);
  bool is_latched(const api::DecodedRequest& request) const;
  void release_latches();

  ScriptHost& host_;
  kv::StateMachine& state_machine_;
  WriteQueue& writes_;
  const std::function<void()> wake_;
  std::shared_ptr<SlowScript> running_;
  std::shared_ptr<SlowScript> finished_;   // its request is the first gathered one, unless its deadline has passed
  std::set<std::string> latches_;          // encoded keys. Invariant: empty unless a script is running
  std::set<uint64_t> latched_lanes_;       // of the requests that wait
  bool latches_all_ = false;               // a range is to be deleted, or the script lists keys
  std::multiset<std::string> slow_texts_;  // of the scripts that wait for the thread
  api::DecodedRequest request_;            // the one that is being staged
  api::SharedText head_;                   // of its script
};

}  // namespace flux::node
