// A client of the workload. It is connected to one node at a time, sends requests in batches, and gives up after a
// limit.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "workload.h"

namespace flux::sim {

class Client final : public env::StreamHandler {
 public:
  Client(Workload& workload, uint64_t number, Rng rng);
  ~Client() override;

  // Sends batches until the workload stops.
  void start() { rest(); }
  bool idle() const { return !busy_; }
  // Sends the requests to one node, once. `done` gets whether all were answered.
  void audit(size_t node, std::vector<Workload::Request> requests, std::function<void(bool)> done);

  size_t on_data(env::Stream& stream, std::string_view data) override;
  void on_closed(env::Stream& stream, const Status& reason) override;

 private:
  using Request = Workload::Request;
  void rest();
  void next_batch();
  void connect(size_t node);
  void connect_later();
  // Draws how long an answer may take.
  Micros patience();
  void send();
  // Reads one answer from `data` and returns its size; 0 if it is not complete.
  size_t take_answer(std::string_view data);
  void give_up();
  void batch_done();
  void drop_connection();

  Workload& workload_;
  const uint64_t number_;
  Rng rng_;
  const Clock clock_;
  std::unique_ptr<SimLoop> loop_;
  std::unique_ptr<env::Stream> stream_;
  uint64_t connection_ = 0;  // number of the connection: events of earlier ones are ignored
  uint64_t batch_ = 0;
  bool busy_ = false;      // a batch is under way
  bool selected_ = false;  // the connection uses the client's keyspace
  int64_t count_ = 0;      // the newest answer of the counter
  std::vector<Request> to_send_;
  std::deque<Request> sent_;
  std::vector<Request> again_;
  std::function<void(bool)> audited_;
  bool all_answered_ = true;
};

}  // namespace flux::sim
