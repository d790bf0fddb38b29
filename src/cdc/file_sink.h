// Appends the lines of a stream to a file, each change once.
//
// After a crash, what is behind the last mark of the file is cut off, and comes again. So do changes before the mark
// that are later than it says, because other changes were slower. The mark tells where the first of them stands.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <deque>
#include <memory>
#include <string>

#include "cdc/sink.h"

namespace flux::cdc {

class FileSink final : public Sink {
 public:
  FileSink(env::Fs& fs, std::string path) : fs_(fs), path_(std::move(path)) {}

  Result<std::optional<Place>> open() override;
  std::optional<Place> copied_through() const override { return copied_through_; }
  Status write(std::span<const std::string_view> lines) override;
  std::optional<Place> saved() const override { return saved_; }
  Status flush() override;

 private:
  struct Change {
    uint64_t offset;  // of its line
    Version version;
    std::string id;
  };
  // kUnavailable if the path no longer has the lines that were written, as after logrotate.
  Status check_path() const;
  // Whether the file was truncated just before a write, which has then left zeros in place of all earlier lines.
  Result<bool> has_hole() const;
  // Returns the last mark of the copy that was made before the file was truncated; empty if there is no copy.
  Place end_of_copy() const;
  // Appends those lines that are no marks and were not written yet.
  Status append(std::span<const std::string_view> lines);
  Status append_mark(std::string_view line);
  Status append_text(std::string_view text);
  // Remembers a change. Returns whether it was known.
  bool note(std::string_view line, uint64_t offset);
  // Forgets the changes that do not come again after the last mark.
  void forget();

  env::Fs& fs_;
  const std::string path_;
  std::unique_ptr<env::DirLock> lock_;  // of the directory PATH.lock, because a file has none
  std::unique_ptr<env::File> file_;
  uint64_t size_ = 0;
  std::string head_;  // the first bytes of the file, by which a copy is recognized
  std::optional<Place> copied_through_;
  Place place_;  // of the last mark
  Place saved_;  // of the last one that is durable
  // The changes that come again if the stream goes on from the last mark, in the order of the file, and perhaps others.
  std::deque<Change> ahead_;
  absl::flat_hash_set<std::string> ids_;  // theirs
};

}  // namespace flux::cdc
