#include "engine/rocksdb/fetcher.h"

#include <algorithm>
#include <atomic>
#include <mutex>
#include <string>
#include <utility>

namespace flux::engine {
namespace {

constexpr size_t kJobKeysMax = 32;
// Larger values are only read into RocksDB's cache.
constexpr size_t kJobBytesMax = 256_KiB;

constexpr int64_t kGenerationBytes = 1_MiB;
constexpr std::chrono::seconds kGenerationTime{1};
constexpr size_t kRecordOverheadBytes = 128;

}  // namespace

struct Fetcher::Job {
  struct Record {
    std::string key;
    Batch::Found found = Batch::Found::kNothing;
    std::string value = {};
  };
  uint64_t epoch = 0;
  std::vector<Record> records;

  // An error is left to the engine's own read, which meets it again.
  void read(const RocksGroup& stored) {
    std::vector<Lookup> lookups(records.size());
    std::vector<Lookup*> all;
    for (size_t i = 0; i < records.size(); ++i) all.emplace_back(&lookups[i])->key = records[i].key;
    const Status status = stored.multi_get(all, kJobBytesMax);
    for (size_t i = 0; i < records.size(); ++i) {
      if (status.ok()) records[i].found = lookups[i].found ? Batch::Found::kPut : Batch::Found::kErased;
      if (records[i].found == Batch::Found::kPut) records[i].value = lookups[i].value.view();
      PinnedValue large;
      if (status.code() == ErrorCode::kTooLarge)
        static_cast<void>(stored.get(Family::kData, records[i].key, large).ok());
    }
  }
};

struct Fetcher::Exchange {
  std::mutex mutex;
  std::vector<std::unique_ptr<Job>> finished;  // guarded by mutex
  std::atomic<bool> has_finished = false;      // changes under the mutex, like the next one
  std::atomic<bool> is_closed = false;
};

Fetcher::Fetcher(std::shared_ptr<RocksGroup> stored, RocksReaders& readers, LayerBudget& budget)
    : stored_(std::move(stored)), readers_(readers), budget_(budget), exchange_(std::make_shared<Exchange>()) {}

Fetcher::~Fetcher() {
  forget();
  const std::lock_guard lock(exchange_->mutex);
  exchange_->is_closed = true;
}

std::unique_ptr<Fetcher::Job> Fetcher::make_job(std::span<const std::string_view> keys) const {
  auto job = std::make_unique<Job>();
  job->epoch = epoch_;
  job->records.reserve(keys.size());
  for (const std::string_view key : keys) job->records.push_back({.key = std::string(key)});
  return job;
}

// The loop does not look into RocksDB's cache first: version 7.8 reads partitions of an index from the disk even if it
// is told not to.
bool Fetcher::fetch(std::span<const std::string_view> keys, absl::AnyInvocable<void()> done) {
  if (keys.empty()) return true;
  struct Whole {
    size_t keys_left;  // guarded by the exchange's mutex
    absl::AnyInvocable<void()> done;
  };
  const auto whole = std::make_shared<Whole>(Whole{keys.size(), std::move(done)});
  for (size_t begin = 0; begin < keys.size(); begin += kJobKeysMax) {
    std::unique_ptr<Job> job = make_job(keys.subspan(begin, std::min(kJobKeysMax, keys.size() - begin)));
    readers_.submit([stored = stored_, exchange = exchange_, whole, job = std::move(job)]() mutable {
      if (!exchange->is_closed) job->read(*stored);
      const std::lock_guard lock(exchange->mutex);
      if (exchange->is_closed) return;
      whole->keys_left -= job->records.size();
      exchange->finished.push_back(std::move(job));
      exchange->has_finished = true;
      if (whole->keys_left == 0) whole->done();
    });
  }
  return false;
}

void Fetcher::take_finished() {
  if (!exchange_->has_finished) return;
  std::unique_lock lock(exchange_->mutex);
  std::vector<std::unique_ptr<Job>> jobs = std::exchange(exchange_->finished, {});
  exchange_->has_finished = false;
  lock.unlock();
  for (std::unique_ptr<Job>& job : jobs) {
    if (job->epoch == epoch_) keep(std::move(job));
  }
}

void Fetcher::keep(std::unique_ptr<Job> job) {
  if (newer_.jobs.empty()) newer_.began = std::chrono::steady_clock::now();
  size_t bytes = 0;
  for (const Job::Record& record : job->records) {
    bytes += kRecordOverheadBytes + record.key.size() + record.value.size();
    if (record.found == Batch::Found::kPut) newer_.records.emplace(record.key, record.value);
    if (record.found == Batch::Found::kErased) newer_.records.emplace(record.key, std::nullopt);
  }
  newer_.jobs.push_back(std::move(job));
  newer_.bytes += static_cast<int64_t>(bytes);
  budget_.add(LayerStage::kSaved, static_cast<int64_t>(bytes));
}

Batch::Found Fetcher::find(std::string_view key, PinnedValue& value) {
  take_finished();
  for (const Generation* const generation : {&newer_, &older_}) {
    if (generation->records.empty()) continue;
    const auto found = generation->records.find(key);
    if (found == generation->records.end()) continue;
    value.point_at(found->second.value_or(std::string_view()));
    return found->second ? Batch::Found::kPut : Batch::Found::kErased;
  }
  return Batch::Found::kNothing;
}

void Fetcher::drop_old() {
  take_finished();
  if (newer_.jobs.empty() && older_.jobs.empty()) return;
  const auto now = std::chrono::steady_clock::now();
  if (newer_.bytes < kGenerationBytes && now - newer_.began < kGenerationTime) return;
  drop(older_);
  std::swap(older_, newer_);
  newer_.began = now;
}

void Fetcher::forget() {
  ++epoch_;
  drop(older_);
  drop(newer_);
}

void Fetcher::drop(Generation& generation) {
  budget_.add(LayerStage::kSaved, -generation.bytes);
  generation = {};
}

}  // namespace flux::engine
