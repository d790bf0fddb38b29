// Ends an import that follows: compares the data, makes the source refuse writes, and opens the keyspaces.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "transfer/follower.h"

namespace flux::transfer {

struct CutOverSetting {
  const tool::Common& common;
  const Source& source;
  Destination& destination;
  const std::vector<std::unique_ptr<Follower>>& followers;
  // Gives the cluster the libraries that the source has now.
  absl::FunctionRef<Status(tool::RespClient& master, tool::RespClient& node)> copy_libraries;
  absl::FunctionRef<bool()> is_still_wanted;
  bool leaves_source = false;
  bool skips_unsupported = false;
};

// Returns the text for the user. After an error the source takes writes, and the followers go on, unless the message
// says otherwise.
Result<std::string> cut_over(const CutOverSetting& setting);

}  // namespace flux::transfer
