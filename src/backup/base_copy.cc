#include "backup/base_copy.h"

#include <fmt/core.h>
#include <unistd.h>

#include "base/portion.h"
#include "engine/snapshot_format.h"

namespace flux::backup {

Result<BaseCopy::Step> BaseCopy::step() {
  const api::BackupCall read = api::ReadBase{.node = base_.node, .id = base_.id, .offset = bytes()};
  FLUX_TRY(const std::string fetched, connection_.call(api::Tool::kBackup, write_fields(read)));
  if (fetched.empty()) return Step::kWaits;
  if (buffer_.empty()) buffer_.reserve(std::min<uint64_t>(base_.bytes, kPieceBytes) + 2 * fetched.size());
  buffer_ += fetched;
  while (buffer_.size() - checked_ >= engine::kFrameHeaderBytes) {
    const std::string_view header_bytes = std::string_view(buffer_).substr(checked_, engine::kFrameHeaderBytes);
    const std::string_view rest = std::string_view(buffer_).substr(checked_ + engine::kFrameHeaderBytes);
    const std::optional<engine::FrameHeader> header = engine::decode_frame_header(header_bytes);
    const bool is_frame = header && header->payload_bytes <= kContentsBytesMax - 2 * kPieceBytes;
    if (is_frame && rest.size() < header->payload_bytes) break;
    if (!is_frame || !engine::frame_crc_matches(header_bytes, rest.substr(0, header->payload_bytes))) {
      return Status(ErrorCode::kNotFound,
                    fmt::format("the snapshot of node {} is damaged at byte {}", base_.node, begin_ + checked_));
    }
    checked_ += engine::kFrameHeaderBytes + header->payload_bytes;
    const bool is_last = header->kind == engine::FrameKind::kFooter;
    if (is_last || checked_ >= portion(kPieceBytes)) FLUX_RETURN_IF_ERROR(store_checked());
    if (!is_last) continue;
    FLUX_RETURN_IF_ERROR(await_stored());
    buffer_.clear();
    return Step::kFinished;
  }
  return Step::kGoesOn;
}

Status BaseCopy::store_checked() {
  FLUX_RETURN_IF_ERROR(await_stored());
  std::string rest = buffer_.substr(checked_);
  buffer_.resize(checked_);
  storing_at_ = begin_;
  begin_ += std::exchange(checked_, 0);
  storing_ = std::async(repository_.launch(), [this, offset = storing_at_, piece = std::move(buffer_)] {
    // The machine may also run a node, whose clients come first. On Linux this affects only the thread.
    if (repository_.launch() == std::launch::async) std::ignore = ::nice(kNiceness);
    return repository_.put(piece_name(base_, offset), piece);
  });
  buffer_ = std::move(rest);
  if (begin_ < base_.bytes) buffer_.reserve(portion(kPieceBytes) * 3 / 2);
  return {};
}

Status BaseCopy::await_stored() {
  Status status = storing_.valid() ? storing_.get() : Status();
  if (status.ok()) return status;
  begin_ = storing_at_;
  buffer_.clear();
  checked_ = 0;
  return status;
}

}  // namespace flux::backup
