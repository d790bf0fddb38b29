#include "cdc/replay.h"

#include <memory>
#include <string_view>

#include "base/types.h"
#include "cdc/lines.h"
#include "cdc/sink.h"

namespace flux::cdc {
namespace {

constexpr size_t kReplayLinesMax = 1'000;
constexpr size_t kReplayBytesMax = 4_MiB;

// Writes the lines, and empties them.
Status write(std::vector<std::unique_ptr<Sink>>& sinks, std::vector<std::string>& lines) {
  // A file forgets what is behind its last mark.
  lines.push_back(mark_line("resolved", "", "", ""));
  const std::vector<std::string_view> views(lines.begin(), lines.end());
  for (const std::unique_ptr<Sink>& sink : sinks) {
    FLUX_RETURN_IF_ERROR(sink->write(views));
    FLUX_RETURN_IF_ERROR(sink->flush());
  }
  lines.clear();
  return {};
}

}  // namespace

Result<uint64_t> replay(env::Fs& fs, const std::string& path, const std::vector<std::string>& sinks) {
  FLUX_TRY(const std::unique_ptr<env::File> file, fs.open(path, env::OpenMode::kRead));
  std::vector<std::unique_ptr<Sink>> opened;
  for (const std::string& target : sinks) {
    // With a name of its own, it does not disturb the places of other streams.
    FLUX_TRY(std::unique_ptr<Sink> sink, make_sink(fs, {.target = target, .stream = "replay", .epoch = {}}));
    FLUX_RETURN_IF_ERROR(sink->open().status());
    opened.push_back(std::move(sink));
  }
  std::vector<std::string> lines;
  size_t bytes = 0;
  uint64_t count = 0;
  Status status;
  FLUX_RETURN_IF_ERROR(for_each_line(*file, 0, [&](std::string_view line, uint64_t) {
    if (place_in(line)) return true;
    status = parse_event(line).status();
    if (!status.ok()) return false;
    lines.emplace_back(line);
    bytes += line.size();
    ++count;
    if (lines.size() < kReplayLinesMax && bytes < kReplayBytesMax) return true;
    bytes = 0;
    status = write(opened, lines);
    return status.ok();
  }));
  if (status.ok() && !lines.empty()) status = write(opened, lines);
  if (!status.ok()) return status;
  return count;
}

}  // namespace flux::cdc
