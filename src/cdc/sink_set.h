// Writes the same lines to several sinks, without a journal between. The slowest sink sets the pace.
#pragma once

#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "cdc/leftovers.h"
#include "cdc/sink.h"

namespace flux::cdc {

// For one thread, except interrupt().
class SinkSet {
 public:
  // Does not connect yet. `fs` and `leftovers` must outlive the set.
  static Result<std::unique_ptr<SinkSet>> make(env::Fs& fs, const std::vector<std::string>& targets,
                                               const std::string& stream, Leftovers& leftovers);

  // Connects the sinks that are not connected.
  Status open();
  // OK: all sinks have saved the lines. After an error, call it again with the same lines: only the sinks that have
  // failed get them again.
  Status write(std::span<const std::string_view> lines);
  // Makes a call that blocks return soon, with an error. Any thread.
  void interrupt();

 private:
  struct Member {
    std::unique_ptr<Sink> sink;
    bool is_open = false;
    bool has_lines = false;  // of a write() that has failed at another sink
  };
  explicit SinkSet(Leftovers& leftovers) : leftovers_(leftovers) {}
  static Status open(Member& member);
  Status write(Member& member, std::span<const std::string_view> lines);

  Leftovers& leftovers_;
  std::vector<Member> members_;
};

}  // namespace flux::cdc
