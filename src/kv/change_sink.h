// A ChangeSink is told of every change to users' data, and of its cause. So the migration logs of shards that move are
// made, and the change feeds.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "api/feed.h"
#include "base/bytes.h"
#include "base/hlc.h"
#include "kv/record_format.h"

namespace flux::kv {

class Draft;

struct Change {
  std::string_view encoded_key;
  const Record* record = nullptr;  // null: the key is deleted
  const Record* old = nullptr;     // the record that is replaced or deleted; null: the key is new
  Version version;                 // of the request that makes the change
  api::ChangeCause cause = api::ChangeCause::kPut;
  std::string_view edits;    // of a collection: api::Change::edits
  std::string_view event;    // api::Change::event
  bool keeps_parts = false;  // of `old`: another key has them now
};

// A change of the parts of a collection. Its head changes, too.
struct PartChange {
  std::string_view encoded_key;  // of the collection
  std::string_view part_key;
  bool is_prefix = false;                 // all parts whose keys begin with `part_key` are erased
  std::optional<std::string_view> value;  // none: the part is erased
  SharedBytes shared = {};                // if not empty, it has the value, and a sink may keep it
};

// Called while a command is applied, before the change is in the draft. May add to the draft, but only to families
// other than kData, kExpiry and kParts. What it does must follow from the log alone.
class ChangeSink {
 public:
  // False spares the calls below.
  bool listens() const { return listens_; }
  // False: Change::edits may be empty.
  virtual bool wants_edits() const { return true; }
  virtual void on_change(Draft& draft, const Change& change) = 0;
  virtual void on_part_change(Draft&, const PartChange&) {}
  // All keys in [low, high) were deleted at once; an empty `high` is no bound.
  virtual void on_clear(Draft& draft, std::string_view low, std::string_view high, Version version) = 0;

 protected:
  ~ChangeSink() = default;
  void set_listens(bool listens) { listens_ = listens; }

 private:
  bool listens_ = false;
};

}  // namespace flux::kv
