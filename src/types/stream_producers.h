// The entries that producers have added to one stream with IDMP, so that a repeated XADD adds nothing. They are in
// three sorted trees whose roots are parts. A producer and a name have their size before them.
//
//   by name      producer | name | id;  and under the empty producer: StreamProducing
//   by producer  producer | id | name
//   by age       id | producer | name
//
// A name expires by the time in its id. It stays in the trees until a later add() erases it.
#pragma once

#include <absl/functional/function_ref.h>

#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "types/stream_contents.h"
#include "types/tree.h"

namespace flux::types {

// The name that IDMPAUTO gives to an entry: 16 bytes that do not depend on the order of its pairs. From cluster version
// 4 on they are those of Redis, so that a producer's retry finds its entry after an import or an export.
std::string automatic_name(std::span<const std::string_view> pairs, ClusterVersion version);

// A view of the pages of a stream. Only a cluster of version 3 may change it.
class StreamProducers {
 public:
  explicit StreamProducers(Pages& pages) : pages_(pages) {}

  // Nothing if the stream has never had a producer or a setting.
  std::optional<StreamProducing> state() const;
  void put(const StreamProducing& state);

  // Also finds a name that has expired.
  std::optional<StreamId> find(std::string_view producer, std::string_view name) const;
  // REQUIRES: the producer is not empty, and does not have the name.
  void put(const StreamProduced& produced);
  // Replaces an expired name, erases a few others, and erases the oldest one of a producer that has too many.
  // REQUIRES: the producer is not empty.
  void add(const StreamProduced& produced, const StreamProducing& state, WallMillis now);
  // Erases all names.
  void clear();

  // Visits names by producer, and then by age, until `visit` returns false. It must not change the producers.
  void visit(Span span, absl::FunctionRef<bool(const StreamProduced&)> visit) const;

 private:
  static constexpr Cutting kCutting{.bytes_max = 256, .kept = 192};
  void erase(const StreamProduced& produced);

  Pages& pages_;
  Tree by_name_{pages_, {.root = 5, .cutting = kCutting}};
  Tree by_producer_{pages_, {.root = 6, .cutting = kCutting}};
  Tree by_age_{pages_, {.root = 7, .cutting = kCutting}};
};

}  // namespace flux::types
