// The texts of scripts by their SHA-1. They are stored in the catalog of the cluster, so that every node finds them,
// also after a restart. A door keeps those that it has seen in memory.
//
// Thread-safe. Callbacks run on the loop of `catalog`; if that is null, as in a gateway, inside the call.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/any_invocable.h>

#include <atomic>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "api/functions.h"
#include "api/kv_service.h"
#include "server/resp/scripts/evaluated_scripts.h"

namespace flux::server::resp {

inline constexpr size_t kShaDigits = 40;
inline constexpr size_t kScriptBytesMax = 2_MiB;
// All stored scripts, and those among them that only EVAL has stored.
inline constexpr size_t kLoadedScriptsBytesMax = 32_MiB;
inline constexpr size_t kEvaluatedScriptsBytesMax = 4_MiB;

// The broadcast after SCRIPT FLUSH. No published message begins with this byte.
inline constexpr std::string_view kScriptsFlushed = "\x02";

// Whether all calls in the text of a script can be seen to use only its declared keys.
bool shows_only_declared_keys(std::string_view text);

struct ScriptText {
  ScriptText(std::string_view digest, std::string_view source);

  // Whether the text may use keys that a call does not declare. The first call analyses it. Thread-safe.
  bool may_use_other_keys() const;

  api::SharedText head;  // the first fields of a ScriptRequest; the views point into it
  std::string_view sha;  // lower case
  std::string_view text;
  bool names_publish = false;
  std::vector<std::string_view> selections;        // lua::find_selections()
  std::map<std::string, api::Function> functions;  // of a library, by their names in lower case

 private:
  enum class Keys : uint8_t { kUnknown, kDeclared, kAny };
  mutable std::atomic<Keys> keys_ = Keys::kUnknown;
};
using ScriptPtr = std::shared_ptr<const ScriptText>;

class ScriptCache {
 public:
  using Done = absl::AnyInvocable<void(Status)>;

  // `memory_bytes_max` returns the memory limit of the node, 0 for none; it may be null. Under a limit, the scripts in
  // memory and the stored ones each get only a part of it.
  explicit ScriptCache(std::function<uint64_t()> memory_bytes_max = {})
      : memory_bytes_max_(std::move(memory_bytes_max)) {}

  // Null if the script is not in memory.
  ScriptPtr find(std::string_view sha) const;
  // The oldest scripts leave the memory if there are too many.
  ScriptPtr remember(std::string_view sha, std::string_view text);
  void forget_all();
  // Grows whenever scripts leave the memory.
  uint64_t removals() const { return removals_; }
  // The number of scripts in memory.
  size_t size() const;

  // Reads a script into memory, if the catalog has it. REQUIRES: `catalog` is set.
  void fetch(api::KvService* catalog, std::string sha, Done done);
  // If the stored scripts would have more than kLoadedScriptsBytesMax, old ones are evicted. With a smaller
  // `bytes_max`, the script is refused instead, and a flush that begins meanwhile leaves it out.
  void store(api::KvService* catalog, ScriptPtr script, size_t bytes_max, Done done);
  // The same for a script of EVAL, which takes the place of older ones of its kind. REQUIRES: cluster version 3.
  void store_evaluated(api::KvService* catalog, const ScriptPtr& script);
  void flush(api::KvService* catalog, Done done);

 private:
  void store_or_evict(api::KvService& catalog, ScriptPtr script, size_t bytes_max, Done done);
  // kLoadedScriptsBytesMax, or less under a memory limit.
  size_t capacity() const;

  const std::function<uint64_t()> memory_bytes_max_;
  mutable std::mutex mutex_;
  absl::flat_hash_map<std::string_view, ScriptPtr> by_sha_;  // guarded by mutex_
  std::deque<ScriptPtr> by_age_;                             // guarded by mutex_
  size_t bytes_ = 0;                                         // guarded by mutex_
  std::atomic<size_t> storing_bytes_ = 0;                    // of calls of store() that are under way
  std::atomic<uint64_t> flushes_ = 0;                        // that have begun
  std::atomic<uint64_t> removals_ = 0;
  EvaluatedScripts evaluated_;
};

// The scripts that one loop has found in a ScriptCache. It finds them again without the lock that all loops share.
class FoundScripts {
 public:
  ScriptPtr find(const ScriptCache& cache, std::string_view sha);

 private:
  absl::flat_hash_map<std::string, std::weak_ptr<const ScriptText>> by_sha_;
  uint64_t removals_ = 0;
};

// The effects of SCRIPT LOAD and SCRIPT FLUSH at a node. Call them on the loop of `context`.
struct SessionContext;
void load_script(SessionContext& context, std::string_view text, ScriptCache::Done done);
void flush_scripts(SessionContext& context, ScriptCache::Done done);

}  // namespace flux::server::resp
