// A client with an exactly-once session. It calls the nodes' KvService directly, because the RESP door has no sessions.
// It sends the same (client, sequence) to one node after another until it knows the outcome, and repeats old requests
// now and then.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "exactly_once.h"
#include "workload.h"

namespace flux::sim {

class SessionClient {
 public:
  SessionClient(Workload& workload, uint64_t number, Rng rng);

  // Sends requests until the workload stops.
  void start() { rest(); }
  bool idle() const { return !busy_; }

 private:
  // A request that may be sent several times.
  struct Request {
    api::SessionRef session;
    std::vector<Write> writes;  // empty: opens the session
    MonoTime sent;
  };
  // A write of this client to a key that only grows.
  struct Grown {
    std::string key;
    history::Kind kind = history::Kind::kAppend;
    uint64_t size = 0;  // the number, or the length of the list, after the write
    api::Position position;
    MonoTime sent;
  };
  using Answered = std::function<void(const api::WriteReply&)>;

  void rest();
  void next();
  void open();
  void read();
  void check_own(const std::optional<std::string>& value) const;
  std::vector<Write> draw_writes();
  // Sends the request once. `answered` is never called if the node or the answer is lost.
  void send(std::shared_ptr<const Request> request, Answered answered);
  // Runs `turn` on a node when the message arrives there. If the node is down, calls `refused`.
  void visit(size_t node, std::function<void(size_t)> turn, env::Task refused);
  void come_back(size_t node, env::Task task);
  void try_current();
  void on_answer(uint64_t operation, const api::WriteReply& reply);
  void finish(history::Outcome outcome, const api::WriteReply& reply);
  void send_late_duplicate();
  size_t draw_node() { return rng_.below(workload_.cluster_.hosts()); }
  Micros draw_micros(int64_t low, int64_t high);

  Workload& workload_;
  World& world_;
  const uint64_t number_;
  Rng rng_;
  bool busy_ = false;
  uint64_t operation_ = 0;  // number of the operation: answers to earlier ones are ignored
  api::SessionRef session_;
  std::vector<std::shared_ptr<const Request>> answered_;  // the answered requests of the open session
  std::optional<Grown> grown_;                            // the newest such write that was acknowledged
  // The current request.
  std::shared_ptr<const Request> current_;
  Workload::Request in_history_;
  uint64_t tries_ = 0;    // attempts so far
  uint64_t in_vain_ = 0;  // attempts that certainly did not run
};

}  // namespace flux::sim
