// The reads of one connection that are under way. It joins them into runs, and sends a read again if its answer came
// out of order or found no room (docs/design/0002-read-write-order.md).
//
// Owned by the connection.
#pragma once

#include <absl/container/btree_map.h>

#include <boost/smart_ptr/intrusive_ptr.hpp>
#include <boost/smart_ptr/intrusive_ref_counter.hpp>
#include <deque>
#include <memory>
#include <set>
#include <utility>
#include <vector>

#include "server/resp/client_state.h"
#include "server/resp/pipeline/read_run.h"
#include "server/resp/pipeline/reply_queue.h"

namespace flux::server::resp {

// The connection, as its reads need it. Each of them keeps it alive.
class ReadOwner : public boost::intrusive_ref_counter<ReadOwner, boost::thread_unsafe_counter> {
 public:
  virtual ~ReadOwner() = default;
  // The store, for the requests of this connection.
  virtual api::KvService& kv() = 0;
  // Ends a request whose reply is written.
  virtual void finish(uint64_t slot) = 0;
  virtual void on_postponed() = 0;
  virtual bool has_version(ClusterVersion version) = 0;
  // Whether its reads must be linearizable, whatever level the client has chosen.
  virtual bool needs_newest() const = 0;
  // Whether a command must wait because of CLIENT PAUSE. If so, the connection goes on when the pause ends.
  virtual bool must_wait_for_pause(const Command* command) = 0;
};
using ReadOwnerPtr = boost::intrusive_ptr<ReadOwner>;

// A run copies its requests, which pays only for small ones.
inline constexpr size_t kRunRequestBytesMax = 4_KiB;

class ReadPipeline {
 public:
  // All of these must outlive the pipeline.
  struct Parts {
    ReadOwner& owner;
    SessionContext& context;
    const ClientInfo& client;
    const ClientSettings& settings;
    ClientHistory& history;
    ReplyQueue& replies;
    RequestOrder& order;
  };
  explicit ReadPipeline(const Parts& parts)
      : owner_(parts.owner),
        context_(parts.context),
        settings_(parts.settings),
        history_(parts.history),
        replies_(parts.replies) {}

  // Sends a read with the settings of the connection, or keeps it until send_runs() if it `may_join_run`. Its answer
  // fills the slot. REQUIRES: the slot has the formatter.
  void begin(uint64_t number, api::ReadRequest& request, bool may_join_run);
  bool has_unsent_runs() const { return !runs_.empty(); }
  void send_runs();
  bool has_postponed() const { return !postponed_.empty(); }
  // Call this when the client has read, or a request has ended.
  void repeat_postponed();

 private:
  using Groups = absl::InlinedVector<GroupId, 2>;

  // REQUIRES: the slot has the encoded read.
  void send_read(uint64_t number, api::ReadRequest& request);
  // The groups in which later reads may be answered before this one. Empty for a read that takes no long time.
  Groups groups_to_guard(const api::ReadRequest& request) const;
  // nullopt: the read is not fit for a run.
  std::optional<GroupId> group_for_run(const api::ReadRequest& request) const;
  void join_run(GroupId group, uint64_t slot, const api::ReadRequest& request);
  template <typename Write>
  void complete(uint64_t number, Write&& write) {
    replies_.write(number, std::forward<Write>(write));
    owner_.finish(number);
  }
  void add_positions(uint64_t number, api::ReadRequest& request) const;
  // Returns false if the read must be sent again instead, which it must if the answer `is_unusable`.
  bool answer_read(uint64_t number, const api::ReadReply& answer, bool is_unusable);
  // Stores a read of a run in its slot, so that it can be sent again.
  void keep_read(uint64_t slot, const api::ReadRequest& small);
  // Whether an earlier read is still open in a group that has answered this one.
  bool has_passed(uint64_t slot, const api::ReadReply& answer) const;
  void on_run_answered(const ReadRun& run, const api::ReadReply& answer);
  // Whether the replies that the client has yet to read leave room for this one.
  bool has_room(uint64_t number) const;
  // Whether the answer must be dropped until other clients have left memory for it. If so, that wait begins.
  bool waits_for_memory(const api::ReadReply& answer, size_t bytes);
  void await_memory(size_t bytes);
  void note_repeated(uint64_t number);
  // Whether an earlier read was sent again after this one, so that the answer to this one may be too old.
  bool is_overtaken(uint64_t number) const;
  // Sends a read again, later.
  void postpone(uint64_t number);

  ReadOwner& owner_;
  SessionContext& context_;
  const ClientSettings& settings_;
  ClientHistory& history_;
  ReplyQueue& replies_;

  std::vector<std::unique_ptr<ReadRun>> runs_;  // not sent yet
  absl::btree_map<uint64_t, Groups> open_;      // runs, and reads that may take long, by their first slot
  std::set<uint64_t> postponed_;                // slots of reads that are sent again once there is room
  bool awaits_memory_ = false;
  size_t repeated_ = 0;  // of these, the ones under way
  struct Repetition {
    uint64_t number;  // of the slot
    uint64_t sent;
  };
  std::deque<Repetition> repetitions_;
  uint64_t sends_ = 0;  // of reads
  static constexpr size_t kRepeatedMax = 16;
  size_t repeated_max_ = kRepeatedMax;  // fewer if their replies are large
};

}  // namespace flux::server::resp
