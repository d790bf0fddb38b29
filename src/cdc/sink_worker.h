// Delivers the journal of a stream to one sink, at the sink's pace, in a thread of its own.
#pragma once

#include <chrono>
#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <thread>

#include "cdc/journal.h"
#include "cdc/leftovers.h"
#include "cdc/sink.h"

namespace flux::cdc {

class SinkWorker {
 public:
  struct Options {
    std::string name;       // the target without its parameters
    Place known;            // up to where the sink has everything, if it does not remember that itself
    std::string too_large;  // a file for changes that the sink cannot take
    bool is_file = false;   // if the sink is found empty, it was rotated: the old file keeps what was saved
  };
  struct Events {
    // The journal does not reach back to what the sink needs. Null: the source cannot read all keys, so such a sink
    // gets the whole journal.
    std::function<void()> needs_all_keys;
    // Another consumer has taken over the stream.
    std::function<void(const Status&)> lost;
  };
  struct Report {
    Place place;  // everything up to here is in the sink
    uint64_t lines = 0;
    uint64_t too_large = 0;
    std::string problem;  // empty: there is none
  };

  // The events are called on the worker's thread. `fs` must outlive the worker.
  SinkWorker(env::Fs& fs, std::unique_ptr<Journal::Reader> reader, std::unique_ptr<Sink> sink, Options options,
             Events events);
  // REQUIRES: the journal was interrupted. Lets a call that is under way go on until `deadline`.
  void stop(std::chrono::steady_clock::time_point deadline);
  ~SinkWorker();
  SinkWorker(const SinkWorker&) = delete;
  SinkWorker& operator=(const SinkWorker&) = delete;

  const std::string& name() const { return options_.name; }
  // Any thread.
  Report report() const;
  void pause(bool on);
  // Reports a call to the sink that takes too long, such as one to a broker that takes no more messages. Call it now
  // and then.
  void look_for_silence();

 private:
  void run();
  // Connects the sink and delivers until there is an error. OK: it was stopped.
  Status deliver();
  // The lines that a sink gets until all keys begin. With a mark from before them, it would not get them after a
  // restart.
  enum class BeforeKeys : uint8_t {
    kEverything,  // the sink needs no keys
    kChanges,     // the sink was rotated or has lost its contents, and its history goes on without a gap
    kNothing,
  };
  // Goes to the sink's place in the journal. `own`: as Sink::open() returns it.
  Result<BeforeKeys> seek(const std::optional<Place>& own);
  // Goes to where the old file of a rotated sink ends.
  Result<BeforeKeys> seek_after_rotation();
  void set_working(bool on);
  void note_saved();
  void set_problem(const Status& status);
  // Returns false if the worker is to stop.
  bool wait_while_paused();

  const std::unique_ptr<Sink> sink_;
  const Options options_;
  const Events events_;
  const std::unique_ptr<Journal::Reader> reader_;
  Leftovers leftovers_;
  Place file_begin_;  // where the sink's file has begun after the last rotation; empty: not known

  mutable std::mutex mutex_;
  std::condition_variable changed_;
  // Guarded by mutex_.
  Report report_;
  bool stopping_ = false;
  bool ended_ = false;
  bool paused_ = false;
  std::optional<std::chrono::steady_clock::time_point> working_since_;  // nullopt: the sink has nothing to do

  std::thread thread_;  // comes last, because it uses the others
};

}  // namespace flux::cdc
