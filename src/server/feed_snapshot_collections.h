// Reads the elements of collections for a feed that begins with all keys (server/feed_snapshot.h).
//
// A collection becomes one or more changes of the kind kRead. The edits of the first begin with kClear. Each has edits
// of at most api::kHashEditsBytesMax, or a single element.
//
// Others may change a collection while its pages are read, so an element may be newer than the version of its kRead. An
// edit names the final state of its element. So the feed's changes after that version make the collection exact again.
//
// The edits of a list must be applied exactly once. So all pages of a list have one version, and Change::previous is
// not before that version: the watcher skips the changes up to it. A list that changes between its pages begins again.
// After a few attempts it is unlisted.
//
// Owned by one loop.
#pragma once

#include <absl/functional/any_invocable.h>

#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "api/elements.h"
#include "api/feed.h"
#include "api/kv_service.h"
#include "base/lifetime.h"

namespace flux::server {

// Keys as changes of the kind kRead, which point into the texts.
struct KeysPage {
  std::deque<std::string> texts;
  std::vector<api::Change> keys;

  std::string_view keep(std::string text) { return texts.emplace_back(std::move(text)); }
};

class CollectionReader {
 public:
  // `kv` must outlive the reader.
  CollectionReader(api::KvService& kv, api::KeyspaceRef keyspace) : kv_(kv), keyspace_(keyspace) {}

  // Adds a collection to read. Its changes get the key, the type, the versions and the deadline of `read`.
  void add(const api::Change& read);
  bool is_done() const { return collections_.empty(); }
  // The newest version that a collection had when it was read.
  Version newest() const { return newest_; }

  // Reads the next page of some collections, and calls `done` later. A collection that is gone is left out. If `kv`
  // denies the read, the elements are unlisted. REQUIRES: !is_done(), and no other call waits.
  using Done = absl::AnyInvocable<void(const Status&, const std::shared_ptr<KeysPage>&)>;
  void next(Done done);

 private:
  struct Collection {
    std::string encoded_key;
    api::Change read;    // without its key
    std::string cursor;  // empty: the first page is next
    bool is_read = false;
    // Only a list uses these members:
    Version version;        // of the pages so far
    uint64_t elements = 0;  // in those pages
    int attempts = 0;
  };
  void ask(Collection& collection);
  Status take(Collection& collection, const api::ReadReply& reply);
  // Returns false if the page does not continue the earlier ones.
  bool follow_list(Collection& list, Version version);
  // `strings`: a cursor, then contents.
  Status add_elements(Collection& collection, const api::Strings& strings);
  void give_up(Collection& collection);
  void add_to_page(const Collection& collection, std::string edits);

  api::KvService& kv_;
  const api::KeyspaceRef keyspace_;
  std::deque<Collection> collections_;
  Version newest_;
  // These members belong to the call that waits:
  size_t asked_ = 0;
  Status status_;
  std::shared_ptr<KeysPage> page_;
  Done done_;
  Lifetime lifetime_;
};

}  // namespace flux::server
