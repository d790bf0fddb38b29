#include "transaction_client.h"

#include <absl/strings/escaping.h>

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

namespace flux::sim {
namespace {

constexpr uint64_t kFirstTransactionHost = 4000;
// The pause before another attempt, after a connection or a final read has failed.
constexpr Micros kTransactionRetryPause = Millis(50);
// Pauses within a burst are about as long as a commit.
constexpr uint64_t kBurstPauseMaxUs = 3000;

}  // namespace

TransactionClient::TransactionClient(TransactionWorkload& workload, uint64_t number, Rng rng)
    : workload_(workload),
      number_(number),
      rng_(rng),
      loop_(std::make_unique<SimLoop>(workload.world_, kFirstTransactionHost + workload.options_.first_host + number,
                                      clock_)) {}

TransactionClient::~TransactionClient() {
  stream_.reset();
  loop_.reset();
}

void TransactionClient::read_all(std::vector<size_t> hosts) {
  final_hosts_ = std::move(hosts);
  drop_connection();
  rest();
}

bool TransactionClient::has_work() const {
  return final_hosts_.empty() ? !workload_.stopped_ : !workload_.load_.has_final_reads();
}

void TransactionClient::rest() {
  if (!final_hosts_.empty()) return wake_after(kTransactionRetryPause);
  Micros delay(static_cast<int64_t>(rng_.between(1, kBurstPauseMaxUs)));
  if (burst_left_ == 0) {
    burst_left_ = rng_.between(1, workload_.options_.burst_max);
    const Micros every = workload_.options_.burst_every;
    delay += every - Micros(workload_.now_us()) % every;
  }
  --burst_left_;
  wake_after(delay);
}

void TransactionClient::wake_after(Micros delay) {
  loop_->call_after(delay, [this, wait = ++wait_] {
    if (wait != wait_ || !has_work()) return;
    stream_ == nullptr || rng_.chance(0.03) ? connect() : send_pipeline();
  });
}

void TransactionClient::connect() {
  drop_connection();
  connecting_ = true;
  const size_t host =
      final_hosts_.empty() ? rng_.below(workload_.cluster_.hosts()) : final_hosts_[rng_.below(final_hosts_.size())];
  workload_.world_.network().connect(*loop_, workload_.cluster_.draw_door(host), {}, Millis(500),
                                     [this](Result<std::unique_ptr<env::Stream>> stream) {
                                       connecting_ = false;
                                       if (!stream.ok()) return wake_after(kTransactionRetryPause);
                                       stream_ = std::move(stream).value();
                                       stream_->set_handler(this);
                                       if (has_work()) send_pipeline();
                                     });
}

void TransactionClient::send_pipeline() {
  for (Request& request : workload_.load_.draw(number_, workload_.now_us())) send(std::move(request));
  const auto most = static_cast<uint64_t>(workload_.options_.give_up_max.count());
  const Micros patience(static_cast<int64_t>(final_hosts_.empty() ? rng_.between(100'000, most) : 10'000'000));
  loop_->call_after(patience, [this, wait = ++wait_] {
    if (wait == wait_) give_up();
  });
}

void TransactionClient::send(Request request) {
  workload_.world_.say("sends {}", absl::CEscape(request.bytes.substr(0, 600)));
  stream_->send(request.bytes);
  sent_.push_back(std::move(request));
}

size_t TransactionClient::on_data(env::Stream&, std::string_view data) {
  size_t consumed = 0;
  while (consumed < data.size()) {
    if (sent_.empty()) {
      workload_.cluster_.report("a client of transactions got more replies than it has sent commands");
      return data.size();
    }
    history::RespReply reply;
    const size_t taken = history::parse_reply(data.substr(consumed), reply);
    if (taken == 0) break;
    workload_.world_.say("gets {}", absl::CEscape(std::string(data.substr(consumed, std::min<size_t>(taken, 200)))));
    consumed += taken;
    sent_.front().replies.push_back(std::move(reply));
    if (!sent_.front().is_answered()) continue;
    finish_first();
    if (sent_.empty()) rest();
  }
  return consumed;
}

void TransactionClient::finish_first() {
  std::optional<Request> next = workload_.load_.finish(sent_.front(), workload_.now_us());
  sent_.pop_front();
  if (next) send(std::move(*next));
  if (!workload_.load_.problem().empty()) workload_.cluster_.report_anomaly(workload_.load_.problem());
}

void TransactionClient::on_closed(env::Stream&, const Status&) { sent_.empty() ? drop_connection() : give_up(); }

void TransactionClient::give_up() {
  drop_connection();
  while (!sent_.empty()) finish_first();
  rest();
}

void TransactionClient::drop_connection() {
  if (stream_ == nullptr) return;
  stream_->set_handler(nullptr);
  // Deferred, because this may run inside a call of the stream itself.
  loop_->post([stream = std::move(stream_)] {});
}

}  // namespace flux::sim
