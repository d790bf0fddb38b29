#include "cdc/leftovers.h"

#include <array>

#include "base/log.h"
#include "cdc/lines.h"

namespace flux::cdc {
namespace {

// Whether the sink would refuse the same lines again.
bool is_refusal(const Status& status) {
  return status.code() == ErrorCode::kTooLarge || status.code() == ErrorCode::kCorruption;
}

}  // namespace

Leftovers::Leftovers(env::Fs& fs, std::string path) : fs_(fs), path_(std::move(path)) {
  const Result<std::unique_ptr<env::File>> file = fs_.open(path_, env::OpenMode::kRead);
  if (!file.ok()) return;
  const Status status = for_each_line(**file, 0, [this](std::string_view, uint64_t) {
    ++count_;
    return true;
  });
  if (!status.ok()) log::warn("{}: {}", path_, status.message());
}

Status Leftovers::write(Sink& sink, std::span<const std::string_view> lines) {
  const Status status = sink.write(lines);
  if (!is_refusal(status)) return status;
  if (lines.size() == 1) {
    FLUX_RETURN_IF_ERROR(keep(lines[0], status));
    if (status.code() != ErrorCode::kTooLarge || !parse_event(lines[0]).ok()) return {};
    const std::string shorter = without_values(lines[0]);
    const Status rest = sink.write(std::array{std::string_view(shorter)});
    return is_refusal(rest) ? Status() : rest;
  }
  FLUX_RETURN_IF_ERROR(write(sink, lines.first(lines.size() / 2)));
  return write(sink, lines.subspan(lines.size() / 2));
}

Status Leftovers::keep(std::string_view line, const Status& why) {
  FLUX_RETURN_IF_ERROR(fs_.create_dirs(path_.substr(0, path_.rfind('/'))));
  FLUX_TRY(const std::unique_ptr<env::File> file, open_or_create(fs_, path_));
  FLUX_TRY(const uint64_t size, file->size());
  FLUX_RETURN_IF_ERROR(file->write_at(size, std::string(line) + "\n"));
  FLUX_RETURN_IF_ERROR(file->sync());
  log::error("{} -> the change of {} bytes is kept in {}", why.message(), line.size(), path_);
  ++count_;
  return {};
}

}  // namespace flux::cdc
