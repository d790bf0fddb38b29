// One attempt to commit some requests over groups: its locks and data, the runs of its requests, and its Decide
// (docs/design/0033-transactions.md). It sends nothing; the Coordinator does.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <atomic>
#include <deque>
#include <map>
#include <memory>
#include <vector>

#include "base/memory_room.h"
#include "kv/batch_run.h"
#include "kv/prepared_effects.h"
#include "node/replica/peeks.h"
#include "node/replica/txn_host.h"

namespace flux::node {

// A request that a coordinator has taken.
struct TxnJob {
  // Immutable, so that another thread may run it.
  struct Program {
    SharedBytes asked;            // as it came
    std::string with_head;        // that request with the head of its script, if it came without
    std::string_view bytes;       // the request to run; it points into one of those
    api::DecodedRequest request;  // points into `bytes`
    // Each run gets the same time and random numbers, because a script may make its keys of them.
    WallMillis time;
    uint64_t seed = 0;
    uint64_t client = 0;  // of its session
  };
  WriteWaiter waiter;
  std::shared_ptr<const Program> program;
  std::optional<api::Origin> origin;
  api::SessionRef session;  // the program has none
  kv::Age age;
  bool is_alone = false;      // it needs a batch of its own
  bool has_run_late = false;  // its time ended while it collected keys and parts
  bool may_guess = true;      // see kv::Guesses
  uint8_t slow_runs = 0;      // that had to stop
  // It stays in the queue until the node has caught up. See flushes_all().
  enum class CatchUp : uint8_t { kDone, kWanted, kBegun } catch_up = CatchUp::kDone;

  uint64_t lane() const { return waiter.order.lane; }
};

// The outcome of one run.
struct TxnRun {
  struct Answer {
    api::WriteReply reply;
    size_t effects_end = 0;  // the effects up to this place are its own, and those of earlier requests

    // An error may come from the effects of earlier requests, which may yet be lost.
    bool awaits_commit() const { return reply.status.ok() || effects_end > 0; }
  };
  std::vector<Answer> answers;  // of the first requests, up to the first miss or limit
  std::vector<kv::Effect> effects;
  size_t effect_bytes = 0;
  Status lack_of_memory;  // if it is an error, the run has stopped for it
  bool has_missed = false;
  bool has_stopped = false;     // the next request was too slow
  bool lacks_keyspace = false;  // the next request needs one that this node may not know of yet
};

// All that a run uses. While another thread runs it, the loop may only set `is_killed`.
struct TxnWork {
  struct Limits {
    MonoTime until = MonoTime::infinite();  // for the whole run
    Micros time_max;                        // for each request
    uint64_t steps_max = 0;                 // likewise
    bool is_on_thread = false;
    bool is_out_of_memory = false;
    api::CommitCopies copies = {};
    bool waits_for_keyspaces = false;
    bool guesses = false;                         // see kv::Guesses
    std::shared_ptr<const MemoryRoom> room = {};  // null: the run is too short to need much
  };
  TxnRun run(const env::Loop& loop, const Limits& limits, api::ScriptEngine& scripts, engine::Engine& unused);

  std::vector<std::shared_ptr<const TxnJob::Program>> programs;
  kv::BatchSetting setting;
  kv::BatchData data;
  bool may_patch = true;     // all groups that have answered take patches
  bool has_guessed = false;  // in any run
  std::atomic<bool> is_killed = false;
};

class TxnBatch {
 public:
  // REQUIRES: there is a job.
  TxnBatch(kv::BatchId id, std::vector<TxnJob> first_jobs, std::shared_ptr<const Placement> placement);

  const kv::BatchId& id() const { return id_; }
  const std::shared_ptr<TxnWork>& work() const { return work_; }

