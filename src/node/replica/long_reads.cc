#include "node/replica/long_reads.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/probe.h"

namespace flux::node {

struct LongReads::Job {
  Job(ReplicaContext& replica, const api::ReadRequest& request, WallMillis wall)
      : read(replica.state_machine(), request, wall, replica.rng().fork()), watch(replica.host()) {}

  struct Watch final : types::WorkMeter::Supervisor {
    explicit Watch(ReplicaHost& host) : loop(host.loop()), memory(host.admission().room()) {}
    bool may_go_on(uint64_t) override { return !is_cancelled && !memory.must_stop(loop.precise_now()); }
    const env::Loop& loop;
    MemoryRoom::Watch memory;
    std::atomic<bool> is_cancelled = false;
  };
  kv::SnapshotRead read;  // only for the thread, until that has finished
  Watch watch;
};

void LongReads::start(WaitingRead read, WallMillis wall, const api::ReadReply& reply) {
  FLUX_PROBE("a long read runs on a snapshot");
  std::vector<std::string_view> keys;
  const auto job = std::make_shared<Job>(replica_, read.view(keys), wall);
  running_.emplace(Running{.job = job, .read = std::move(read), .reply = reply});
  const auto finish = [this, job] {
    if (job->watch.is_cancelled) return;
    Running ended = std::move(*running_);
    running_.reset();
    if (job->watch.memory.has_stopped()) job->read.outcome().status = job->watch.memory.refusal();
    done_(std::move(ended.read), job->read.outcome(), ended.reply);
  };
  replica_.host().long_work().side_thread.submit(
      replica_.host().loop(), [job] { job->read.run(job->watch); }, [] {}, finish);
}

WaitingRead LongReads::take_next() {
  WaitingRead read = std::move(waiting_.front());
  waiting_.pop_front();
  return read;
}

void LongReads::take_all(std::vector<WaitingRead>& reads) {
  cancel();
  if (running_) reads.push_back(std::move(running_->read));
  running_.reset();
  std::ranges::move(waiting_, std::back_inserter(reads));
  waiting_.clear();
}

void LongReads::cancel() {
  if (running_) running_->job->watch.is_cancelled = true;
}

}  // namespace flux::node
