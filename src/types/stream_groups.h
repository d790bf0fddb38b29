// The consumer groups of one stream, in four sorted trees whose roots are parts.
//
//   groups     group | the last delivered id, the entries read
//   consumers  group | consumer | the time when it was seen, [the optional time of StreamActivity, if that differs]
//   pending    group | id | the consumer, the time and the number of deliveries
//   owned      group | consumer | id, unless the entry is released;  group | 00 00 | the last turn of a released entry
//
// A name has 00 FF for each 00 and ends with 00 01, so names keep their order and none begins another.
#pragma once

#include <absl/functional/function_ref.h>

#include <optional>
#include <string>

#include "types/stream_contents.h"
#include "types/tree.h"

namespace flux::types {

// The names in a result point to the arguments. Visitors must not change the groups.
class StreamGroups {
 public:
  explicit StreamGroups(Pages& pages) : pages_(pages) {}

  uint64_t size() const { return groups_.size(); }
  std::optional<StreamGroup> find(std::string_view name) const;
  void put(const StreamGroup& group);
  // Also erases its consumers and its pending entries.
  void erase(std::string_view name);

  bool has_consumer(std::string_view group, std::string_view name) const;
  // Returns whether the consumer is new. It counts as active when it was seen.
  bool put(const StreamConsumer& consumer);
  // The same with the time of StreamActivity. REQUIRES: cluster version 3, if the two times differ.
  bool put(const StreamConsumer& consumer, std::optional<WallMillis> active);
  struct Times {
    WallMillis seen;
    std::optional<WallMillis> active;
  };
  // Nothing if there is no such consumer.
  std::optional<Times> times_of(std::string_view group, std::string_view name) const;
  void erase_consumer(std::string_view group, std::string_view name);

  // The consumer is valid until the next call of this function.
  std::optional<StreamPending> find_pending(std::string_view group, StreamId id) const;
  // REQUIRES: its consumer exists.
  void put(const StreamPending& pending);
  // Makes an entry pending without an owner, by default behind all such entries. REQUIRES: cluster version 4.
  void release(std::string_view group, StreamId id, uint64_t deliveries, std::optional<uint64_t> turn = {});
  // Returns whether the entry was pending.
  bool erase_pending(std::string_view group, StreamId id);

  // The pending entries of a group, or of one of its consumers.
  struct Whose {
    std::string_view group;
    std::optional<std::string_view> consumer = {};
  };
  // These spans are for the visits below. Both ids are included.
  Span pending_of(Whose whose, StreamId first = {}, StreamId last = StreamId::max()) const;
  Span consumers_of(std::string_view group) const;
  // A visit ends when `visit` returns false. The names that it gets are valid only during the call.
  void visit_groups(Span span, absl::FunctionRef<bool(const StreamGroup&)> visit) const;
  void visit_consumers(Span span, absl::FunctionRef<bool(const StreamConsumer&)> visit) const;
  void visit_pending(Span span, bool of_consumer, absl::FunctionRef<bool(const StreamPending&)> visit) const;

 private:
  static constexpr Cutting kCutting{.bytes_max = 256, .kept = 192};
  // `owner` is the consumer that the tree of pending entries names.
  bool owns(Whose owner, std::string_view id_key) const;
  void disown(Whose owner, std::string_view id_key);

  Pages& pages_;
  Tree groups_{pages_, {.root = 1, .cutting = kCutting}};
  Tree consumers_{pages_, {.root = 2, .cutting = kCutting}};
  Tree pending_{pages_, {.root = 3, .cutting = kCutting}};
  Tree owned_{pages_, {.root = 4, .cutting = kCutting}};
  mutable std::string consumer_;  // of the newest result of find_pending()
};

}  // namespace flux::types
