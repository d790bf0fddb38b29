// Follows the changes of a keyspace with plain calls. BlockingClient::watch() opens a Watch.
//
//   FLUX_TRY(const auto watch, client->watch("default", {.prefix = "user:"}));
//   while (true) {
//     FLUX_TRY(const WatchBatch batch, watch->next(Millis(1'000)));
//     for (const api::Change& change : batch.changes) ...
//   }
#pragma once

#include <chrono>
#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/feed_stream.h"
#include "env/loop.h"

namespace flux::client {

struct WatchOptions {
  // Delivers every change after this version, for example after WatchBatch::resolved of an earlier watch. nullopt:
  // those from now on.
  std::optional<Version> after = {};
  // Leaves out the changes of keys that do not begin with it.
  std::string prefix = {};
  // The WatchBatch::timeline that came with `after`. Without it, a watch may miss the gap of a failover.
  std::optional<uint64_t> timeline = {};
};

struct WatchBatch {
  // The changes of each key are in order, and a change that comes a second time has the same version. `kind` is kSet,
  // kDelete, kExpire or kClear, and `key` is the key as programs write it. A kClear has a range instead; see clears().
  // wall_of(version) is the time of a change. `old_value` is set if the feed keeps old values.
  std::vector<api::Change> changes;
  std::shared_ptr<const void> memory;  // the changes point into it
  // Every change up to this version was delivered, so another watch can go on from here. It never goes back. 0: not
  // known yet.
  Version resolved;
  // Some changes before those of this batch are lost, because they are older than what the feed keeps. A program that
  // keeps a copy of the data must read it anew.
  bool has_gap = false;
  api::KeyspaceRef keyspace;
  // The number of recoveries and failovers before `resolved`; keep the two together. nullopt: not known.
  std::optional<uint64_t> timeline = {};

  // Whether a kClear has deleted the key, if the key's version was earlier.
  bool clears(const api::Change& change, std::string_view key) const;
};

// For one thread at a time. The client must outlive it.
class Watch {
 public:
  // Opens a stream on the loop.
  using Open = std::function<std::unique_ptr<api::FeedStream>()>;
  Watch(env::Loop& loop, api::KeyspaceRef keyspace, Open open);
  ~Watch();
  Watch(const Watch&) = delete;
  Watch& operator=(const Watch&) = delete;

  // Waits until the place in the feed is known. Later changes are delivered. kUnavailable: no answer came in time.
  Status begin(Micros timeout);

  // Returns the next changes, or a later resolved version, which comes about every two seconds without changes. After
  // `timeout` it returns a batch without changes. The watch goes on by itself when nodes or connections are lost.
  //
  // kUnavailable: for 15 seconds, no answer has come from a group of the keyspace, or its feed was turned off. The next
  // call tries on. Other errors are final: kNotFound (the keyspace was dropped), kUnauthenticated, kPermissionDenied.
  //
  // A program that does not call next() costs the memory of one batch, and of one page (1 MiB, or one larger change)
  // for each group.
  Result<WatchBatch> next(Micros timeout);

 private:
  void ask();
  bool wait_for_batch(std::unique_lock<std::mutex>& lock, Micros timeout);

  env::Loop& loop_;
  const api::KeyspaceRef keyspace_;
  std::unique_ptr<api::FeedStream> stream_;  // used on the loop only
  Version resolved_;
  std::optional<uint64_t> timeline_;
  std::chrono::steady_clock::time_point asked_at_;  // when the stream was asked for the present batch
  std::mutex mutex_;
  std::condition_variable has_batch_;
  std::optional<api::FeedBatch> batch_;  // guarded by the mutex; nullopt: the stream has not answered yet
};

}  // namespace flux::client
