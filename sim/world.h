// The simulated world of the nodes. Time only moves from event to event, clocks drift, the network delays, cuts and
// resets connections, and executors take time for their work. Everything runs in one thread and depends on one seed:
// the same seed gives the same run.
//
// Every event of a process is a turn of its loop: the event itself, then the turn-end hook, then the data written to
// streams is sent.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <fmt/core.h>

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/rng.h"
#include "env/loop.h"
#include "env/net.h"

namespace flux::sim {

class World;
class SimStream;

// The error of a process's monotonic clock against true time, and the offset of its wall clock.
struct Clock {
  int64_t drift_ppm = 0;
  int64_t wall_offset_ms = 0;
};

// The loop of a process. When the process ends, its scheduled tasks never run.
class SimLoop final : public env::Loop {
 public:
  SimLoop(World& world, uint64_t host, const Clock& clock);
  ~SimLoop() override;

  MonoTime now() const override;
  MonoTime precise_now() const override;
  WallMillis wall_now() const override;
  void post(env::Task task) override;
  env::TimerId call_at(MonoTime when, env::Task task) override;
  void cancel(env::TimerId timer) override { timers_.erase(timer.value()); }
  void set_turn_end(env::Task hook) override { turn_end_ = std::move(hook); }
  // The host stalls for the time of the work.
  void count_work(uint64_t steps) override;

  uint64_t host() const { return host_; }
  World& world() { return world_; }
  // The index of this loop in the world; never reused.
  size_t slot() const { return slot_; }
  // Runs a task as a turn of this loop.
  template <typename Work>
  void run_turn(Work&& work) {
    work();
    end_turn();
  }
  void flush_at_turn_end(std::shared_ptr<SimStream> stream) { to_flush_.push_back(std::move(stream)); }
  // The time of a step of counted work, and the most that the steps of one turn have taken.
  std::chrono::nanoseconds step_time{0};
  Micros longest_work{0};
  // How long the host has been held up since the turn began.
  Micros held_up{0};
  // Schedules a stall of `length` in the middle of a turn, at the `look`-th reading of the precise time from now on (1:
  // the next). What the turn sends leaves after the stall, and the next turn begins after it.
  void stall(uint64_t look, Micros length) { stall_look_ = look, stall_length_ = length; }
  Micros stalled() const { return stalled_; }
  // The host stops now, just after it has read the clock. When it goes on at `resumes`, it handles everything that has
  // arrived meanwhile as if no time had passed.
  void stand_still_after_look(MonoTime resumes) { seen_ = now(), seen_until_ = resumes; }
  // The host's own clock. Reading it here has no effect on the host.
  MonoTime clock_now() const;
  // From now on the clock runs at another rate.
  void set_drift(int64_t ppm);

 private:
  friend class World;
  void end_turn();

  World& world_;
  const uint64_t host_;
  MonoTime local_at(MonoTime true_time) const;
  MonoTime true_at(MonoTime local) const;

  const Clock& clock_;
  // When the rate of the clock was last set, in true time and in the clock's own time.
  MonoTime since_;
  MonoTime since_local_;
  int64_t drift_ppm_;
  mutable uint64_t stall_look_ = 0;  // 0: no stall is scheduled
  Micros stall_length_{0};
  mutable Micros stalled_{0};           // in this turn
  std::chrono::nanoseconds worked_{0};  // likewise
  bool has_worked_ = false;             // in the last turn
  bool is_gathering_ = false;           // the turn goes on with the events that are due
  MonoTime seen_;  // the last reading of the clock, which holds until seen_until_ (true time, inclusive)
  MonoTime seen_until_;
  size_t slot_;
  env::Task turn_end_;
  uint64_t last_timer_ = 0;
  // Timers that are not due yet, with their time by this clock; never iterated.
  absl::flat_hash_map<uint64_t, MonoTime> timers_;
  std::vector<std::shared_ptr<SimStream>> to_flush_;
};

// File work that takes time, one job after another. A crash may come between the write and the sync of a job.
class SimExecutor final : public env::Executor {
 public:
  SimExecutor(World& world, SimLoop& owner, Micros write_max, Micros sync_max)
      : world_(world), owner_(owner), write_max_(write_max), sync_max_(sync_max) {}
  void submit(env::Loop& reply_to, env::Task write, env::Task sync, env::Task done) override;
  // The time when all jobs submitted so far will be done.
  MonoTime free_at() const { return free_at_; }
  // Makes all jobs take `factor` times as long.
  void slow_down(int64_t factor) { factor_ = factor; }
  // Whether a job is running, and not a task of the loop.
  bool is_working() const { return working_; }

 private:
  World& world_;
  SimLoop& owner_;
  const Micros write_max_;
  const Micros sync_max_;
  int64_t factor_ = 1;
  bool working_ = false;
  MonoTime free_at_;
};

class SimNetwork final : public env::Network {
 public:
  explicit SimNetwork(World& world) : world_(world) {}
  Result<std::unique_ptr<env::Listener>> listen(const std::vector<env::Loop*>& loops, const env::Address& address,
                                                const env::StreamOptions& options, env::AcceptFn on_accept) override;
  void connect(env::Loop& loop, const env::Address& address, const env::StreamOptions& options, Micros timeout,
               env::ConnectFn done) override;

 private:
  World& world_;
};

class World {
 public:
  explicit World(uint64_t seed);
  ~World();

  MonoTime now() const { return now_; }
  // Returns the time of a wall clock without skew.
  WallMillis wall_now() const;
  Rng& rng() { return rng_; }
  SimNetwork& network() { return network_; }

