// Stores the scripts of EVAL in the catalog, so that EVALSHA finds them at other nodes. Some programs make a new text
// for each call, so the oldest of these scripts are evicted. A mark tells them from the scripts of SCRIPT LOAD, which
// stay (api/system_keys.h).
//
// Thread-safe. REQUIRES: cluster version 3.
#pragma once

#include <absl/functional/any_invocable.h>

#include <atomic>
#include <string>
#include <string_view>

#include "api/kv_service.h"

namespace flux::server::resp {

class EvaluatedScripts {
 public:
  using Done = absl::AnyInvocable<void(Status)>;

  static std::string mark_of(std::string_view sha);
  // Stores a script that the catalog lacks. `cost`: the bytes that it counts.
  static void put(api::KvService& catalog, std::string_view sha, std::string_view text, size_t cost, Done done);
  // Removes the mark of a script, unless it has changed since it was read.
  static void unmark(api::KvService& catalog, std::string_view sha, const api::Item& mark, Done done);
  // Evicts the older half of the scripts whose SHA-1s follow this one. Does nothing while an earlier call is at work.
  void evict(api::KvService& catalog, std::string_view sha);

 private:
  void evict_from(api::KvService& catalog, std::string_view sha);

  std::atomic<bool> is_evicting_ = false;
};

}  // namespace flux::server::resp
