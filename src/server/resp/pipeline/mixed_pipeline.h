// The requests of one connection that wait to travel together through the log (docs/design/0002-read-write-order.md).
//
// They leave in rounds, with one chain for each group. The links of a chain are mixed runs, which have the commands on
// one key, and whole requests such as scripts. A round begins only when the last one is answered and the client has
// room for more replies, and a leader takes no link after one that it has refused. So whatever is refused can be sent
// again in its place. A request that gains nothing from a round, or whose link has failed, is released: it goes by
// itself, as the RequestOrder allows.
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
  bool wants(const Command* command, const Touch& touch, bool more_follow) const {
    if (!empty() || (more_follow && (expected_rounds_ > 0 || is_ordered()))) return true;
    if (is_read(touch.effect)) return parts_.order.writes() > 0;
    return parts_.order.has_reads() || must_follow(command, touch);
  }
  // The same for a write of a pipeline, once its command is known.
  bool wants(const api::Command& write) const;
  bool empty() const { return open_ == 0; }
  // Why a request cannot go by itself now; Wait::kNone if it can.
  Wait wait_of(const Command* command, const Touch& touch) const {
    if (must_follow(command, touch)) return Wait::kEarlierWrites;
    return parts_.order.wait_of(touch, is_ordered());
  }

  // These three keep a request until send(). REQUIRES: its slot is not in the RequestOrder.
  // REQUIRES: api::fits_mixed_run(command), and the slot has the formatter.
  void add_write(uint64_t slot, const api::Command& command);
  // `done` gets the answer, and must finish the slot. `open` runs before the request first leaves. If it returns false,
  // the request waits for the task.
  using Open = absl::AnyInvocable<bool(env::Task)>;
  void add_whole(uint64_t slot, const api::WriteRequest& request, bool may_use_other_keys, api::WriteDone done,
                 Open open = nullptr);
  // REQUIRES: the slot has the formatter.
  void add_read(uint64_t slot, const api::ReadRequest& request);
  // Sends the requests that may go now.
  void send();
  // The same in the next turn. Call it when the client has read, or a request has ended.
  void send_soon() {
    if (!empty() && links_under_way_ == 0 && !is_send_posted_) post_send();
  }
  // The next request cannot wait here. Returns whether it may begin; otherwise it must wait while holds_back().
  bool make_way();
  bool holds_back() const { return is_awaited_ && !empty(); }
  // The door ends. Drops the callbacks of the requests, which would keep the connection alive for ever.
  void abandon();

 private:
  // The parts of a whole request beside its commands.
  struct Whole {
    api::KeyspaceRef keyspace;
    bool all_or_nothing = false;
    api::Branches branches;
    bool may_use_other_keys = false;
    api::SharedText script_head;  // if set, the last command is a script that lacks it
    api::WriteDone done;
    Open open;
  };
  struct Queued {
    enum class Kind : uint8_t {
      kRead,        // Looks
      kPlainWrite,  // see api::fits_run()
      kWrite,       // any other write of a mixed run
      kWideRead,    // Looks of one operation on several keys, which travels as a program
      kWhole,
    };
    enum class State : uint8_t { kForRound, kToRelease, kGone };
    uint64_t slot = 0;
    size_t begin = 0;  // of its commands in bytes_
    size_t end = 0;
    size_t commands = 0;
    size_t first_command = 0;  // among those of its round
    GroupId group = kNoGroup;  // in its round
    std::unique_ptr<Whole> whole = nullptr;
    Kind kind = Kind::kRead;
    State state = State::kForRound;
    bool is_firm = false;         // see api::MixedRun
    bool is_overwritten = false;  // a later write of its chain may change a key that it reads

    bool reads() const { return kind == Kind::kRead || kind == Kind::kWideRead; }
    bool is_unopened() const { return whole != nullptr && whole->open != nullptr; }
    bool fits_run() const { return kind <= Kind::kWrite; }
  };
  // Places in queue_, ascending.
  using Places = std::span<const uint32_t>;
  using Commands = std::span<const api::Command>;
  // The requests from first_ on that leave together.
  struct Round {
    std::span<Queued> requests;
    std::vector<api::Command> commands;
    bool is_transaction = false;  // one mixed run has the commands of all groups

    Commands of(const Queued& queued) const {
      return Commands(commands).subspan(queued.first_command, queued.commands);
    }
  };
  // The links of one group in a round, if it has several.
  struct Chain {
    std::vector<std::pair<Places, api::WriteReply>> links;
    size_t unanswered = 0;
  };

  bool is_ordered() const { return parts_.settings.cross_group == api::CrossGroup::kOrdered; }
  bool must_follow(const Command* command, const Touch& touch) const {
    return touch.effect == Effect::kWrite && parts_.order.has_writes_before(command, touch) && orders_jobs();
  }
  bool orders_jobs() const;
  bool has_room(uint64_t slot) const { return parts_.replies.is_closed() || parts_.replies.has_room_for(slot); }
  Queued& add(uint64_t slot, Queued::Kind kind);
  void add_command(Queued& queued, const api::Command& command);
  void decode(const Queued& queued, std::vector<api::Command>& commands) const;
  void post_send();
  void drop_gone();

  bool is_paused(const Queued& queued) const;
  // nullopt: the request has keys of several groups, or of unknown ones.
  std::optional<GroupId> group_of(const Queued& queued, Commands commands) const;
  // A round without requests: the first one is to release.
  Round next_round();
  // Returns whether the requests may leave now.
  bool open_all(std::span<Queued> requests);
  bool is_worth_links(const Round& round);
  // Returns false if the request must wait for others.
  bool release(Queued& queued);
  api::WriteRequest request_of(const Queued& write, Commands commands) const;

  // --- mixed_pipeline_links.cc
  void send_round(const Round& round);
  void send_as_one_read(const Round& round);
  void send_chain(Places places, const Round& round);
  void mark_firm_reads(Places places, const Round& round);
  void send_link(Places places, const Round& round, std::optional<api::ChainLink> link, api::WriteDone done);
  void end_link();
  void on_chain_answered(Chain& chain);
  // `repeats`: a read of the chain is repeated, so the later ones must be, too, or they would show an older state.
  void on_answer(Places places, api::WriteReply& answer, bool& repeats);
  void on_failure(Places places, api::WriteReply& answer, bool is_first);
  // Refuses the writes for the group that were left out of the round only for its size.
  void fail_left_over(GroupId group, const api::WriteReply& answer);
  // The later writes of the read's chain may have happened. So it fails if it is overwritten.
  void repeat_read(Queued& queued);
  void answer_read(Queued& queued, std::span<const api::CommandResult> results, const api::WriteReply& answer);
  void answer_read(Queued& queued, const api::ReadReply& found);
  // An answer with an error also ends a read.
  void answer_write(Queued& queued, const api::WriteReply& answer);
  void answer_slot(uint64_t slot, const api::WriteReply& answer);
  void remove(Queued& queued) { queued.state = Queued::State::kGone, --open_; }

  const ReadPipeline::Parts parts_;
  ReadPipeline& reads_;
  const std::unique_ptr<Tracking>& tracking_;
  std::vector<Queued> queue_;
  std::string bytes_;
  size_t first_ = 0;             // all earlier places of queue_ are gone
  size_t open_ = 0;              // Invariant: as many in queue_ are not gone
  std::vector<uint32_t> round_;  // the places of the links that are under way, one link after the other
  size_t links_under_way_ = 0;
  size_t opening_ = 0;                                     // requests that wait for the task of their Open
  bool has_opened_ = false;                                // so the next round takes no request that would wait again
  size_t queued_at_round_ = 0;                             // the size of queue_ when they were sent
  size_t round_commands_max_ = api::kMixedRunCommandsMax;  // fewer after a leader has taken only a part of a round
  uint32_t chains_ = 0;                                    // that were sent
  // After a pipeline that mixed reads and writes, so many more wait here from their first command on.
  uint8_t expected_rounds_ = 0;
  bool is_send_posted_ = false;
  bool is_awaited_ = false;  // by a request that cannot wait here
};

}  // namespace flux::server::resp
