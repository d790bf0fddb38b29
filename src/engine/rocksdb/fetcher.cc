#include "engine/rocksdb/fetcher.h"

#include <algorithm>
#include <atomic>
#include <mutex>
#include <string>
#include <utility>

namespace flux::engine {
namespace {

constexpr size_t kJobKeysMax = 32;
// MultiGet holds all values of a file at once, so a job with more than this reads them one by one.
constexpr size_t kJobBytesMax = 256_KiB;
// For all jobs of a store. Further values are only read into the caches of RocksDB and of the kernel.
constexpr size_t kHeldBytesMax = 16_MiB;

constexpr int64_t kGenerationBytes = 1_MiB;
constexpr std::chrono::seconds kGenerationTime{1};
constexpr size_t kRecordOverheadBytes = 128;

}  // namespace

struct Fetcher::Job {
  struct Record {
    std::string key;
    Batch::Found found = Batch::Found::kNothing;
    std::string value = {};
    size_t size = 0;  // also if the value is not held
  };
  Job(uint64_t in_epoch, std::atomic<size_t>& of_all) : epoch(in_epoch), all_held_bytes(of_all) {}
  ~Job() { all_held_bytes -= held_bytes; }
  Job(const Job&) = delete;
  Job& operator=(const Job&) = delete;

  // Both return whether the values are small. An error is left to the engine's own read, which meets it again.
  bool read_together(const StoredGroup& stored) {
    std::vector<Lookup> lookups(records.size());
    std::vector<Lookup*> all;
    for (size_t i = 0; i < records.size(); ++i) all.emplace_back(&lookups[i])->key = records[i].key;
    if (!stored.multi_get(all, kJobBytesMax).ok()) return false;
    for (size_t i = 0; i < records.size(); ++i) note(records[i], lookups[i].found, lookups[i].value.view());
    return true;
  }
  bool read_each(const StoredGroup& stored) {
    size_t bytes = 0;
    for (Record& record : records) {
      PinnedValue value;
      const Result<bool> exists = stored.get(Family::kData, record.key, value);
      if (exists.ok()) note(record, *exists, value.view());
      bytes += value.size();
    }
    return bytes <= records.size() * (kJobBytesMax / kJobKeysMax);
  }
  void note(Record& record, bool exists, std::string_view value) {
    if (!exists) return void(record.found = Batch::Found::kErased);
    record.size = value.size();
    if ((all_held_bytes += value.size()) > kHeldBytesMax) return void(all_held_bytes -= value.size());
    held_bytes += value.size();
    record.found = Batch::Found::kPut;
    record.value = value;
  }

  const uint64_t epoch;
  std::atomic<size_t>& all_held_bytes;
  size_t held_bytes = 0;
  std::vector<Record> records;
};

struct Fetcher::Exchange {
  std::mutex mutex;
  std::vector<std::unique_ptr<Job>> finished;  // guarded by mutex
  std::atomic<bool> has_finished = false;      // changes under the mutex, like the next one
  std::atomic<bool> is_closed = false;
  std::atomic<bool> had_small_values = false;  // the newest job

  void read(Job& job, const StoredGroup& stored) {
    had_small_values = (had_small_values && job.read_together(stored)) || job.read_each(stored);
  }
};

Fetcher::Fetcher(std::shared_ptr<StoredGroup> stored, LayerHost& host)
    : stored_(std::move(stored)), host_(host), exchange_(std::make_shared<Exchange>()) {}

Fetcher::~Fetcher() {
  forget();
  const std::lock_guard lock(exchange_->mutex);
  exchange_->is_closed = true;
}

std::unique_ptr<Fetcher::Job> Fetcher::make_job(std::span<const std::string_view> keys) const {
  auto job = std::make_unique<Job>(epoch_, host_.readers().held_bytes());
  job->records.reserve(keys.size());
  for (const std::string_view key : keys) job->records.push_back({.key = std::string(key)});
  return job;
}

// The loop does not look into RocksDB's cache first: version 7.8 reads partitions of an index from the disk even if it
// is told not to.
bool Fetcher::fetch(std::span<const std::string_view> keys, std::vector<absl::AnyInvocable<void()>> others,
                    absl::AnyInvocable<void()> done) {
  if (keys.empty() && others.empty()) return true;
  struct Whole {
    size_t left;  // keys and others; guarded by the exchange's mutex
    absl::AnyInvocable<void()> done;
  };
  const auto whole = std::make_shared<Whole>(Whole{keys.size() + others.size(), std::move(done)});
  // A job reads its keys one after another, so on a slow disk each thread gets a part.
  const size_t job_keys =
      stored_->waits_for_disk(Family::kData)
          ? std::min((keys.size() + RecordReaders::kThreadsMax - 1) / RecordReaders::kThreadsMax, kJobKeysMax)
          : kJobKeysMax;
  for (size_t begin = 0; begin < keys.size(); begin += job_keys) {
    std::unique_ptr<Job> job = make_job(keys.subspan(begin, std::min(job_keys, keys.size() - begin)));
    host_.readers().submit([stored = stored_, exchange = exchange_, whole, job = std::move(job)]() mutable {
      if (!exchange->is_closed) exchange->read(*job, *stored);
      const std::lock_guard lock(exchange->mutex);
      if (exchange->is_closed) return;
      whole->left -= job->records.size();
      exchange->finished.push_back(std::move(job));
      exchange->has_finished = true;
      if (whole->left == 0) whole->done();
    });
  }
  for (absl::AnyInvocable<void()>& each : others) {
    host_.readers().submit([exchange = exchange_, whole, work = std::move(each)]() mutable {
      if (!exchange->is_closed) std::exchange(work, nullptr)();
      const std::lock_guard lock(exchange->mutex);
      if (!exchange->is_closed && --whole->left == 0) whole->done();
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
  if (newer_.jobs.empty()) newer_.began = host_.now();
  size_t bytes = 0;
  for (const Job::Record& record : job->records) {
    note_size(record.size);
    bytes += kRecordOverheadBytes + record.key.size() + record.value.size();
    if (record.found == Batch::Found::kPut) newer_.records.emplace(record.key, record.value);
    if (record.found == Batch::Found::kErased) newer_.records.emplace(record.key, std::nullopt);
  }
  newer_.jobs.push_back(std::move(job));
  newer_.bytes += static_cast<int64_t>(bytes);
  host_.budget().add(LayerStage::kSaved, static_cast<int64_t>(bytes));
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
  const auto now = host_.now();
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
  host_.budget().add(LayerStage::kSaved, -generation.bytes);
  generation = {};
}

}  // namespace flux::engine
