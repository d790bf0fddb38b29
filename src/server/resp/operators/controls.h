// The state of the commands for operators, shared by all loops of a door. Thread-safe.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <mutex>
#include <string>

#include "api/admin_service.h"
#include "base/memory_room.h"
#include "env/loop.h"
#include "server/resp/door_stats.h"
#include "server/resp/operators/monitor.h"

namespace flux::server::resp {

// The process behind a door. The functions are null in a gateway.
struct ProcessControl {
  // Saves snapshots of all replicas. Call it on the loop with this place in the door's list; `done` runs there.
  std::function<void(size_t loop, api::AdminDone done)> save = [](size_t, api::AdminDone done) {
    done({ErrorCode::kUnsupported, "this process saves no snapshots"});
  };
  // Begins to end the process, as SIGTERM does.
  std::function<void()> shut_down = [] {};
  // kOutOfMemory while the node uses more than --max-memory.
  std::function<Status()> check_memory = {};
  // Returns --max-memory. Any thread.
  std::function<uint64_t()> memory_bytes_max = {};
  std::shared_ptr<MemoryRoom> room = {};  // null: the memory has no limit
  // Runs the libraries that are being loaded.
  env::Executor* script_thread = nullptr;
  env::Executor* aggregation_thread = nullptr;  // null: aggregations run on the loops
  // Returns the changes that would store what CONFIG SET has changed. Any thread.
  std::function<std::vector<api::SetSetting>()> changed_settings = [] { return std::vector<api::SetSetting>(); };
};

// CLIENT PAUSE.
class ClientPause {
 public:
  // A quick check. False: no request has to wait.
  bool may_be_on() const { return is_on_.load(std::memory_order_relaxed); }
  // How long a request has to wait; zero or less if it may run.
  Micros time_left(bool writes, MonoTime now);
  // Never shortens a pause.
  void extend(bool only_writes, MonoTime until);
  void end();

 private:
  std::atomic<bool> is_on_ = false;
  std::mutex mutex_;
  MonoTime writes_until_;
  MonoTime others_until_;  // not after writes_until_
};

// Counts error replies by their first word, for INFO. Scripts choose these words, so their number is bounded.
class ErrorCounts {
 public:
  using Counts = std::map<std::string, uint64_t>;
  void add(std::string_view error);
  Counts counts() const;
  void clear();

 private:
  mutable std::mutex mutex_;
  Counts counts_;
};

struct Controls {
  // REQUIRES: there is a loop.
  explicit Controls(const std::vector<env::Loop*>& loops, ProcessControl of_process = {})
      : process(std::move(of_process)), monitors(loops), last_save_millis(loops.front()->wall_now().value()) {}

  const ProcessControl process;
  ClientPause pause;
  Monitors monitors;
  ErrorCounts errors;
  StatsOrigin stats_origin;
  std::atomic<bool> is_saving = false;
  std::atomic<bool> has_save_failed = false;
  std::atomic<uint64_t> last_save_millis;
  std::atomic<uint64_t> first_latency_id = 0;    // LATENCY RESET hides the slow requests before this one
  std::atomic<size_t> library_change_bytes = 0;  // of the changes that are under way (function_changes.h)
};

}  // namespace flux::server::resp
