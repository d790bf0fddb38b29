#include "cdc/sink_worker.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "base/log.h"

namespace flux::cdc {
namespace {

// The largest batch for a sink.
constexpr size_t kBatchLinesMax = 4'000;
constexpr size_t kBatchBytesMax = 4_MiB;

constexpr std::chrono::milliseconds kPauseMin(500);
constexpr std::chrono::milliseconds kPauseMax(15'000);

}  // namespace

SinkWorker::SinkWorker(env::Fs& fs, std::unique_ptr<Journal::Reader> reader, std::unique_ptr<Sink> sink,
                       Options options, Events events)
    : sink_(std::move(sink)),
      options_(std::move(options)),
      events_(std::move(events)),
      reader_(std::move(reader)),
      leftovers_(fs, options_.too_large) {
  report_.place = options_.known;
  thread_ = std::thread([this] { run(); });
}

SinkWorker::~SinkWorker() {
  if (thread_.joinable()) stop({});
}

void SinkWorker::stop(std::chrono::steady_clock::time_point deadline) {
  {
    std::unique_lock lock(mutex_);
    stopping_ = true;
    changed_.notify_all();
    if (!changed_.wait_until(lock, deadline, [this] { return ended_; })) {
      log::warn("{} takes too long -> interrupted; what is missing follows after the next start", name());
    }
  }
  sink_->interrupt();
  thread_.join();
}

SinkWorker::Report SinkWorker::report() const {
  const std::lock_guard lock(mutex_);
  Report report = report_;
  report.too_large = leftovers_.count();
  return report;
}

void SinkWorker::set_working(bool on) {
  const std::lock_guard lock(mutex_);
  working_since_.reset();
  if (on) working_since_ = std::chrono::steady_clock::now();
}

void SinkWorker::look_for_silence() {
  constexpr std::chrono::seconds kSilenceMax(30);
  {
    const std::lock_guard lock(mutex_);
    const bool is_silent = working_since_ && std::chrono::steady_clock::now() - *working_since_ > kSilenceMax;
    if (!is_silent || !report_.problem.empty()) return;
  }
  set_problem(Status(ErrorCode::kTimeout, name() + " has taken nothing for 30 seconds"));
}

void SinkWorker::pause(bool on) {
  const std::lock_guard lock(mutex_);
  paused_ = on;
  changed_.notify_all();
}

bool SinkWorker::wait_while_paused() {
  std::unique_lock lock(mutex_);
  if (paused_) working_since_.reset();
  changed_.wait(lock, [this] { return stopping_ || !paused_; });
  return !stopping_;
}

void SinkWorker::run() {
  std::chrono::milliseconds pause = kPauseMin;
  while (true) {
    const uint64_t before = report().lines;
    const Status status = deliver();
    if (status.ok()) break;
    if (status.code() == ErrorCode::kPrecondition) {
      events_.lost(status);
      break;
    }
    set_problem(status);
    if (report().lines != before) pause = kPauseMin;
    std::unique_lock lock(mutex_);
    if (changed_.wait_for(lock, pause, [this] { return stopping_; })) break;
    pause = std::min(pause * 2, kPauseMax);
  }
  const std::lock_guard lock(mutex_);
  ended_ = true;
  changed_.notify_all();
}

void SinkWorker::set_problem(const Status& status) {
  const std::string problem = status.ok() ? std::string() : status.message();
  const std::lock_guard lock(mutex_);
  if (problem == report_.problem) return;
  if (problem.empty()) log::info("{} goes on", name());
  if (!problem.empty()) log::error("{} -> the changes wait in the journal", problem);
  report_.problem = problem;
}

Result<SinkWorker::BeforeKeys> SinkWorker::seek_after_rotation() {
  const std::optional<Place> copied = sink_->copied_through();
  // Without a copy, no change of the truncated file is known to be kept.
  if (!copied || !copied->empty()) file_begin_ = copied.value_or(report().place);
  {
    const std::lock_guard lock(mutex_);
    if (!file_begin_.empty()) report_.place = file_begin_;
  }
  FLUX_TRY(const bool is_covered, reader_->seek_or_rewind(file_begin_));
  if (!is_covered) {
    log::warn("{}: the journal does not reach back to where the old file is known to end -> changes may be missing",
              name());
  }
  if (!events_.needs_all_keys || (is_covered && file_begin_.empty())) return BeforeKeys::kEverything;
  log::info("{}: a new file begins -> all keys are read", name());
  events_.needs_all_keys();
  return BeforeKeys::kChanges;
}

Result<SinkWorker::BeforeKeys> SinkWorker::seek(const std::optional<Place>& own) {
  if (options_.is_file && own && own->empty() && !report().place.empty()) return seek_after_rotation();
  if (events_.needs_all_keys) {
    FLUX_TRY(const bool is_covered, reader_->seek_or_rewind(own.value_or(report().place)));
    if (is_covered) return BeforeKeys::kEverything;
    FLUX_TRY(const bool goes_on, reader_->seek(report().place));
    log::info("{}: the journal does not begin where the sink has ended -> all keys are read", name());
    events_.needs_all_keys();
    return goes_on ? BeforeKeys::kChanges : BeforeKeys::kNothing;
  }
  // A sink that has lost its contents goes on where it has ended.
  const Place place = own && !own->empty() ? *own : report().place;
  FLUX_TRY(const bool is_covered, reader_->seek_or_rewind(place));
  if (!is_covered && !place.empty()) {
    log::warn(
        "{}: the journal does not reach back to where the sink has ended -> changes may be missing; "
        "'fluxctl stream snapshot' sends all keys again",
        name());
  }
  return BeforeKeys::kEverything;
}

Status SinkWorker::deliver() {
  if (!wait_while_paused()) return {};
  set_working(true);
  FLUX_TRY(const std::optional<Place> own, sink_->open());
  FLUX_TRY(BeforeKeys before_keys, seek(own));
  note_saved();
  if (!reader_->has_more()) set_problem({});
  while (wait_while_paused()) {
    set_working(false);
    FLUX_TRY(std::vector<std::string_view> lines, reader_->next(kBatchLinesMax, kBatchBytesMax));
    if (lines.empty()) break;
    if (before_keys != BeforeKeys::kEverything) {
      const auto keys = std::ranges::find_if(
          lines, [](std::string_view line) { return is_before_all_keys(place_in(line).value_or("")); });
      const auto is_unwanted = [&](std::string_view line) {
        return before_keys == BeforeKeys::kNothing || place_in(line);
      };
      const auto wanted_end = std::remove_if(lines.begin(), keys, is_unwanted);
      if (keys != lines.end()) before_keys = BeforeKeys::kEverything;
      lines.erase(wanted_end, keys);
      if (lines.empty()) continue;
    }
    set_working(true);
    FLUX_RETURN_IF_ERROR(leftovers_.write(*sink_, lines));
    if (!reader_->has_more()) FLUX_RETURN_IF_ERROR(sink_->flush());
    set_problem({});
    note_saved();
    const std::lock_guard lock(mutex_);
    report_.lines += lines.size();
  }
  const Status status = sink_->flush();
  note_saved();
  return status;
}

void SinkWorker::note_saved() {
  const std::optional<Place> place = sink_->saved();
  // Until a new file has a mark, the end of the old one stays the place to go on from.
  if (!place || (place->empty() && (options_.is_file || !events_.needs_all_keys))) return;
  reader_->release(*place);
  const std::lock_guard lock(mutex_);
  report_.place = *place;
}

}  // namespace flux::cdc
