// The border between the types, which know no engine, and the state machine, which knows no type.
#pragma once

#include <absl/functional/function_ref.h>

#include <optional>
#include <string>
#include <string_view>

#include "api/limits.h"
#include "types/record.h"
#include "types/work_meter.h"

namespace flux::types {

class OpenCollections;

// The records and parts of one group, with all changes so far. Errors are those of the engine.
class Store {
 public:
  // Returns the record of an encoded key, expired or not. Valid until the next call of any member.
  virtual Result<std::optional<Record>> find(std::string_view encoded_key) = 0;
  // `old` is the result of find() for this key. Both functions erase the parts of `old`, unless the new record has the
  // same ones. `edits` and the event are for api::Change.
  virtual void store(std::string_view encoded_key, const Record& record, const std::optional<Record>& old,
                     std::string_view edits) = 0;
  virtual void erase(std::string_view encoded_key, const Record& old) = 0;
  virtual void set_event(std::string_view event) = 0;
  // Whether anybody wants to hear of edits.
  virtual bool is_heard() const = 0;

  // Returns a generation that no collection has had. No answer may depend on it: a script sees another one than the
  // replicas, which run its commands again.
  virtual std::string new_generation() = 0;
  // Returns false if there is no such part.
  virtual Result<bool> get_part(std::string_view part_key, std::string& value) = 0;
  virtual void put_part(std::string_view encoded_key, std::string_view part_key, std::string_view value) = 0;
  // The same for a part that changes often. It ends the life of all records.
  virtual void put_page(std::string_view encoded_key, std::string_view part_key, std::string_view value) = 0;
  virtual void erase_part(std::string_view encoded_key, std::string_view part_key) = 0;
  // Calls `visit` for the parts in [low, high), in order, until it returns false. It must not change the store.
  using PartVisitor = absl::FunctionRef<bool(std::string_view key, std::string_view value)>;
  virtual Status walk_parts(std::string_view low, std::string_view high, PartVisitor visit) = 0;

  // Counts the work on this store. Once it has stopped, reads may fail with WorkMeter::stopped().
  WorkMeter& meter() { return meter_; }

  // A store has the limits of the newest cluster version, or follows `version`, which must outlive it.
  const api::SizeLimits& limits() const { return api::size_limits_of(*version_); }
  // A command whose reply has changed gives the new one only from the version of that change, so that replicas agree.
  ClusterVersion cluster_version() const { return *version_; }
  void follow_limits_of(const ClusterVersion& version) { version_ = &version; }

  // Null unless an object of that class exists for this store.
  OpenCollections* open_collections() const { return open_collections_; }
  void set_open_collections(OpenCollections* open) { open_collections_ = open; }

 protected:
  ~Store() = default;

 private:
  WorkMeter meter_;
  OpenCollections* open_collections_ = nullptr;
  const ClusterVersion* version_ = &kNewestVersion;
};

inline constexpr size_t kPackedStringBytesMax = 16_KiB;

// The state that all values of one command share.
//
// The first failure stays, as in a Decoder. Afterwards values read as empty or wrong, and nothing is stored. So a
// command need not check each step, but a loop must not wait for an effect.
struct Context {
  Store& store;
  WallMillis now;  // the clock of the request
  Status failure = {};
  size_t work_bytes = 0;  // that were stored
  // A string that is changed in place is spread above this size, and packed otherwise.
  size_t packed_string_bytes_max = kPackedStringBytesMax;
  bool lists_string_edits = false;  // see String::write()
  WallMillis stopped_at = {};       // the time of day, if `now` is 0 so that nothing expires

  const api::SizeLimits& limits() const { return store.limits(); }
  // See kSegmentBytes.
  bool needs_segments(size_t element_bytes) const {
    return element_bytes > api::kValueBytesMax && store.cluster_version() >= kVersion4;
  }
  bool ok() const { return failure.ok(); }
  void fail(Status why) {
    if (ok()) failure = std::move(why);
  }
  // Counts work that the store does not see. Each loop over elements must come here, or to the store.
  void count(uint64_t steps = 1) {
    if (!store.meter().count(steps)) [[unlikely]]
      fail(WorkMeter::stopped());
  }
  // Returns the value of a result, or an empty one after its error.
  template <typename T>
  T take(Result<T> result) {
    if (result.ok()) return std::move(result).value();
    fail(std::move(result).status());
    return T();
  }
};

}  // namespace flux::types
