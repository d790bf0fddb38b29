// Guesses the results of commands that have missed their data, so that a void run goes on and finds more misses. A
// script that works on its results would otherwise stop at the first one, and need a run for each of its keys.
//
// A guess is the result of the most similar command that the run has completed. No guess reaches a client or a log.
// Not thread-safe.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <deque>
#include <string>

#include "api/command.h"

namespace flux::kv {

class Guesses {
 public:
  // `fetched_bytes`: what the batch has so far. The nearer that is to its limit, the fewer guesses are made.
  explicit Guesses(size_t fetched_bytes);

  // Takes a command that ran before the first miss. REQUIRES: it names a key.
  void learn(const api::Command& command, const api::CommandResult& result);
  // Null if there is no guess. Valid until the next call of any member. REQUIRES: the command names a key.
  const api::CommandResult* guess(const api::Command& command);
  bool has_guessed() const { return !repeats_.empty(); }

 private:
  struct Example {
    size_t kind = 0;
    std::string key;
    std::string arguments;
    api::CommandResult result;
  };

  std::deque<Example> examples_;  // the newest first
  const double per_example_;
  double left_ = 0;                               // guesses
  absl::flat_hash_map<size_t, uint8_t> repeats_;  // by the hash of the command
};

}  // namespace flux::kv
