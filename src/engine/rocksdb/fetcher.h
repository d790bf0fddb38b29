// Reads records of one group from RocksDB on other threads, and keeps them for a moment, until the loop needs them
// (docs/design/0029-layers.md). It knows only keys of kData, and only the state below the layers.
//
// Belongs to the thread of its engine.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/any_invocable.h>

#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "engine/rocksdb/layer_host.h"

namespace flux::engine {

class Fetcher {
 public:
  Fetcher(std::shared_ptr<StoredGroup> stored, LayerHost& host);
  // Does not wait for the disk.
  ~Fetcher();
  Fetcher(const Fetcher&) = delete;
  Fetcher& operator=(const Fetcher&) = delete;

  // As Engine::fetch(). `others` are its rehearsals.
  bool fetch(std::span<const std::string_view> keys, std::vector<absl::AnyInvocable<void()>> others,
             absl::AnyInvocable<void()> done);
  // kErased: RocksDB lacks the key. kNothing: it is not known. The value is valid until drop_old() or forget().
  Batch::Found find(std::string_view key, PinnedValue& value);
  // Call it often.
  void drop_old();
  // Call it when RocksDB has changes that no layer hides. The fetches under way then have no effect.
  void forget();

  // The moving average of the sizes of the values that were fetched, or noted.
  size_t usual_bytes() const { return size_sum_ / kSizesAveraged; }
  void note_size(size_t bytes) { size_sum_ += bytes - usual_bytes(); }
  void assume_size(size_t bytes) { size_sum_ = bytes * kSizesAveraged; }

 private:
  static constexpr size_t kSizesAveraged = 32;
  struct Job;
  struct Exchange;
  // Records are dropped a generation at a time.
  struct Generation {
    std::vector<std::unique_ptr<Job>> jobs;
    absl::flat_hash_map<std::string_view, std::optional<std::string_view>> records;  // point into the jobs
    int64_t bytes = 0;
    LayerHost::Time began;
  };
  std::unique_ptr<Job> make_job(std::span<const std::string_view> keys) const;
  void take_finished();
  void keep(std::unique_ptr<Job> job);
  void drop(Generation& generation);

  const std::shared_ptr<StoredGroup> stored_;
  LayerHost& host_;
  const std::shared_ptr<Exchange> exchange_;  // shared with the jobs under way
  uint64_t epoch_ = 0;                        // the number of calls of forget()
  Generation newer_, older_;
  size_t size_sum_ = 0;
};

}  // namespace flux::engine
