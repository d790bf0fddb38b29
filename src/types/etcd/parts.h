// The parts of a store besides the pages of its tree. Unlike pages they are found by keys that have an order, and their
// changes go to the state machine at once. So a command must check all that can refuse it before its first change.
#pragma once

#include <string>
#include <string_view>

#include "types/etcd/records.h"
#include "types/store.h"

namespace flux::types::etcd {

// The first byte of a part's name. Pages have lower ones.
enum class Tag : char {
  kDue = 'D',    // tick, lease
  kEvent = 'E',  // moment -> Event
  kHolds = 'H',
  kAttached = 'K',  // lease, key
  kLease = 'L',     // lease -> LeaseInfo
  kOld = 'O',       // escaped key, the moment that ended the state -> State
  kRules = 'R',
  kSchedule = 'S',
};

// Builds the name of a part. Numbers are big endian, so that they sort.
class Name {
 public:
  explicit Name(Tag tag) : bytes_(1, static_cast<char>(tag)) {}
  Name& number(uint64_t value) { return Encoder(bytes_).u64(__builtin_bswap64(value)), *this; }
  Name& lease(int64_t id) { return number(static_cast<uint64_t>(id)); }
  Name& moment(Moment at);
  Name& raw(std::string_view bytes) { return bytes_ += bytes, *this; }
  std::string_view bytes() const { return bytes_; }

  static constexpr size_t kMomentBytes = 12;
  // Reads the moment at the end of a name.
  static Moment moment_of(std::string_view name);

 private:
  std::string bytes_;
};

class Parts {
 public:
  // The context and the key must outlive this object. `generation` is empty for a new store.
  Parts(Context& context, std::string_view encoded_key, std::string_view generation);

  Context& context() const { return context_; }
  // Makes one for a new store.
  std::string_view generation();
  void fail_as_damaged() const;

  bool get(std::string_view name, std::string& value) const;
  void put(std::string_view name, std::string_view value);
  void erase(std::string_view name);
  // Visits the parts in [low, high) with their names; an empty `high` is no bound. See Store::walk_parts().
  void walk(std::string_view low, std::string_view high, Store::PartVisitor visit) const;

  // Returns a record, which may point into the bytes.
  template <typename T>
  T decode(std::string_view bytes) const {
    return context_.take(read_fields<T>(bytes, "a part of an etcd store"));
  }

 private:
  std::string_view key_of(std::string_view name) const;

  Context& context_;
  const std::string_view encoded_key_;
  mutable std::string key_;  // the prefix of all parts, then the name that was used last
  const size_t home_bytes_;
  size_t prefix_bytes_;
};

}  // namespace flux::types::etcd
