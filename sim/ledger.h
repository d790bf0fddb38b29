// Clients that write a new key each time and keep every answer. They send at a fixed rate whenever the world runs, also
// while a tool waits, so that a failover can be judged by what they saw.
#pragma once

#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "backup/recover.h"
#include "scenario.h"

namespace flux::sim {

class Ledger {
 public:
  // Begins to send through these nodes in turn. Every fourth request reads the newest key that was acknowledged,
  // linearizably or by a lease, and fails the test if that is absent.
  Ledger(Nodes& nodes, std::vector<size_t> through, Micros pause = Millis(5), std::string prefix = "w");
  ~Ledger() { stop(); }
  Ledger(const Ledger&) = delete;
  Ledger& operator=(const Ledger&) = delete;

  void stop() { book_->is_stopped = true; }
  // Stops, and waits for the answers of nodes that have not crashed.
  void rest();

  size_t acknowledged() const { return book_->acknowledged; }
  // Empty if no request has failed.
  const std::string& first_error() const { return book_->first_error; }
  Micros slowest() const { return book_->slowest; }
  // When the last request succeeded.
  MonoTime last_success() const { return book_->last_success; }

  // Reads all keys through a node. Each acknowledged write must be there, and no refused one.
  void expect_all(size_t through);
  // Checks the verdicts of a failover that has just ended, while the clients still send to the old primary. Exactly the
  // acknowledged writes after a fork must be absent. Stops the clients, and returns the keys of these writes.
  std::vector<std::string> judge(const backup::RecoveryReport& report, size_t through);

 private:
  struct Write {
    std::string key;
    Status status{ErrorCode::kOutcomeUnknown, "no answer"};
    api::Position position = {};
  };
  // Shared with the events of the world, which may outlive the ledger.
  struct Book {
    Nodes& nodes;
    std::vector<size_t> through;
    Micros pause;
    std::string prefix;  // of the keys
    bool is_stopped = false;
    size_t sent = 0;
    size_t answered = 0;
    size_t acknowledged = 0;
    std::deque<Write> writes = {};
    std::string newest_key = {};
    std::string first_error = {};
    Micros slowest{0};
    MonoTime last_success = {};
    std::map<GroupId, MonoTime> last_served = {};  // when the newest request that succeeded was sent

    void note(const Status& status, GroupId group, MonoTime sent_at);
  };

  static void tick(const std::shared_ptr<Book>& book);
  static void send(const std::shared_ptr<Book>& book, size_t through);
  // Whether the key of each write exists.
  std::vector<bool> find_all(size_t through);

  const std::shared_ptr<Book> book_;
};

}  // namespace flux::sim
