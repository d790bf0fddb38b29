// The commands of one connection that wait to travel in mixed runs (docs/design/0002-read-write-order.md).
//
// They leave in rounds, with one run for each group. A round begins only when the last one is answered and the client
// has room for more replies. So a run that is refused can be sent again in its place. A command that gains nothing
// from a run, or whose run has failed, is released: it goes by itself, as the RequestOrder allows.
//
// Owned by the connection.
#pragma once

#include <memory>
#include <span>
#include <string>
#include <vector>

#include "api/limits.h"
#include "server/resp/pipeline/read_pipeline.h"

namespace flux::server::resp {

class Tracking;

class MixedPipeline {
 public:
  // `tracking` is the connection's, and null while that has none.
  MixedPipeline(const ReadPipeline::Parts& parts, ReadPipeline& reads, const std::unique_ptr<Tracking>& tracking)
      : parts_(parts), reads_(reads), tracking_(tracking) {}

  // Whether a request of so many bytes could wait here. Its handler answers at once, or sends one read or write.
  bool takes(const Command* command, Arguments arguments, const Touch& touch, size_t bytes) const;
  // Whether a request should wait here, if it can. `more_follow`: the client has sent others after it.
  bool wants(const Touch& touch, bool more_follow) const {
    if (!empty() || (more_follow && (expected_rounds_ > 0 || is_ordered()))) return true;
    return is_read(touch.effect) ? parts_.order.writes() > 0 : parts_.order.has_reads();
  }
  // The same for a write of a pipeline, once its command is known.
  bool wants(const api::Command& write) const;
  bool empty() const { return open_ == 0; }

  // These two keep a request until send(). REQUIRES: its slot has the formatter, and is not in the RequestOrder.
  void add_write(uint64_t slot, std::span<const api::Command> commands, bool all_or_nothing);
  void add_read(uint64_t slot, const api::ReadRequest& request);
  // Sends the commands that may go now.
  void send();
  // The same in the next turn. Call it when the client has read, or a request has ended.
  void send_soon() {
    if (!empty() && runs_under_way_ == 0 && !is_send_posted_) post_send();
  }
  // The next request cannot wait here. Returns whether it may begin; otherwise it must wait while holds_back().
  bool make_way();
  bool holds_back() const { return is_awaited_ && !empty(); }

 private:
  struct Queued {
    enum class Kind : uint8_t { kRead, kPlainWrite, kWrite };
    enum class State : uint8_t { kForRun, kToRelease, kGone };
    uint64_t slot = 0;
    size_t begin = 0;  // of its commands in bytes_
    size_t end = 0;
    size_t commands = 0;
    size_t first_command = 0;  // among those of its round
    GroupId group = kNoGroup;  // in its round
    Kind kind = Kind::kRead;
    State state = State::kForRun;
    bool all_or_nothing = false;
    bool is_firm = false;         // see api::MixedRun
    bool is_overwritten = false;  // a later write of its run changes a key that it reads
  };
  // Places in queue_, ascending.
  using Run = std::span<const uint32_t>;
  using Commands = std::span<const api::Command>;

  bool is_ordered() const { return parts_.settings.cross_group == api::CrossGroup::kOrdered; }
  bool has_room(uint64_t slot) const { return parts_.replies.is_closed() || parts_.replies.has_room_for(slot); }
  Queued& add(uint64_t slot, Queued::Kind kind);
  void add_command(Queued& queued, const api::Command& command);
  void decode(const Queued& queued, std::vector<api::Command>& commands) const;
  void post_send();
  void drop_gone();

  bool is_paused(const Queued& queued) const;
  // nullopt: the keys have different groups, or unknown ones.
  std::optional<GroupId> group_of(Commands commands) const;
  // Returns the requests from first_ on that one round can take, and their commands. None: the first is to release.
  std::span<Queued> next_round(std::vector<api::Command>& commands);
  bool is_worth_runs(std::span<const Queued> round);
  void send_round(size_t count, Commands commands);
  void send_run(Run run, Commands commands);
  void send_as_one_read(size_t count, Commands looks);
  api::MixedRun mark_firm_reads(Run run, Commands commands);
  // Returns false if the request must wait for others.
  bool release(Queued& queued);

  void on_answer(Run run, api::WriteReply& answer);
  void on_failure(Run run, const api::WriteReply& answer);
  // Refuses the writes for the group that were left out of the round only for its size.
  void fail_left_over(GroupId group, const api::WriteReply& answer);
  // The writes of the read's run may have happened. So it fails if it is overwritten.
  void repeat_read(Queued& queued);
  void answer_read(Queued& queued, std::span<const api::CommandResult> results, const api::Stages& stages);
  void answer_read(Queued& queued, const api::ReadReply& found);
  // An answer with an error also ends a read.
  void answer_write(uint64_t slot, const api::WriteReply& answer);
  void remove(Queued& queued) { queued.state = Queued::State::kGone, --open_; }

  const ReadPipeline::Parts parts_;
  ReadPipeline& reads_;
  const std::unique_ptr<Tracking>& tracking_;
  std::vector<Queued> queue_;
  std::string bytes_;
  size_t first_ = 0;             // all earlier places of queue_ are gone
  size_t open_ = 0;              // Invariant: as many in queue_ are not gone
  std::vector<uint32_t> round_;  // the runs that are under way, one after the other
  size_t runs_under_way_ = 0;
  size_t queued_at_round_ = 0;                             // the size of queue_ when they were sent
  size_t round_commands_max_ = api::kMixedRunCommandsMax;  // fewer after a run was too much work
  // After a pipeline that mixed reads and writes, so many more wait here from their first command on.
  uint8_t expected_rounds_ = 0;
  bool is_send_posted_ = false;
  bool is_awaited_ = false;  // by a request that cannot wait here
};

}  // namespace flux::server::resp
