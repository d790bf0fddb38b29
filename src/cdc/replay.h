// `fluxkv cdc --from file:PATH`: delivers the lines of a file once, such as the changes that a sink could not take
// before, or a whole archive.
#pragma once

#include <string>
#include <vector>

#include "base/status.h"
#include "env/fs.h"

namespace flux::cdc {

// Returns how many lines every sink has got. `sinks`: as SinkOptions::target. Lines that begin after the call has
// begun are left out. kCorruption names a line that is no event, or incomplete; the lines before it are delivered.
Result<uint64_t> replay(env::Fs& fs, const std::string& path, const std::vector<std::string>& sinks);

}  // namespace flux::cdc
