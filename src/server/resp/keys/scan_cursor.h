// The cursors of SCAN. A cursor says by itself where a scan goes on, so any node can continue it:
//
//   cursor   section (14 bits) | order (39 bits);   0 is the beginning and the end
//
// A section of a hash keyspace is a slot; a range keyspace is one section. Within a section, keys are returned in the
// order of a hash of the key. So a key has the same place whatever happens to other keys, and a scan returns each key
// that exists all the time exactly once. Cursors are below 2^53: clients written in JavaScript read them as numbers.
//
// Pure.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/keyspace.h"
#include "api/query.h"
#include "base/status.h"
#include "base/text.h"
#include "server/resp/command.h"

namespace flux::server::resp {

inline constexpr unsigned kScanOrderBits = 39;
inline constexpr uint64_t kScanOrderEnd = uint64_t{1} << kScanOrderBits;

struct ScanCursor {
  uint16_t section = 0;
  uint64_t order = 0;  // the least that is left
  bool operator==(const ScanCursor&) const = default;

  uint64_t number() const { return uint64_t{section} << kScanOrderBits | order; }
  // nullopt: no scan returns this number.
  static std::optional<ScanCursor> of(uint64_t number);
};

// SCAN cursor [MATCH pattern] [COUNT n] [TYPE type]
struct ScanArguments {
  ScanCursor cursor;
  std::optional<std::string> pattern;
  size_t count = 10;
  std::optional<std::string> type;  // in lower case

  // TYPE calls a document a string, but the clients of RedisJSON ask for the name of its type.
  bool asks_for_documents() const { return type == "rejson-rl"; }
  bool asks_for(api::ValueType of_key) const { return !type || *type == lower(api::name_of(of_key)); }
};
Result<ScanArguments> read_scan_arguments(Arguments arguments, api::KeyspaceRef keyspace);

// The place of a key in its section: below kScanOrderEnd.
uint64_t scan_order(std::string_view key);

// Chooses the keys of one section that a scan returns next. It must be given all keys of the section, because their
// order is not that in which they are stored. To keep this cheap, a page of a large section has more keys than the
// client asked for, so that a section is read at most kReadsMax times, as long as a page fits kBytesMax.
class ScanSection {
 public:
  static constexpr size_t kReadsMax = 32;
  static constexpr size_t kBytesMax = 4u << 20;  // of keys in one page; only keys of the same order can exceed it

  // Returns keys from this place on.
  explicit ScanSection(uint64_t from, size_t bytes_max = kBytesMax) : from_(from), bytes_max_(bytes_max) {}
  void add(std::string_view key);
  // Appends the next keys to `page`, in the order of add(): about `wanted` or more. Returns the place at which the scan
  // goes on; nullopt if nothing is left.
  std::optional<uint64_t> take(size_t wanted, std::vector<std::string>& page);

 private:
  struct Key {
    uint64_t order;
    size_t added;
    std::string text;
  };
  // Drops the keys from some place on, so that about `count` keys stay, and at least one.
  void cut(size_t count);

  uint64_t from_;
  size_t bytes_max_;
  uint64_t end_ = kScanOrderEnd;  // Invariant: keys_ has all keys seen in [from_, end_)
  size_t seen_ = 0;
  size_t bytes_ = 0;
  std::vector<Key> keys_;
};

// One reply of SCAN. It must be given the keys from start() on, in the order in which they are stored, until it is
// complete.
class ScanPage {
 public:
  ScanPage(ScanArguments asked, api::KeyspaceRef keyspace) : asked_(std::move(asked)), keyspace_(keyspace) {}

  // The encoded key with which the section of the cursor begins; empty in a range keyspace.
  std::string start() const;
  // These return false if the page is complete. A cursor has the hash of the next key, so it must not come from a key
  // that the user may not see.
  bool add(std::string_view key, bool is_visible);
  // All keys before an encoded one have been added.
  bool reach(std::string_view encoded);
  // All keys have been added.
  void end();
  // Whether the page could be sent now, though it has fewer keys than the client asked for.
  bool may_end_early() const { return !section_ && asked_.cursor.number() != 0; }  // 0 would end the scan

  const ScanArguments& asked() const { return asked_; }
  // `is_of_type` is asked only if the client has named a type. Other keys count towards the page, but are not shown.
  void write(Reply& reply, absl::FunctionRef<bool(const std::string& key)> is_of_type) const;

 private:
  bool enter(uint16_t section);
  // Takes keys of the current section, which has been read. Returns false if some are left.
  bool leave();

  ScanArguments asked_;  // its cursor is where the scan goes on
  api::KeyspaceRef keyspace_;
  std::optional<ScanSection> section_;  // the keys of the cursor's section; nullopt: none has been read
  std::vector<std::string> found_;
};

}  // namespace flux::server::resp
