#include "engine/snapshot_file.h"

#include <fmt/core.h>

#include "base/codec.h"
#include "base/planted.h"
#include "base/portion.h"

namespace flux::engine {

// --- Writing ---------------------------------------------------------------------------------------------------------

SnapshotWriter::SnapshotWriter(env::Fs* fs, std::string dir, std::string name)
    : fs_(fs), dir_(std::move(dir)), name_(std::move(name)) {}

SnapshotWriter::~SnapshotWriter() {
  if (finished_ || file_ == nullptr) return;
  file_.reset();
  static_cast<void>(fs_->remove(temporary_path()).ok());  // a later create() removes it too
}

std::string SnapshotWriter::temporary_path() const { return dir_ + "/" + name_ + ".tmp"; }

Result<std::unique_ptr<SnapshotWriter>> SnapshotWriter::create(env::Fs& fs, std::string dir, std::string name,
                                                               std::string_view meta) {
  FLUX_RETURN_IF_ERROR(fs.create_dirs(dir));
  std::unique_ptr<SnapshotWriter> writer(new SnapshotWriter(&fs, std::move(dir), std::move(name)));
  FLUX_TRY(const bool left_over, fs.exists(writer->temporary_path()));
  if (left_over) FLUX_RETURN_IF_ERROR(fs.remove(writer->temporary_path()));
  FLUX_TRY(writer->file_, fs.open(writer->temporary_path(), env::OpenMode::kCreate));
  FLUX_RETURN_IF_ERROR(writer->write_frame(FrameKind::kHeader, Family::kData, encode_snapshot_meta(meta)));
  return writer;
}

std::unique_ptr<SnapshotWriter> SnapshotWriter::append_to(std::string& out, std::string_view meta) {
  std::unique_ptr<SnapshotWriter> writer(new SnapshotWriter(nullptr, {}, {}));
  writer->out_ = &out;
  const Status written = writer->write_frame(FrameKind::kHeader, Family::kData, encode_snapshot_meta(meta));
  FLUX_CHECK(written.ok());
  return writer;
}

Status SnapshotWriter::add(Family family, std::string_view key, std::string_view value) {
  FLUX_CHECK(!finished_);
  if (is_planted("snapshot_without_sessions") && family == Family::kSession) return {};
  if (family != family_) {
    FLUX_CHECK(family > family_);
    FLUX_RETURN_IF_ERROR(close_chunk());
    family_ = family;
    last_key_.clear();
  } else {
    FLUX_DCHECK(info_.records[static_cast<size_t>(family)] == 0 || key > last_key_);
  }
#ifdef FLUX_DCHECK_ON
  last_key_ = key;
#endif
  Encoder encoder(chunk_);
  encoder.bytes(key);
  chunk_records_ += 1;
  info_.records[static_cast<size_t>(family)] += 1;
  info_.content_bytes += key.size() + value.size();
  // A large value ends its chunk anyway. Two copies of it would take the memory that large requests wait for.
  if (value.size() >= kChunkBytes) return encoder.varint(value.size()), close_chunk(value);
  encoder.bytes(value);
  return chunk_.size() >= portion(kChunkBytes, 256) ? close_chunk() : Status();
}

Status SnapshotWriter::close_chunk(std::string_view tail) {
  if (chunk_records_ == 0) return {};
  FLUX_RETURN_IF_ERROR(write_frame(FrameKind::kChunk, family_, chunk_, tail));
  info_.chunks += 1;
  chunk_.clear();
  chunk_records_ = 0;
  return {};
}

Status SnapshotWriter::write_frame(FrameKind kind, Family family, std::string_view payload, std::string_view tail) {
  FrameHeader header{.kind = kind,
                     .family = family,
                     .number = next_number_++,
                     .record_count = kind == FrameKind::kChunk ? chunk_records_ : 0,
                     .previous_crc = previous_crc_};
  FLUX_RETURN_IF_ERROR(write(encode_frame(header, payload, tail)));
  previous_crc_ = header.crc;
  return tail.empty() ? Status() : write(tail);
}

Status SnapshotWriter::write(std::string_view bytes) {
  if (out_ != nullptr) out_->append(bytes);
  if (out_ == nullptr) FLUX_RETURN_IF_ERROR(file_->write_at(info_.file_bytes, bytes));
  info_.file_bytes += bytes.size();
  return {};
}

Result<SnapshotInfo> SnapshotWriter::finish() {
  FLUX_CHECK(!finished_);
  FLUX_RETURN_IF_ERROR(close_chunk());
  FLUX_RETURN_IF_ERROR(write_frame(FrameKind::kFooter, Family::kData, encode_snapshot_footer(info_)));
  info_.checksum = previous_crc_;
  if (out_ != nullptr) return finished_ = true, info_;
  FLUX_RETURN_IF_ERROR(file_->sync());
  FLUX_RETURN_IF_ERROR(fs_->rename(temporary_path(), dir_ + "/" + name_));
  finished_ = true;
  FLUX_RETURN_IF_ERROR(fs_->sync_dir(dir_));
  return info_;
}

Result<bool> SnapshotSave::step(size_t bytes) {
  for (size_t added = 0; added < bytes;) {
    if (it_ == nullptr) {
      if (next_family_ == kFamilyCount) return true;
      it_ = snapshot_.all_of(kFamilies[next_family_++]);
    }
    if (!it_->valid()) {
      FLUX_RETURN_IF_ERROR(it_->status());
      it_.reset();
      continue;
    }
    FLUX_RETURN_IF_ERROR(writer_.add(kFamilies[next_family_ - 1], it_->key(), it_->value()));
    added += it_->key().size() + it_->value().size() + 2;
    it_->next();
  }
  return false;
}

Result<SnapshotInfo> save_snapshot(const SnapshotSource& snapshot, env::Fs& fs, std::string dir, std::string name,
                                   std::string_view meta) {
  FLUX_TRY(const std::unique_ptr<SnapshotWriter> writer,
           SnapshotWriter::create(fs, std::move(dir), std::move(name), meta));
  SnapshotSave save(snapshot, *writer);
  for (;;) {
    FLUX_TRY(const bool done, save.step(1_MiB));
    if (done) return writer->finish();
  }
}

// --- Reading ---------------------------------------------------------------------------------------------------------

Result<std::unique_ptr<SnapshotReader>> SnapshotReader::open_unverified(env::Fs& fs, const std::string& path) {
  FLUX_TRY(std::unique_ptr<env::File> file, fs.open(path, env::OpenMode::kRead));
  return open_unverified(std::move(file), path);
}

Result<std::unique_ptr<SnapshotReader>> SnapshotReader::open_unverified(std::unique_ptr<env::File> file,
                                                                        std::string name) {
  std::unique_ptr<SnapshotReader> reader(new SnapshotReader(std::move(name), std::move(file)));
  FLUX_TRY(const FrameHeader header, reader->read_frame());
  if (header.kind != FrameKind::kHeader) return reader->corrupt("no header");
  FLUX_TRY(reader->meta_, decode_snapshot_meta(reader->chunk_));
  reader->first_chunk_ = reader->at_;
  reader->rewind();
  return reader;
}

Result<std::unique_ptr<SnapshotReader>> SnapshotReader::open(env::Fs& fs, const std::string& path) {
  FLUX_TRY(std::unique_ptr<SnapshotReader> reader, open_unverified(fs, path));
  FLUX_RETURN_IF_ERROR(reader->verify());
  return reader;
}

Status SnapshotReader::verify() {
  rewind();
  Record record;
  while (!verified_) FLUX_RETURN_IF_ERROR(next(record).status());
  rewind();
  return {};
}

void SnapshotReader::rewind() {
  at_ = first_chunk_;
  chunk_at_ = chunk_.size();
  records_left_ = 0;
  family_ = Family::kData;
  last_key_.reset();
  seen_ = {};
  at_end_ = false;
}

Status SnapshotReader::corrupt(std::string_view what) const {
  return Status(ErrorCode::kCorruption, fmt::format("snapshot {}: {} at byte {}", path_, what, at_.offset));
}

Result<FrameHeader> SnapshotReader::read_frame() {
  FLUX_TRY(const std::string bytes, file_->read_at(at_.offset, kFrameHeaderBytes));
  const std::optional<FrameHeader> header = decode_frame_header(bytes);
  if (!header) return corrupt("no frame");
  FLUX_RETURN_IF_ERROR(file_->read_at(at_.offset + kFrameHeaderBytes, header->payload_bytes, chunk_));
  if (chunk_.size() != header->payload_bytes) return corrupt("the file ends");
  if (!frame_crc_matches(bytes, chunk_)) return corrupt("a checksum differs");
  if (header->number != at_.number || header->previous_crc != at_.previous_crc) return corrupt("a frame out of order");
  at_ = {.offset = at_.offset + kFrameHeaderBytes + chunk_.size(),
         .number = header->number + 1,
         .previous_crc = header->crc};
  return *header;
}

Result<bool> SnapshotReader::next(Record& record) {
  while (chunk_at_ == chunk_.size()) {
    if (at_end_) return false;
    if (records_left_ != 0) return corrupt("a malformed chunk");
    if (last_key_) last_key_ = kept_key_ = *last_key_;  // the next frame replaces the chunk
    FLUX_TRY(const FrameHeader frame, read_frame());
    FLUX_RETURN_IF_ERROR(frame.kind == FrameKind::kFooter ? finish(frame) : begin_chunk(frame));
  }
  Decoder decoder(std::string_view(chunk_).substr(chunk_at_));
  record = {.family = family_, .key = decoder.bytes(), .value = {}};
  record.value = decoder.bytes();
  if (!decoder.ok() || records_left_ == 0) return corrupt("a malformed chunk");
  if (last_key_ && record.key <= *last_key_) return corrupt("records out of order");
  last_key_ = record.key;
  records_left_ -= 1;
  chunk_at_ = chunk_.size() - decoder.remaining();
  seen_.content_bytes += record.key.size() + record.value.size();
  return true;
}

Status SnapshotReader::begin_chunk(const FrameHeader& frame) {
  if (frame.kind != FrameKind::kChunk) return corrupt("a second header");
  if (frame.family < family_) return corrupt("records out of order");
  if (frame.family > family_) last_key_.reset();
  family_ = frame.family;
  chunk_at_ = 0;
  records_left_ = frame.record_count;
  seen_.chunks += 1;
  seen_.records[static_cast<size_t>(family_)] += frame.record_count;
  return {};
}

Status SnapshotReader::finish(const FrameHeader& footer) {
  FLUX_TRY(info_, decode_snapshot_footer(chunk_));
  FLUX_TRY(const uint64_t size, file_->size());
  if (at_.offset != size) return corrupt("bytes after the end");
  info_.checksum = seen_.checksum = footer.crc;
  info_.file_bytes = seen_.file_bytes = size;
  if (info_ != seen_) return corrupt("the footer does not match the contents");
  chunk_at_ = chunk_.size();
  at_end_ = verified_ = true;
  return {};
}

}  // namespace flux::engine
