// Ends an import that follows: compares the data, makes the source refuse writes, and opens the keyspaces.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "main/ctl/transfer/follower.h"

namespace flux::main::transfer {

struct CutOverSetting {
  const ctl::Common& common;
  const Source& source;
  Destination& destination;
  const std::vector<std::unique_ptr<Follower>>& followers;
  // Gives the cluster the libraries that the source has now.
  absl::FunctionRef<Status(ctl::RespClient& master, ctl::RespClient& node)> copy_libraries;
  absl::FunctionRef<bool()> is_still_wanted;
  bool leaves_source = false;
};

// Returns the text for the user. After an error the source takes writes, and the followers go on, unless the message
// says otherwise.
Result<std::string> cut_over(const CutOverSetting& setting);

}  // namespace flux::main::transfer
