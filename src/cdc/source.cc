#include "cdc/source.h"

#include <fmt/core.h>

#include <algorithm>
#include <boost/json.hpp>
#include <utility>

#include "base/log.h"

namespace flux::cdc {
namespace {

constexpr Micros kPause = Millis(500);

std::string field(std::string_view data, std::string_view name) {
  boost::system::error_code error;
  const boost::json::value parsed = boost::json::parse(boost::json::string_view(data.data(), data.size()), error);
  if (error || !parsed.is_object()) return {};
  const boost::json::value* const found = parsed.get_object().if_contains(name);
  return found != nullptr && found->is_string() ? std::string(found->get_string()) : std::string();
}

// For a place of an earlier timeline, any other number makes the node tell of the gap.
std::optional<uint64_t> timeline_at(const Place& place, const std::optional<StreamTimeline>& known) {
  if (!known || place.empty()) return std::nullopt;
  return version_of(place) > known->since ? known->number : known->number + 1;
}

}  // namespace

Source::Source(Cluster cluster, std::string keyspace, Journal& journal, std::optional<StreamTimeline> timeline,
               std::function<void(const Status&)> failed)
    : cluster_(std::move(cluster)),
      keyspace_(std::move(keyspace)),
      journal_(journal),
      failed_(std::move(failed)),
      timeline_at_end_(timeline_at(journal.end(), timeline)),
      timeline_(timeline),
      thread_([this] { run(); }) {}

void Source::stop() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  interrupt();
  if (thread_.joinable()) thread_.join();
}

void Source::interrupt() {
  const std::lock_guard lock(mutex_);
  if (connection_ != nullptr) connection_->interrupt();
  changed_.notify_all();
}

void Source::read_all_keys() {
  {
    const std::lock_guard lock(mutex_);
    wants_all_keys_ = true;
  }
  interrupt();
}

void Source::pause(bool on) {
  {
    const std::lock_guard lock(mutex_);
    if (std::exchange(paused_, on) == on) return;
  }
  interrupt();
}

std::string Source::problem() const {
  const std::lock_guard lock(mutex_);
  return problem_;
}

std::optional<StreamTimeline> Source::timeline() const {
  const std::lock_guard lock(mutex_);
  return timeline_;
}

void Source::note_timeline(const client::WatchEvent& mark, Version before) {
  if (!mark.timeline) return;
  timeline_at_end_ = mark.timeline;
  const std::lock_guard lock(mutex_);
  if (timeline_ && timeline_->number == *mark.timeline) return;
  timeline_ = {.number = *mark.timeline,
               .since = timeline_ ? std::max(before + 1, version_of(mark.id)) - 1 : Version()};
}

void Source::set_problem(std::string problem) {
  const std::lock_guard lock(mutex_);
  if (problem == problem_) return;
  if (!problem.empty()) log::warn("{} -> trying again", problem);
  if (problem.empty()) log::info("the changes come again");
  problem_ = std::move(problem);
}

void Source::wait(Micros time) {
  std::unique_lock lock(mutex_);
  changed_.wait_for(lock, time, [this] { return stopping_; });
}

void Source::run() {
  for (size_t attempt = 0;; ++attempt) {
    {
      std::unique_lock lock(mutex_);
      changed_.wait(lock, [this] { return stopping_ || !paused_; });
      if (stopping_) return;
    }
    const std::vector<env::Address> nodes = cluster_.all_nodes();
    const env::Address& node = nodes[attempt % nodes.size()];
    const Status status = follow(node);
    if (status.ok() || status.code() == ErrorCode::kCancelled) continue;
    const bool is_final = status.code() == ErrorCode::kIo || status.code() == ErrorCode::kCorruption;
    if (is_final) return failed_(status);
    // One node that is away is no problem yet.
    if (attempt % nodes.size() == nodes.size() - 1) {
      const std::string name = node.to_string();
      set_problem(status.message().starts_with(name) ? status.message() : name + ": " + status.message());
      wait(kPause);
    }
  }
}

Status Source::note_wish() {
  {
    const std::lock_guard lock(mutex_);
    if (!std::exchange(wants_all_keys_, false)) return {};
  }
  const Place place = with_all_keys(journal_.end());
  if (place.empty()) return {};  // the stream begins with them
  const Status status = journal_.append(mark_line("progress", place, keyspace_, "") + "\n");
  const std::lock_guard lock(mutex_);
  wants_all_keys_ = wants_all_keys_ || !status.ok();
  return status;
}

Status Source::follow(const env::Address& node) {
  if (journal_.is_full()) {
    log::warn("the journal has {} bytes, its limit -> the stream waits until the sinks have caught up",
              journal_.bytes());
    journal_.wait_for_room();
  }
  FLUX_RETURN_IF_ERROR(note_wish());
  const client::WatchRequest request{
      .keyspace = keyspace_, .from = journal_.end(), .snapshot = true, .timeline = timeline_at_end_};
  FLUX_TRY(std::unique_ptr<client::WatchConnection> opened,
           client::WatchConnection::open(*cluster_.network, node, cluster_.login, request));
  const std::shared_ptr<client::WatchConnection> connection = std::move(opened);
  {
    const std::lock_guard lock(mutex_);
    if (stopping_ || paused_ || wants_all_keys_) return {};
    connection_ = connection;
  }
  Status status;
  while (status.ok() && !journal_.is_full()) {
    const Result<std::vector<client::WatchEvent>> events = connection->next();
    status = events.ok() ? append(*events) : events.status();
    if (status.ok()) set_problem({});
  }
  const std::lock_guard lock(mutex_);
  connection_ = nullptr;
  return status;
}

Status Source::append(const std::vector<client::WatchEvent>& events) {
  std::string lines;
  for (const client::WatchEvent& event : events) {
    if (event.name == "error") return Status(ErrorCode::kUnavailable, field(event.data, "message"));
    if (!event.id.empty()) {
      lines += mark_line(event.name, event.id, keyspace_, field(event.data, "time"));
    } else if (event.name == "gap") {
      ++gaps_;
      log::warn("changes are missing: the groups of '{}' have forgotten or lost them -> all keys are read", keyspace_);
      lines += gap_line(keyspace_);
    } else {
      lines += event.data;
    }
    lines += '\n';
  }
  const Version before = version_of(journal_.end());
  if (!lines.empty()) FLUX_RETURN_IF_ERROR(journal_.append(lines));
  for (const client::WatchEvent& event : events) note_timeline(event, before);
  return {};
}

}  // namespace flux::cdc
