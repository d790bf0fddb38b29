// Reads the fields of hashes for a feed that begins with all keys (server/feed_snapshot.h).
//
// A hash becomes one or more changes of the kind kRead. The edits of the first begin with kClear. Each has edits of at
// most api::kHashEditsBytesMax, or a single field.
//
// Others may change a hash while its pages are read, so a field may be newer than the version of its kRead. An edit
// names the final value of its field. So the feed's changes after that version make the hash exact again.
//
// Owned by one loop.
#pragma once

#include <absl/functional/any_invocable.h>

#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "api/feed.h"
#include "api/kv_service.h"

namespace flux::server {

// Keys as changes of the kind kRead, which point into the texts.
struct KeysPage {
  std::deque<std::string> texts;
  std::vector<api::Change> keys;

  std::string_view keep(std::string text) { return texts.emplace_back(std::move(text)); }
};

class HashReader {
 public:
  // `kv` must outlive the reader.
  HashReader(api::KvService& kv, api::KeyspaceRef keyspace) : kv_(kv), keyspace_(keyspace) {}
  ~HashReader() { *alive_ = false; }
  HashReader(const HashReader&) = delete;
  HashReader& operator=(const HashReader&) = delete;

  // Adds a hash to read. Its changes get the key, the versions and the deadline of `read`.
  void add(const api::Change& read);
  bool is_done() const { return hashes_.empty(); }
  // The newest version that a hash had when it was read.
  Version newest() const { return newest_; }

  // Reads the next page of some hashes, and calls `done` later. A hash that is gone is left out. If `kv` denies the
  // read, the fields are unlisted. REQUIRES: !is_done(), and no other call waits.
  using Done = absl::AnyInvocable<void(const Status&, const std::shared_ptr<KeysPage>&)>;
  void next(Done done);

 private:
  struct Hash {
    std::string encoded_key;
    api::Change read;     // without its key
    uint64_t cursor = 0;  // 0: the first page is next
    bool is_read = false;
  };
  void ask(Hash& hash);
  Status take(Hash& hash, const api::ReadReply& reply);
  void add_to_page(const Hash& hash, std::string edits);

  api::KvService& kv_;
  const api::KeyspaceRef keyspace_;
  std::deque<Hash> hashes_;
  Version newest_;
  // Of the call that waits:
  size_t asked_ = 0;
  Status status_;
  std::shared_ptr<KeysPage> page_;
  Done done_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace flux::server
