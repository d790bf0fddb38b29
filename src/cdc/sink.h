// A sink takes the events of a stream: a file, a database, a broker.
//
// A sink is used by one thread. Its calls may block; interrupt() ends them.
#pragma once

#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "cdc/event.h"
#include "env/fs.h"

namespace flux::cdc {

class Sink {
 public:
  virtual ~Sink() = default;

  // Connects, or connects again, and returns the place up to which the sink has everything. nullopt: it does not
  // remember; the caller does. kInvalidArgument, kPermissionDenied: somebody has to change something first.
  virtual Result<std::optional<Place>> open() = 0;

  // Set from when open() finds that the sink's file was truncated until the next mark is written: the place up to which
  // a copy of the file has everything. An empty place: no copy was found.
  virtual std::optional<Place> copied_through() const { return std::nullopt; }

  // Takes the next lines of the stream, in order. kTooLarge: one of them is too large for the sink, and none was taken.
  // kPrecondition: another consumer has taken over the stream. After any other error the caller opens the sink again.
  virtual Status write(std::span<const std::string_view> lines) = 0;

  // The last mark behind which nothing is missing, whatever happens to this process. nullopt: none since open().
  virtual std::optional<Place> saved() const = 0;

  // Waits until all that was written is saved.
  virtual Status flush() { return {}; }

  // Makes a call that blocks return soon, with an error. Any thread.
  virtual void interrupt() {}
};

struct SinkOptions {
  std::string target;  // such as sqlite:archive.db; docs/guides/cdc.md lists them
  std::string stream;  // its name
  Version epoch;       // grows with each owner of the stream
};

// The name of a sink in reports, by which its place is found: the target without its parameters, which may change.
std::string sink_name(const std::string& target);

// Whether the target is a file, which operators rotate.
bool is_file_sink(std::string_view target);

// kInvalidArgument if make_sink() refuses one of the targets, or two have the same name.
Status check_sinks(env::Fs& fs, const std::vector<std::string>& targets);

// Checks the target, and does not connect yet. kInvalidArgument says what is wrong with it. `fs` must outlive the sink.
Result<std::unique_ptr<Sink>> make_sink(env::Fs& fs, const SinkOptions& options);

}  // namespace flux::cdc
