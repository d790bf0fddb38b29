// A client of TransactionWorkload. It is connected to one node at a time, sends one pipeline at a time, and gives up
// after a limit. It never repeats a request.
#pragma once

#include <deque>
#include <memory>
#include <vector>

#include "transaction_workload.h"

namespace flux::sim {

class TransactionClient final : public env::StreamHandler {
 public:
  TransactionClient(TransactionWorkload& workload, uint64_t number, Rng rng);
  ~TransactionClient() override;

  // Sends bursts until the workload stops.
  void start() { rest(); }
  bool idle() const { return !connecting_ && sent_.empty(); }
  // Sends the final reads through the given hosts, until all have succeeded. REQUIRES: idle, and `hosts` is not empty.
  void read_all(std::vector<size_t> hosts);

  size_t on_data(env::Stream& stream, std::string_view data) override;
  void on_closed(env::Stream& stream, const Status& reason) override;

 private:
  using Request = history::TransactionLoad::Request;
  bool has_work() const;
  // Waits for the next pipeline of the burst, or for the next burst.
  void rest();
  void wake_after(Micros delay);
  void connect();
  void send_pipeline();
  void send(Request request);
  void finish_first();
  void give_up();
  void drop_connection();

  TransactionWorkload& workload_;
  const uint64_t number_;
  Rng rng_;
  const Clock clock_;
  std::unique_ptr<SimLoop> loop_;
  std::unique_ptr<env::Stream> stream_;
  bool connecting_ = false;
  uint64_t wait_ = 0;  // number of the present wait, for a pause or for replies: timers of earlier ones are ignored
  size_t burst_left_ = 0;
  std::deque<Request> sent_;
  std::vector<size_t> final_hosts_;  // empty: the final reads have not begun
};

}  // namespace flux::sim
