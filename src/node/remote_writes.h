// The writes of a worker's clients to one group, if the node has no replica of it that could take them.
//
// They go to the leader, which proposes them in its term or not at all. If the leader is lost, the replicas tell which
// of them the log has. Those that it does not have are sent again (docs/design/0010-lost-leaders.md). Until that is
// known no other write is sent, so writes keep their order.
//
// Owned by the worker's loop.
#pragma once

#include <map>
#include <memory>
#include <vector>

#include "base/lifetime.h"
#include "node/worker.h"

namespace flux::node {

class RemoteWrites {
 public:
  // `born` tells the group from others that had the same id. `self`: this node. `worker` must outlive the object.
  RemoteWrites(GroupId group, ConfigNum born, NodeId self, Worker& worker);
  // Open requests get no answer.
  ~RemoteWrites();
  RemoteWrites(const RemoteWrites&) = delete;
  RemoteWrites& operator=(const RemoteWrites&) = delete;

  void submit(WaitingWrite write);
  ConfigNum born() const { return born_; }
  // The group has ended. Its writes that are with a leader are answered as unknown, the others are routed again.
  void end();
  // Takes the writes that are not with the leader and follow all that are, in order. For a change of the cluster state:
  // another group may own their keys now.
  std::vector<WaitingWrite> take_unsent();

 private:
  struct Write {
    WaitingWrite pending;
    Index after;                // the log had this entry before the write was sent
    MonoTime sent_at;           // to the leader of term_
    bool is_overtaken = false;  // a later write of its lane has succeeded, so it must not run again
    Status refusal = {};        // of the leader, if it has come back
    // Its leader's answer was lost: it waits for its outcome no longer than this. Its deadline stays as it was.
    MonoTime doubt_ends = MonoTime::infinite();
  };
  using Writes = std::map<uint64_t, Write>;  // by number

  void send_unsent();
  void on_result(Term term, uint64_t number, const Result<std::string_view>& answer);
  WaitingWrite take(Writes& writes, Writes::iterator at);
  void note_served(Writes::iterator served);
  // A write may have taken effect. The earlier ones of its lane that have come back fail, or they would follow it.
  void fail_passed(Writes::iterator passing);
  void fail_as_passed(Writes& writes, Writes::iterator refused);
  bool has_later_of_lane_out(const Writes::value_type& write) const;
  void finish(WaitingWrite write, api::WriteReply reply);
  // Asks the next replica for the leader, and for the outcomes of all writes that are with a leader.
  void ask();
  void on_outcomes(NodeId node, Term asked_in, uint64_t last, const Result<std::string_view>& answer);
  void watch();
  void expire(MonoTime now);

  const GroupId group_;
  const ConfigNum born_;
  const NodeId self_;
  Worker& worker_;

  NodeId leader_ = kNobody;  // kNobody: not known
  Term term_;
  std::optional<MonoTime> leader_heard_;  // when it has last answered a question
  Index seen_;                            // the newest entry that the log is known to have
  Writes unsent_;
  Writes sent_;            // to the leader of term_
  bool in_doubt_ = false;  // the leader's answer to some of sent_ was lost
  size_t bytes_ = 0;       // of all requests
  uint64_t next_number_;
  // The writes of a lane that are behind the one that was served last outlast their deadlines until this time.
  uint64_t newest_served_ = 0;
  MonoTime patient_until_;
  NodeId asked_ = kNobody;  // the replica that was asked last
  std::optional<env::TimerId> timer_;
  Lifetime lifetime_;
};

}  // namespace flux::node
