// The encoding of a kCommand entry of the log: some requests under one timestamp (docs/formats/commands.md).
//
//   entry    format (1) = 1 | stamp (8): the leader's hybrid time | request... (api/request_codec.h)
//
// Format 0 is the same, and says that cluster version 0 wrote the entry.
#pragma once

#include <string>
#include <string_view>

#include "api/request_codec.h"
#include "base/hlc.h"
#include "base/log_entry.h"
#include "base/status.h"

namespace flux::kv {

inline constexpr size_t kEntryHeaderBytes = 9;

// Begins an entry. Append requests to `out` after it.
void begin_entry(std::string& out);
// Sets the timestamp of an entry that begin_entry() has begun.
void stamp_entry(std::string& entry, Version stamp);

// Marks an entry that cluster version 0 wrote, so that every replica applies it by the rules of that version.
void mark_version_0(Entry& entry);

// Reads the requests of one entry.
class EntryReader {
 public:
  explicit EntryReader(std::string_view entry);

  // kCorruption for a malformed header, kUnsupported for a format of a newer version.
  const Status& status() const { return status_; }
  Version stamp() const { return stamp_; }
  bool is_of_version_0() const { return is_of_version_0_; }
  bool done() const { return rest_.empty(); }
  // Decodes the next request into `request`, whose memory is reused. An error is final: kCorruption, or kUnsupported
  // for an operation this build does not know.
  Status next(api::DecodedRequest& request);

 private:
  std::string_view rest_;
  Version stamp_;
  bool is_of_version_0_ = false;
  Status status_;
};

}  // namespace flux::kv
