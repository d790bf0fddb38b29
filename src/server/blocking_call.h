// A command that waits for an element, such as BLPOP, at its client's node (docs/design/0031-blocking.md). It waits
// for an offer of its keys' leaders, and then runs the command as an ordinary request.
//
// Owned by one loop. Requests under way keep it alive.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "api/kv_service.h"
#include "env/scoped_timer.h"
#include "server/earlier_waits.h"
#include "types/table.h"

namespace flux::server {

class BlockingCall final : public std::enable_shared_from_this<BlockingCall> {
 public:
  struct Outcome {
    Status status = {};
    std::string answer = {};      // a types::Answer; empty: there was no element in time
    bool is_client_gone = false;  // it gets no reply, and nothing was taken
    api::Position position = {};  // of the command
  };
  struct Client {
    api::KeyspaceRef keyspace = {};
    uint64_t lane = 0;
    ReplicationMode durability = ReplicationMode::kAsync;
    std::function<Status()> check_rights = {};  // called before the command runs; may be null
    std::function<void()> on_wait = {};         // called when the first try has found nothing; may be null
    absl::AnyInvocable<void(const Outcome&)> done = {};
    EarlierWaits* earlier = nullptr;  // is read and updated until `done`; may be null
    bool is_at_node = false;          // so a stale read usually needs no round trip
  };

  // REQUIRES: the words are a valid call of the row that blocks.
  BlockingCall(env::Loop& loop, const types::Row& row, std::span<const std::string_view> words, types::Ticket ticket);
  std::span<const std::string_view> words() const { return words_; }
  bool has_waited() const { return has_waited_; }

  // `kv` must live as long as `client`.
  void start(api::KvService& kv, Client client);
  // Ends the wait with an error, or as if its time were over. A command under way ends first, and wins if it succeeds.
  void unblock(Status with);
  // The client will send nothing more. It still gets an element that it need not wait for.
  void hang_up();
  // Ends the timers, and calls nobody any more.
  void abandon();

 private:
  using Step = types::Await::Step;
  enum class State : uint8_t { kNew, kAsking, kRunning, kEnded };
  // Keys that are in one group, as far as the call knows. One request asks for all of them.
  struct Part {
    std::vector<size_t> keys;            // ascending
    bool is_asked = false;               // its leader may have the ticket in the lines of all these keys
    std::optional<size_t> offered = {};  // the key at which the ticket holds an offer
    uint64_t offer_number = 0;
  };

  // Spares the question to the leader if a replica shows that there is something to pop.
  void peek();
  // Pops from the first `count` keys, behind the clients that wait.
  void pop_unasked(size_t count);
  void ask(Step step);
  void send(Step step, size_t part);
  void read(Step step, std::span<const size_t> keys, api::ReadDone done);
  void on_offer(size_t part, const api::ReadReply& reply);
  Status take_offer(Part& part, const api::ReadReply& reply);
  void make_parts();
  // Gives up the places and offers of the part.
  void leave(Part& part);
  // Runs the command after that. REQUIRES: a part has an offer.
  void look_at_other_parts();
  // `is_joint`: a command that takes from all ready keys may span groups.
  void run(bool is_joint = true);
  std::vector<size_t> keys_to_run(bool is_joint);
  void send_command(std::span<const size_t> chosen, uint64_t offer);
  void on_result(Outcome outcome);
  bool is_poll_due();
  void on_nothing();
  void put_back(std::string_view answer);
  void end(const Outcome& outcome);

  env::Loop& loop_;
  const std::vector<std::string> texts_;
  const std::vector<std::string_view> words_;
  types::Parsed parsed_;
  const types::Ticket ticket_;
  api::KvService* kv_ = nullptr;
  Client client_;
  State state_ = State::kNew;
  std::vector<GroupId> groups_;  // of the keys; kNoGroup: not known
  bool is_split_ = false;        // a key whose group is not known is a part of its own
  std::vector<Part> parts_;
  bool is_joint_ = false;    // as in the last run()
  bool is_unasked_ = false;  // the command under way has no offer
  bool has_waited_ = false;
  bool is_late_ = false;
  bool has_hung_up_ = false;
  std::optional<Status> unblocked_;
  // These members describe the newest question:
  Step step_ = Step::kBegin;
  uint64_t round_ = 0;
  size_t unanswered_ = 0;
  std::optional<size_t> key_to_beat_;  // has an offer; the question only looks whether other parts have something, too
  env::ScopedTimer timeout_{loop_};
  env::ScopedTimer pause_{loop_};
};

}  // namespace flux::server