  // Schedules a turn of a loop.
  void at(MonoTime when, SimLoop& loop, env::Task task) { push(when, loop.slot(), 0, std::move(task)); }
  // Schedules an event outside of all processes, such as a fault or an action of a client.
  void at(MonoTime when, env::Task task) { push(when, kNoLoop, 0, std::move(task)); }
  void after(Micros delay, env::Task task) { at(now_ + delay, std::move(task)); }
  // Runs events up to the time `until`, or until `done` returns true; it is called after every event. Returns whether
  // it did.
  template <typename Done>
  bool run(MonoTime until, Done&& done) {
    while (step(until)) {
      if (done()) return true;
    }
    return false;
  }
  bool run(MonoTime until) {
    return run(until, [] { return false; });
  }

  // --- Hosts ---------------------------------------------------------------------------------------------------------
  // A host without power sends nothing. When the power is back, it does not know its old connections.
  void set_power(uint64_t host, bool on) { on ? void(powerless_.erase(host)) : void(powerless_.insert(host)); }
  bool has_power(uint64_t host) const { return !powerless_.contains(host); }
  // Stops the host until the given time. A pause is never shortened, so that delayed events keep their order.
  void pause(uint64_t host, MonoTime until) { paused_[host] = std::max(paused_[host], until); }
  // The end of the pause, or now if there is none.
  MonoTime paused_until(uint64_t host) const {
    const auto paused = paused_.find(host);
    return paused == paused_.end() ? now_ : std::max(now_, paused->second);
  }
  // Destroys the scheduled tasks of a loop without running them.
  void forget_tasks(const SimLoop& loop);

  // --- The network ---------------------------------------------------------------------------------------------------
  // While a way is cut, data on it waits, as TCP would retransmit it. Cuts are counted: each needs its own mend().
  void cut(uint64_t from, uint64_t to) { ++cuts_[{from, to}]; }
  void mend(uint64_t from, uint64_t to);
  void slow_link(uint64_t from, uint64_t to, Micros extra) { slow_[{from, to}] = extra; }
  // Ends all cuts and delays.
  void heal() { cuts_.clear(), slow_.clear(); }
  bool is_cut(uint64_t from, uint64_t to) const { return !cuts_.empty() && cuts_.contains({from, to}); }
  // Breaks the connections between two hosts in the middle of the next data that arrives.
  void reset_connections(uint64_t one, uint64_t other);
  // Sets how often a piece of data arrives in two parts.
  void set_chop(double probability) { chop_ = probability; }
  // A connection has at most so many bytes under way in each direction. The rest waits at the sender, as does all that
  // is for a reader that has paused.
  void set_window(size_t bytes) { window_bytes_ = bytes; }
  Micros draw_latency(uint64_t from, uint64_t to);

  // A hash of all events in order. Equal for two runs of the same seed.
  uint64_t story() const { return story_; }
  void tell(uint64_t word) { story_ = (story_ ^ word) * 0x100000001B3ULL; }
  uint64_t events() const { return events_; }
  // Gets lines for people: the faults, and what the nodes log. Null: there is no output.
  using Narrator = std::function<void(MonoTime when, uint64_t host, std::string_view line)>;
  void set_narrator(Narrator narrator) { narrator_ = std::move(narrator); }
  template <typename... Args>
  void say(fmt::format_string<Args...> format, Args&&... args) {
    if (narrator_) narrator_(now_, current_host_, fmt::format(format, std::forward<Args>(args)...));
  }

 private:
  friend class SimLoop;
  friend class SimStream;
  friend class SimNetwork;
  friend class SimListener;
  static constexpr size_t kNoLoop = SIZE_MAX;

  struct Event {
    size_t loop = kNoLoop;
    uint64_t timer = 0;  // a timer of the loop; 0: none
    env::Task task;
  };
  // Ordered by time, then by the order of scheduling.
  struct Due {
    MonoTime when;
    uint64_t sequence;
    size_t event;
    bool operator<(const Due& other) const {
      return when != other.when ? other.when < when : other.sequence < sequence;
    }
  };
  struct Bound {
    std::vector<size_t> loops;  // take the connections in turn
    env::StreamOptions options;
    env::AcceptFn on_accept;
    size_t accepted = 0;
  };

  void push(MonoTime when, size_t loop, uint64_t timer, env::Task task);
  void push_due(Due due);
  bool step(MonoTime until);
  SimLoop* loop(size_t slot) { return loops_[slot]; }
  void establish(size_t from_slot, const std::string& address, const env::StreamOptions& options, MonoTime deadline,
                 std::shared_ptr<env::ConnectFn> call);

  Rng rng_;
  MonoTime now_{Micros(1'000'000)};
  uint64_t sequence_ = 0;
  std::vector<Due> due_;  // a heap
  std::vector<Event> events_store_;
  std::vector<size_t> free_events_;
  uint64_t events_ = 0;
  uint64_t story_ = 0xCBF29CE484222325ULL;
  uint64_t current_host_ = 0;  // the host whose turn is running; 0: none
  Narrator narrator_;
  std::vector<SimLoop*> loops_;  // by slot; null: the process has ended
  std::set<uint64_t> powerless_;
  std::map<uint64_t, MonoTime> paused_;
  std::map<std::pair<uint64_t, uint64_t>, int> cuts_;
  std::map<std::pair<uint64_t, uint64_t>, Micros> slow_;
  double chop_ = 0;
  size_t window_bytes_ = SIZE_MAX;
  std::map<std::string, std::shared_ptr<Bound>> bound_;  // by address; shared with connections that are being opened
  std::map<std::string, uint64_t> host_of_;              // the host of every address that was ever listened on
  std::vector<std::weak_ptr<SimStream>> streams_;        // in the order in which they were opened
  SimNetwork network_;
};

}  // namespace flux::sim
