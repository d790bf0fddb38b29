// Measures the requests and syncs of a node's process, interval by interval.
#pragma once

#include <algorithm>
#include <functional>

#include "api/survey.h"
#include "env/posix/epoll_loop.h"
#include "main/certificates.h"
#include "main/door_times.h"
#include "main/resources.h"
#include "node/node.h"

namespace flux::main {

class DoorsAndDiskMeter final : public node::ProcessMeter {
 public:
  using Loops = std::vector<std::unique_ptr<env::EpollLoop>>;
  // The references outlive the meter. `stats` is first called when the loops run.
  DoorsAndDiskMeter(const DoorTimes& times, const Certificates& certificates, const Loops& loops,
                    std::function<node::NodeStats()> stats)
      : times_(times), certificates_(certificates), loops_(loops), stats_(std::move(stats)) {}

  void measure(Micros elapsed, api::Sample& sample) override {
    const server::TimeBuckets requests = since(requests_, times_.total());
    const server::TimeBuckets syncs = since(syncs_, server::TimeBuckets::of(stats_().sync.sync_us));
    // Rounded up, so that a few requests do not look like none.
    const auto micros = static_cast<uint64_t>(std::max(elapsed, Micros(1)).count());
    sample.requests_per_second = (requests.count() * 1'000'000 + micros - 1) / micros;
    sample.request_p50_us = requests.quantile_us(0.5);
    sample.request_p99_us = requests.quantile_us(0.99);
    sample.sync_p99_us = syncs.quantile_us(0.99);
    Micros worked{0};
    for (const auto& loop : loops_) worked += loop->processor_time();
    are_workers_busy_ = (worked - std::exchange(worked_, worked)) * 5 >= elapsed * 4 * std::ssize(loops_);
  }

  void describe(api::NodeReport& report) const override {
    report.certificate_expires = certificates_.first_expiry();
    report.has_client_tls = certificates_.has_client_tls();
    // One core is for the log and the snapshots.
    report.lacks_workers = are_workers_busy_ && processors_ > loops_.size() + 1;
    for (const auto& loop : loops_) {
      env::LongTurn turn = loop->longest_turn(env::TurnMeter::kRemembered);
      const auto millis = static_cast<uint64_t>(turn.length / Millis(1));
      if (millis > (report.longest_turn ? report.longest_turn->millis : 0))
        report.longest_turn = {.millis = millis, .activity = std::move(turn.activity)};
    }
  }

 private:
  // Returns the counts that `now` has more than `before`, and makes it the new `before`.
  static server::TimeBuckets since(server::TimeBuckets& before, const server::TimeBuckets& now) {
    server::TimeBuckets added;
    for (size_t i = 0; i < now.counts.size(); ++i) added.counts[i] = now.counts[i] - before.counts[i];
    before = now;
    return added;
  }

  const DoorTimes& times_;
  const Certificates& certificates_;
  const Loops& loops_;
  const std::function<node::NodeStats()> stats_;
  server::TimeBuckets requests_;
  server::TimeBuckets syncs_;
  const uint64_t processors_ = granted_resources().processors;
  Micros worked_{0};
  bool are_workers_busy_ = false;  // in the last interval
};

}  // namespace flux::main
