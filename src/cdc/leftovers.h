// Delivers to a sink that cannot take every change. Those that are too large for it, or damaged, are kept in a file,
// and the others go on. Of a change that is too large the sink gets all but the values, so it keeps no older value.
#pragma once

#include <atomic>
#include <span>
#include <string>
#include <string_view>

#include "cdc/sink.h"
#include "env/fs.h"

namespace flux::cdc {

// For one thread, except count().
class Leftovers {
 public:
  // `path`: the file; it and its folder are created when something has to be kept. `fs` must outlive the object.
  Leftovers(env::Fs& fs, std::string path);

  // Writes the lines to the sink, in smaller parts if it cannot take them together.
  Status write(Sink& sink, std::span<const std::string_view> lines);
  // Keeps a line that the sink cannot take, because `why`.
  Status keep(std::string_view line, const Status& why);
  // How many lines the file has.
  uint64_t count() const { return count_; }

 private:
  env::Fs& fs_;
  const std::string path_;
  std::atomic<uint64_t> count_ = 0;
};

}  // namespace flux::cdc
