// Keeps lists, sets and sorted sets open from one command to the next, with their decoded heads and a few pages
// (docs/design/0030-types.md). Each command still stores its changes, so nothing is lost when a collection is closed.
//
// A collection is recognised by its key and version. So while this object exists, each change of a key must give it a
// new version, as the commands of runs do.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "types/value.h"

namespace flux::types {

class OpenCollections {
 public:
  // The commands on the store use this object until it ends.
  explicit OpenCollections(Store& store) : store_(store), outer_(store.open_collections()) {
    store.set_open_collections(this);
  }
  ~OpenCollections() { store_.set_open_collections(outer_); }
  OpenCollections(const OpenCollections&) = delete;
  OpenCollections& operator=(const OpenCollections&) = delete;

  // As Value::open(), but null unless the collection of this record was kept.
  std::unique_ptr<Value> take(Context& context, std::string_view encoded_key, const Record& record);
  // Keeps a value, if it is worth that and equals the stored one. REQUIRES: its command has succeeded.
  void keep(std::string_view encoded_key, Version version, api::ValueType type, std::unique_ptr<Value> value);

 private:
  struct Kept {
    std::string key;
    Version version;
    std::unique_ptr<Value> collection;  // null: the place is free
  };

  Store& store_;
  OpenCollections* const outer_;
  std::vector<Kept> kept_;
  size_t next_ = 0;  // the place for keep()
};

}  // namespace flux::types
