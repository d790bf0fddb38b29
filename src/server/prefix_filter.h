// Narrows the changes of a feed to the keys that begin with a prefix. The watcher may have no right to other keys, and
// the bounds of a cleared range can be their names.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "api/feed.h"

namespace flux::server {

class PrefixFilter {
 public:
  PrefixFilter(api::KeyspaceRef keyspace, std::string_view prefix);

  // Returns the part of a change that concerns the prefix, if there is one. The result may point into the filter.
  // REQUIRES: the change is no kTake.
  std::optional<api::Change> narrow(api::Change change) const;

 private:
  std::string prefix_;
  api::KeyRange range_;  // of the encoded keys with the prefix; all of a hash keyspace, whose bounds are only slots
};

}  // namespace flux::server
