// Reads and their replies, as objects that own their data and as bytes (docs/formats/peer.md).
#pragma once

#include <absl/container/inlined_vector.h>

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/kv_service.h"
#include "base/status.h"

namespace flux::api {

// Appends the Looks that equal a read: one for each key. They point to the same bytes as the request. Returns false if
// the read does not name its keys.
bool append_looks(const ReadRequest& request, std::vector<Command>& commands);
// The result of a Look that has found `item` at the time `clock`.
CommandResult look_result(const Item& item, WallMillis clock);
// The reverse. The item points into the result. Returns the error of the Look, or kCorruption.
Status read_look_result(const CommandResult& result, Item& item, WallMillis& clock);

// A read request that owns its keys.
class OwnedRead {
 public:
  explicit OwnedRead(const ReadRequest& request);

  // kTooLarge if the read has too many keys or too many bytes. Every door refuses such a read.
  static Status encode(const ReadRequest& request, std::string& out);
  // Only a node may send a run or a read of an index, because the rights of a client are checked for other requests.
  enum class Sender : uint8_t { kClient, kNode };
  static Result<OwnedRead> decode(std::string_view bytes, Sender sender = Sender::kClient);

  // Returns the request. It points into this object and into `keys`, which must not be moved while it is used.
  ReadRequest view(std::vector<std::string_view>& keys) const;

  KeyspaceRef keyspace() const { return keyspace_; }
  // The index that the log of a group must have reached before a read with Consistency::kSession.
  Index after(GroupId group) const;
  // The newest configuration in the positions of other groups, whose writes may be of keys that have moved here.
  // nullopt: one of them names none.
  std::optional<ConfigNum> config_of_others(GroupId group) const;
  Millis age_max() const { return age_max_; }
  // The key of a read that wants one value; otherwise nothing.
  std::optional<std::string_view> single_key() const {
    return kind_ == Kind::kGet && ends_.size() == 1 ? std::optional<std::string_view>(bytes_) : std::nullopt;
  }

  // The key of a read that asks something else about one key; otherwise nothing.
  std::optional<std::string_view> queried_key() const {
    if (!(kind_ == Kind::kLook && ends_.size() == 1) && !(kind_ == Kind::kQuery && ends_.size() == 2))
      return std::nullopt;
    return std::string_view(bytes_).substr(0, ends_.front());
  }

  // Null unless the read is one of a feed. Its prefix is left out; see view().
  const FeedRequest* feed() const { return kind_ == Kind::kFeed ? &feed_ : nullptr; }
  void stop_waiting_for_changes() { feed_.wait = false, feed_.until = {}; }
  // Whether the read has Aspect::kAwait.
  bool awaits() const { return kind_ == Kind::kQuery && aspect_ == Aspect::kAwait; }
  bool asks_for_use() const { return kind_ == Kind::kQuery && aspect_ == Aspect::kUse; }
  // Null unless the read is one of copies.
  const CopiesRequest* copies() const { return kind_ == Kind::kCopies ? &copies_ : nullptr; }
  bool is_of_index() const { return kind_ == Kind::kIndex; }

  Consistency consistency = Consistency::kDefault;

 private:
  // Numbers are part of the protocols.
  enum class Kind : uint8_t {
    kGet = 1,
    kScan = 2,
    kCount = 3,
    kRandomKey = 4,
    kLook = 5,
    kFeed = 6,
    kQuery = 7,
    kCopies = 8,
    kRun = 9,
    kIndex = 10
  };
  static Kind kind_of(const GetRequest& get);
  OwnedRead() = default;
  void keep(std::string_view bytes);
  void keep_in_run(const Query& query);
  Kind kind_ = Kind::kCount;
  Aspect aspect_ = Aspect::kString;        // kQuery; its arguments are kept as a last key
  std::string bytes_;                      // all keys, one after another
  absl::InlinedVector<uint32_t, 2> ends_;  // the end of each key in bytes_
  mutable std::vector<Query> run_;         // kRun; view() points the arguments at their copies, which follow the keys
  KeyspaceRef keyspace_;
  uint32_t scan_keys_max_ = 0;
  bool scan_values_ = false;
  bool scan_tells_documents_ = false;
  FeedRequest feed_;
  CopiesRequest copies_;  // kIndex: only its group
  std::vector<Position> after_;
  Millis age_max_{0};
};

// A reply that owns the data of its views.
class OwnedReadReply {
 public:
  OwnedReadReply() = default;
  explicit OwnedReadReply(const ReadReply& source);
  OwnedReadReply(const OwnedReadReply&) = delete;
  OwnedReadReply& operator=(const OwnedReadReply&) = delete;

  // kTooLarge if the reply does not fit into a frame.
  static Status encode(const ReadReply& reply, std::string& out);
  Status decode(std::string_view bytes);
  // Becomes the reply of a read, given the results of its Looks (append_looks()). The status is the first error among
  // them, or kCorruption for a malformed result. The position is not set.
  void assign(std::span<const CommandResult> results);

  const ReadReply& view() const { return reply_; }

 private:
  std::string_view keep(std::string_view bytes);

  ReadReply reply_;
  std::string storage_;
  std::vector<Item> items_;
  std::vector<Position> parts_;
  std::string resume_;
};

// kTooLarge if a read of this size exceeds kSizeLimitsOfVersion2.
Status check_size_for_version_2(const ReadRequest& request, size_t encoded_bytes);

}  // namespace flux::api
