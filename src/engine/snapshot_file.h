// Snapshots as files. A file is written under a temporary name, and renamed when it is complete and synced, so a crash
// leaves the old file or the new one. Every byte is verified before any of them counts. Peers are sent the same bytes.
#pragma once

#include <memory>
#include <string>

#include "engine/engine.h"
#include "engine/snapshot_format.h"
#include "env/fs.h"

namespace flux::engine {

// Not thread-safe. If destroyed before finish() has succeeded, removes what it wrote.
class SnapshotWriter {
 public:
  // Creates the file `dir`/`name`. `meta` is opaque; the reader returns it. Errors of all calls: kNoSpace, kIo.
  static Result<std::unique_ptr<SnapshotWriter>> create(env::Fs& fs, std::string dir, std::string name,
                                                        std::string_view meta);
  // Appends the bytes of such a file to `out` instead. The caller may empty `out` between calls.
  static std::unique_ptr<SnapshotWriter> append_to(std::string& out, std::string_view meta);
  ~SnapshotWriter();
  SnapshotWriter(const SnapshotWriter&) = delete;
  SnapshotWriter& operator=(const SnapshotWriter&) = delete;

  // REQUIRES: families ascend, and keys ascend within each family.
  Status add(Family family, std::string_view key, std::string_view value);
  // Completes the file, and makes it durable under its name. Nothing may be added afterwards.
  Result<SnapshotInfo> finish();

 private:
  SnapshotWriter(env::Fs* fs, std::string dir, std::string name);
  Status write_frame(FrameKind kind, Family family, std::string_view payload, std::string_view tail = {});
  Status write(std::string_view bytes);
  // `tail`: the last bytes of the chunk, which chunk_ lacks.
  Status close_chunk(std::string_view tail = {});
  std::string temporary_path() const;

  env::Fs* const fs_;  // null: the bytes go to out_
  std::string* out_ = nullptr;
  const std::string dir_;
  const std::string name_;
  std::unique_ptr<env::File> file_;
  std::string chunk_;
  std::string last_key_;
  Family family_ = Family::kData;
  uint32_t chunk_records_ = 0;
  uint32_t next_number_ = 0;
  uint32_t previous_crc_ = 0;
  SnapshotInfo info_;
  bool finished_ = false;
};

// Not thread-safe.
class SnapshotReader {
 public:
  // Opens a file and reads its meta data. Errors of all calls: kCorruption: a byte is wrong, missing or too many, and
  // no part of the file may be used. kUnsupported: a newer format. kNotFound, kIo.
  static Result<std::unique_ptr<SnapshotReader>> open_unverified(env::Fs& fs, const std::string& path);
  // The same for a file that is open. `name` is for messages.
  static Result<std::unique_ptr<SnapshotReader>> open_unverified(std::unique_ptr<env::File> file, std::string name);
  // Opens a file and verifies it.
  static Result<std::unique_ptr<SnapshotReader>> open(env::Fs& fs, const std::string& path);
  // Reads the whole file, unless that was done before, and starts again at the first record.
  Status verify();

  const std::string& meta() const { return meta_; }
  // REQUIRES: the file is verified.
  const SnapshotInfo& info() const { return info_; }

  struct Record {
    Family family;
    std::string_view key;
    std::string_view value;
  };
  // Reads the next record, which is valid until the next call. Returns false at the end, when every byte has been
  // checked. Also a file that is verified may be damaged since.
  Result<bool> next(Record& record);
  // Starts again at the first record.
  void rewind();

 private:
  // The next frame: its offset, and what it must say.
  struct Place {
    uint64_t offset = 0;
    uint32_t number = 0;
    uint32_t previous_crc = 0;
  };

  SnapshotReader(std::string path, std::unique_ptr<env::File> file) : path_(std::move(path)), file_(std::move(file)) {}
  // Reads the next frame and its payload into chunk_, and checks that it follows the frame before.
  Result<FrameHeader> read_frame();
  Status begin_chunk(const FrameHeader& frame);
  Status finish(const FrameHeader& footer);
  Status corrupt(std::string_view what) const;

  const std::string path_;
  const std::unique_ptr<env::File> file_;
  std::string meta_;
  SnapshotInfo info_;
  bool verified_ = false;
  Place first_chunk_;
  // The reading position.
  Place at_;
  std::string chunk_;
  size_t chunk_at_ = 0;
  uint32_t records_left_ = 0;  // in the chunk
  Family family_ = Family::kData;
  std::optional<std::string_view> last_key_;  // of the same family; points into chunk_ or kept_key_
  std::string kept_key_;
  SnapshotInfo seen_;  // what was read so far; the footer must say the same
  bool at_end_ = false;
};

// Writes a snapshot in pieces, so that a loop can do other work between them. `snapshot` and `writer` must outlive this
// object.
class SnapshotSave {
 public:
  SnapshotSave(const SnapshotSource& snapshot, SnapshotWriter& writer) : snapshot_(snapshot), writer_(writer) {}

  // Adds about `bytes` more. Returns true when everything is added; then call finish() on the writer.
  Result<bool> step(size_t bytes);

 private:
  const SnapshotSource& snapshot_;
  SnapshotWriter& writer_;
  size_t next_family_ = 0;
  std::unique_ptr<Iterator> it_;
};

// Saves the whole snapshot at once.
Result<SnapshotInfo> save_snapshot(const SnapshotSource& snapshot, env::Fs& fs, std::string dir, std::string name,
                                   std::string_view meta);

}  // namespace flux::engine