  struct Question {
    GroupId group;
    std::string request;
    bool is_lock = false;
  };
  // Returns the Locks and Fetches for what the requests name, or have missed since the last call. kWrongShard: the
  // owner of a key is not known. A Lock may come with a Fetch that peeks at its keys.
  Result<std::vector<Question>> take_questions();
  // After an error the batch cannot go on.
  Status take_answer(GroupId group, bool is_lock, const api::WriteReply& reply);
  bool is_waiting() const;
  // Whether only Locks are unanswered, and peeks have brought new data. A run may then find the next keys.
  bool may_run_ahead() { return unanswered_fetches_ == 0 && std::exchange(has_peeked_, false); }
  // Whether there are further questions before a run. REQUIRES: !is_waiting().
  bool needs_more();
  // The groups that may have a lock of the batch.
  std::vector<GroupId> groups() const;
  // Whether a job names a key of a group that has not answered, or one of the sorted `keys`.
  bool needs_silent_group(const TxnJob& job) const;
  bool needs_one_of(const TxnJob& job, std::span<const std::string_view> keys) const;
  // Whether a job names a range, or a key that the batch has asked to lock.
  bool conflicts_with(const TxnJob& job) const;
  const Placement& placement() const { return *placement_; }

  // Takes the effects of the run, and divides them among the groups. A run of more than `prepare_bytes` gets Prepares
  // of at most that size; 0: none does.
  void divide_effects(TxnRun& run, size_t prepare_bytes);
  // Returns nothing once the group has got all its Prepares. It must apply them in order.
  Result<std::optional<std::string>> next_prepare(GroupId group);
  // Moves the group's position in the reply, so that WAIT covers the Prepare.
  void note_prepared(GroupId group, Index index) { participants_.at(group).position.index = index; }

  // A request of the batch, as it follows the Decide in its entry.
  struct Logged {
    std::string request;
    std::optional<api::WriteReply> reply;  // set if the log lacks the results
    bool has_failed = false;
  };
  struct Commit {
    std::string decide;
    std::vector<Logged> replies;  // one for each answer that is OK
  };
  // kTooLarge if they do not fit an entry. Moves from the answers that are OK. REQUIRES: all Prepares are applied.
  Result<Commit> make_commit(TxnRun& run, std::vector<kv::BatchId> forgotten) const;

  // The state that the Coordinator keeps.
  enum class Phase : uint8_t { kPausing, kLocking, kRunning, kPreparing, kDeciding };
  Phase phase = Phase::kLocking;
  std::vector<TxnJob> jobs;
  TxnRun ran;                   // kPreparing
  size_t preparing_groups = 0;  // kPreparing
  std::vector<Logged> replies;  // kDeciding: one for each job, until the entry takes them
  MonoTime since;               // of its newest questions, or of its pause
  std::optional<Micros> first_answer_after;
  uint64_t newest_age = 0;  // that a participant has told
  uint32_t runs = 0;
  uint32_t failures = 0;    // of earlier attempts
  bool is_slow = false;     // the next batch does not wait for it
  bool is_patient = false;  // see kv::Lock::gives_up

 private:
  struct Participant {
    Version lock_version;
    api::Position position;  // of its newest Lock or Prepare
    size_t unanswered = 0;
    std::deque<kv::Effect> effects;  // that the writer has yet to encode
    std::optional<kv::ShareWriter> writer;
    uint64_t prepares = 0;
  };
  kv::Misses named_by(const TxnJob& job) const;
  bool has_locked(const std::string& key) const;
  void add_peeks(const std::map<GroupId, kv::Lock>& locks, std::map<GroupId, kv::Fetch>& fetches);
  Result<std::vector<Logged>> make_replies(TxnRun& run, kv::CommitTime& time) const;

  const kv::BatchId id_;
  const kv::Age age_;
  const std::shared_ptr<const Placement> placement_;
  const std::shared_ptr<TxnWork> work_ = std::make_shared<TxnWork>();
  std::map<GroupId, Participant> participants_;
  absl::flat_hash_set<std::string> locked_keys_;
  size_t locked_bytes_ = 0;
  std::vector<kv::WantedKey> asked_;  // since needs_more()
  bool asks_again_ = false;           // for those of them that an answer has left out
  uint32_t runs_when_named_ = 0;      // when the keys that the jobs name were last asked for
  std::vector<api::KeyRange> locked_ranges_;
  Peeks peeks_;
  size_t unanswered_fetches_ = 0;
  uint32_t peeking_rounds_ = 0;
  bool has_peeked_ = false;  // since the newest run
};

}  // namespace flux::node
