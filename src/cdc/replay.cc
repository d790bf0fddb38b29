#include "cdc/replay.h"

#include <fmt/core.h>

#include <memory>
#include <string_view>
#include <thread>

#include "base/types.h"
#include "base/values.h"
#include "cdc/lines.h"
#include "cdc/sink.h"

namespace flux::cdc {
namespace {

constexpr size_t kReplayLinesMax = 1'000;
constexpr size_t kReplayBytesMax = 4_MiB;

// Another program may be in the middle of the last line.
constexpr int kLastLineLooks = 20;
constexpr Millis kLastLinePause{50};

// Checks lines, and writes them to the sinks in batches.
class Delivery {
 public:
  explicit Delivery(std::vector<std::unique_ptr<Sink>> sinks) : sinks_(std::move(sinks)) {}

  // kCorruption: the line is no event.
  Status add(std::string_view line) {
    ++number_;
    line = bare(line);
    if (line.empty() || place_in(line)) return {};
    if (const Status parsed = parse_event(line).status(); !parsed.ok()) {
      const bool is_utf16 = number_ == 1 && line.find('\0') != std::string_view::npos;
      return stop(is_utf16 ? "the file is in UTF-16, or binary; save it as UTF-8" : parsed.message());
    }
    lines_.emplace_back(line);
    bytes_ += line.size();
    return lines_.size() < kReplayLinesMax && bytes_ < kReplayBytesMax ? Status() : flush();
  }

  // For the bytes after the last line end. A part of a JSON object is never valid, so valid ones are a whole line.
  static bool is_whole(std::string_view rest) { return bare(rest).empty() || parse_event(bare(rest)).ok(); }
  Status stop_at_incomplete_line() {
    return ++number_, stop("it is incomplete, so the file is cut off or still written");
  }

  Status flush() {
    if (lines_.empty()) return {};
    const size_t count = lines_.size();
    // A file forgets what is behind its last mark.
    lines_.push_back(mark_line("resolved", "", "", ""));
    const std::vector<std::string_view> views(lines_.begin(), lines_.end());
    for (const std::unique_ptr<Sink>& sink : sinks_) {
      FLUX_RETURN_IF_ERROR(sink->write(views));
      FLUX_RETURN_IF_ERROR(sink->flush());
    }
    lines_.clear();
    bytes_ = 0;
    delivered_ += count;
    return {};
  }

  uint64_t delivered() const { return delivered_; }

 private:
  // Removes what editors add: a byte order mark, spaces and a carriage return.
  static std::string_view bare(std::string_view line) {
    return trimmed(line.substr(line.starts_with("\xEF\xBB\xBF") ? 3 : 0));
  }

  Status stop(std::string_view why) {
    FLUX_RETURN_IF_ERROR(flush());
    return {ErrorCode::kCorruption,
            fmt::format("line {}: {}; delivered the {} lines before it", number_, why, delivered_)};
  }

  const std::vector<std::unique_ptr<Sink>> sinks_;
  std::vector<std::string> lines_;
  size_t bytes_ = 0;
  uint64_t number_ = 0;  // of the last line
  uint64_t delivered_ = 0;
};

// Delivers the lines that begin before `size`, so that a file that grows has an end.
Status deliver(const env::File& file, uint64_t size, Delivery& delivery) {
  uint64_t done = 0;
  for (int looks = 0; looks < kLastLineLooks; ++looks, std::this_thread::sleep_for(kLastLinePause)) {
    Status added;
    const auto add = [&](std::string_view line, uint64_t end) {
      added = delivery.add(line);
      done = end;
      return added.ok() && done < size;
    };
    FLUX_RETURN_IF_ERROR(for_each_line(file, done, add));
    if (!added.ok() || done >= size) return added;
    FLUX_TRY(const std::string rest, file.read_at(done, size - done));
    if (Delivery::is_whole(rest)) return delivery.add(rest);
  }
  return delivery.stop_at_incomplete_line();
}

}  // namespace

Result<uint64_t> replay(env::Fs& fs, const std::string& path, const std::vector<std::string>& sinks) {
  FLUX_TRY(const std::unique_ptr<env::File> file, fs.open(path, env::OpenMode::kRead));
  FLUX_TRY(const uint64_t size, file->size());
  std::vector<std::unique_ptr<Sink>> opened;
  for (const std::string& target : sinks) {
    // With a name of its own, it does not disturb the places of other streams.
    FLUX_TRY(std::unique_ptr<Sink> sink, make_sink(fs, {.target = target, .stream = "replay", .epoch = {}}));
    FLUX_RETURN_IF_ERROR(sink->open().status());
    opened.push_back(std::move(sink));
  }
  Delivery delivery(std::move(opened));
  FLUX_RETURN_IF_ERROR(deliver(*file, size, delivery));
  FLUX_RETURN_IF_ERROR(delivery.flush());
  return delivery.delivered();
}

}  // namespace flux::cdc
