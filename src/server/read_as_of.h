// Reads a key as it was at an earlier version, from the change feeds of the groups that have owned it.
//
// The first change after that version says whether the key existed, and may have its old value. Otherwise the last
// change up to that version has the value. A read holds one page of a feed and one value in memory.
#pragma once

#include <absl/functional/any_invocable.h>

#include <optional>
#include <string>
#include <string_view>

#include "server/loop_services.h"

namespace flux::server {

struct PastValue {
  std::string value;
  Version version;  // of the write that set the value
};
// nullopt: there was no such key.
using PastDone = absl::AnyInvocable<void(Result<std::optional<PastValue>>)>;

// `at` is a version or a time, as for parse_place(). Calls `done` now or later, on the loop of `services`. Never begins
// a feed: a key that has not changed since `at` needs none.
//
// kInvalidArgument: `at` is malformed or in the future. kPrecondition: the feed does not have the answer. kUnsupported:
// `services` has no feeds.
void read_as_of(const LoopServices& services, api::KeyspaceRef keyspace, std::string_view key, const std::string& at,
                PastDone done);

}  // namespace flux::server
