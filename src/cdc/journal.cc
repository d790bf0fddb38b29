#include "cdc/journal.h"

#include <fmt/core.h>

#include <algorithm>
#include <charconv>
#include <utility>

#include "base/crc32c.h"
#include "base/log.h"
#include "cdc/lines.h"

namespace flux::cdc {
namespace {

constexpr std::string_view kSuffix = ".jsonl";

// The last line of each append.
constexpr std::string_view kCheckBegin = R"({"op":"check","bytes":)";
std::string check_line(std::string_view lines) {
  return fmt::format("{}{},\"crc32c\":\"{:08x}\"}}\n", kCheckBegin, lines.size(), crc32c(lines));
}
bool is_check(std::string_view line) { return line.starts_with(kCheckBegin); }
uint64_t checked_bytes(std::string_view check) {
  uint64_t bytes = 0;
  std::from_chars(check.data() + kCheckBegin.size(), check.data() + check.size(), bytes);
  return bytes;
}

}  // namespace

Result<std::unique_ptr<Journal>> Journal::open(env::Fs& fs, Options options) {
  options.segment_bytes = std::min(options.segment_bytes, options.bytes_max / 4);
  std::unique_ptr<Journal> journal(new Journal(fs, std::move(options)));
  const std::string& dir = journal->options_.dir;
  FLUX_RETURN_IF_ERROR(fs.create_dirs(dir));
  FLUX_TRY(journal->lock_, fs.lock_dir(dir));
  FLUX_TRY(const std::vector<std::string> names, fs.list(dir));
  std::vector<uint64_t> numbers;
  for (const std::string& name : names) {
    uint64_t number = 0;
    const char* const end = name.data() + name.size();
    if (name.ends_with(kSuffix) && std::from_chars(name.data(), end, number).ptr == end - kSuffix.size()) {
      numbers.push_back(number);
    }
  }
  std::sort(numbers.rbegin(), numbers.rend());
  for (const uint64_t number : numbers) FLUX_RETURN_IF_ERROR(journal->load(number));
  if (journal->segments_.empty()) {
    FLUX_RETURN_IF_ERROR(journal->begin_segment(numbers.empty() ? 1 : numbers.front() + 1, {}));
  }
  journal->last_number_ = journal->segments_.rbegin()->first;
  journal->last_ = &journal->segments_.rbegin()->second;
  return journal;
}

std::string Journal::path_of(uint64_t number) const {
  return fmt::format("{}/{:012}{}", options_.dir, number, kSuffix);
}

Status Journal::load(uint64_t number) {
  const std::string path = path_of(number);
  Segment segment;
  FLUX_TRY(segment.file, fs_.open(path, env::OpenMode::kReadWrite));
  std::optional<uint64_t> begin_end;
  bool begins_whole = false;
  FLUX_RETURN_IF_ERROR(for_each_line(*segment.file, 0, [&](std::string_view line, uint64_t end) {
    begins_whole = line.starts_with('{') && line.ends_with('}');
    if (const std::optional<std::string_view> place = place_in(line)) {
      segment.begin = *place;
      begin_end = end;
    }
    return false;
  }));
  const bool is_last = segments_.empty();
  if (!begin_end && is_last && !begins_whole) {
    // A crash can tear the first line only while the file has no appends.
    FLUX_TRY(const std::optional<FoundLine> append, find_last_line(*segment.file, is_check));
    if (!append) return fs_.remove(path);
  }
  if (!begin_end) return {ErrorCode::kCorruption, fmt::format("{} does not begin with a place", path)};
  if (is_last) FLUX_RETURN_IF_ERROR(recover(segment, *begin_end));
  FLUX_TRY(segment.size, segment.file->size());
  FLUX_TRY(const std::optional<FoundLine> check, find_last_line(*segment.file, is_check));
  segment.events_end = check ? check->begin : 0;
  segments_.emplace(number, std::move(segment));
  return {};
}

Status Journal::recover(Segment& segment, uint64_t begin_end) {
  env::File& file = *segment.file;
  std::optional<FoundLine> check;
  uint64_t end = 0;
  do {
    FLUX_TRY(check, find_last_line(file, is_check));
    end = check ? check->end : begin_end;
    if (check) {
      const uint64_t bytes = std::min(checked_bytes(check->text), check->begin - begin_end);
      FLUX_TRY(const std::string lines, file.read_at(check->begin - bytes, bytes));
      if (check_line(lines) != check->text + "\n") end = check->begin - bytes;
    }
    FLUX_TRY(const uint64_t size, file.size());
    if (size == end) continue;
    log::info("journal: the last {} bytes are not whole -> cut off; they come again", size - end);
    FLUX_RETURN_IF_ERROR(file.truncate(end));
    FLUX_RETURN_IF_ERROR(file.sync());
  } while (check && end < check->end);
  FLUX_TRY(const std::optional<FoundLine> mark,
           find_last_line(file, [](std::string_view line) { return place_in(line).has_value(); }));
  FLUX_CHECK(mark);  // the segment begins with one
  end_ = *place_in(mark->text);
  has_tail_ = check && mark->end != check->begin;
  return {};
}

Status Journal::begin_segment(uint64_t number, const Place& place) {
  const std::string line = mark_line("begin", place, "", "") + "\n";
  Segment segment{.file = {}, .size = line.size(), .events_end = 0, .begin = place};
  FLUX_TRY(segment.file, fs_.open(path_of(number), env::OpenMode::kCreate));
  Status status = segment.file->write_at(0, line);
  if (status.ok()) status = segment.file->sync();
  if (status.ok()) status = fs_.sync_dir(options_.dir);
  if (!status.ok()) {
    if (const Status removed = fs_.remove(path_of(number)); !removed.ok()) return removed;
    return status;
  }
  const std::lock_guard lock(mutex_);
  last_number_ = number;
  last_ = &segments_.emplace(number, std::move(segment)).first->second;
  end_ = place;
  return {};
}

Place Journal::end() const {
  const std::lock_guard lock(mutex_);
  return end_;
}

uint64_t Journal::bytes() const {
  const std::lock_guard lock(mutex_);
  return sum_of_sizes();
}

bool Journal::is_full() const {
  const std::lock_guard lock(mutex_);
  return has_no_room();
}

uint64_t Journal::sum_of_sizes() const {
  uint64_t sum = 0;
  for (const auto& [number, segment] : segments_) sum += segment.size;
  return sum;
}

Status Journal::append(std::string_view lines) {
  FLUX_CHECK(lines.ends_with('\n'));
  if (!has_tail_ && last_->size >= options_.segment_bytes) {
    FLUX_RETURN_IF_ERROR(begin_segment(last_number_ + 1, end()));
  }
  Segment& last = *last_;
  const std::string check = check_line(lines);
  Status status = last.file->write_at(last.size, lines);
  if (status.ok()) status = last.file->write_at(last.size + lines.size(), check);
  if (!status.ok()) {
    if (status.code() == ErrorCode::kNoSpace) FLUX_RETURN_IF_ERROR(last.file->truncate(last.size));
    return status;
  }
  FLUX_RETURN_IF_ERROR(last.file->sync());
  std::optional<std::string_view> mark;
  bool has_tail = false;
  for (std::string_view rest = lines; !rest.empty();) {
    const size_t end = rest.find('\n');
    const std::optional<std::string_view> place = place_in(rest.substr(0, end));
    has_tail = !place;
    if (place) mark = place;
    rest.remove_prefix(end + 1);
  }
  has_tail_ = has_tail;
  const std::lock_guard lock(mutex_);
  last.events_end = last.size + lines.size();
  last.size = last.events_end + check.size();
  if (mark) end_ = *mark;
  changed_.notify_all();
  return {};
}

Status Journal::restart(const Place& place) {
  FLUX_CHECK(readers_.empty());
  const uint64_t number = last_number_ + 1;
  FLUX_RETURN_IF_ERROR(begin_segment(number, place));
  has_tail_ = false;
  const std::lock_guard lock(mutex_);
  return remove_before(number);
}

Status Journal::remove_before(uint64_t number) {
  while (segments_.begin()->first < number) {
    FLUX_RETURN_IF_ERROR(fs_.remove(path_of(segments_.begin()->first)));
    segments_.erase(segments_.begin());
  }
  return {};
}

void Journal::trim() {
  uint64_t needed = segments_.rbegin()->first;
  for (const Reader* const reader : readers_) needed = std::min(needed, reader->needed_);
  if (segments_.begin()->first >= needed) return;
  if (const Status status = remove_before(needed); !status.ok()) {
    log::warn("journal: {} -> its room is not free yet", status.message());
  }
  changed_.notify_all();
}

void Journal::wait_for_room() {
  std::unique_lock lock(mutex_);
  changed_.wait(lock, [this] { return interrupted_ || !has_no_room(); });
}

void Journal::interrupt() {
  const std::lock_guard lock(mutex_);
  interrupted_ = true;
  changed_.notify_all();
}

std::unique_ptr<Journal::Reader> Journal::read() {
  std::unique_ptr<Reader> reader(new Reader(*this));
  const std::lock_guard lock(mutex_);
  const auto& [number, segment] = *segments_.rbegin();
  reader->segment_ = number;
  reader->offset_ = segment.size;
  reader->needed_ = segments_.begin()->first;
  readers_.push_back(reader.get());
  return reader;
}

Journal::Reader::~Reader() {
  const std::lock_guard lock(journal_.mutex_);
  std::erase(journal_.readers_, this);
}

Result<bool> Journal::Reader::seek(const Place& place) {
  FLUX_TRY(const bool is_found, find(place));
  if (is_found) return true;
  const std::lock_guard lock(journal_.mutex_);
  const auto& [number, last] = *journal_.segments_.rbegin();
  segment_ = needed_ = number;
  offset_ = last.size;
  journal_.trim();
  return false;
}

Result<bool> Journal::Reader::seek_or_rewind(const Place& place) {
  FLUX_TRY(const bool is_found, find(place));
  if (is_found) return true;
  const std::lock_guard lock(journal_.mutex_);
  segment_ = needed_ = journal_.segments_.begin()->first;
  offset_ = 0;
  return false;
}

Result<bool> Journal::Reader::find(const Place& place) {
  std::unique_lock lock(journal_.mutex_);
  marks_.clear();
  const Version wanted = version_of(place);
  const Place first = journal_.segments_.begin()->second.begin;
  if (place != first && (place.empty() || version_of(first) > wanted)) return false;
  // The segments that may have the place. While all keys are read, the version is the same in several of them.
  std::vector<std::pair<uint64_t, Segment>> candidates;
  for (const auto& [number, segment] : journal_.segments_) {
    if (segment.begin != place && version_of(segment.begin) > wanted) break;
    if (segment.begin == place || version_of(segment.begin) < wanted) candidates.clear();
    candidates.emplace_back(number, segment);
  }
  needed_ = candidates.front().first;
  lock.unlock();
  std::optional<Place> found;
  for (const auto& [number, segment] : candidates) {
    FLUX_RETURN_IF_ERROR(for_each_line(*segment.file, 0, [&](std::string_view line, uint64_t end) {
      if (end > segment.size) return false;  // it is being appended
      const std::optional<std::string_view> mark = place_in(line);
      if (!mark) return true;
      if (found && version_of(*mark) > wanted) return false;
      segment_ = number;
      offset_ = end;
      found = *mark;
      return *found != place;
    }));
    if (found == place) break;
  }
  lock.lock();
  // A reader that begins among the keys must have those before.
  if (found != place && (is_among_keys(place) || is_among_keys(*found))) return false;
  needed_ = segment_;
  journal_.trim();
  return true;
}

bool Journal::Reader::has_more() const {
  const std::lock_guard lock(journal_.mutex_);
  return has_unread();
}

bool Journal::Reader::has_unread() const {
  uint64_t offset = offset_;
  for (auto segment = journal_.segments_.find(segment_); segment != journal_.segments_.end(); ++segment) {
    if (offset < segment->second.events_end) return true;
    offset = 0;
  }
  return false;
}

std::optional<Journal::Segment> Journal::Reader::wait_for_lines() {
  std::unique_lock lock(journal_.mutex_);
  journal_.changed_.wait(lock, [this] { return journal_.interrupted_ || has_unread(); });
  if (journal_.interrupted_) return std::nullopt;
  auto found = journal_.segments_.find(segment_);
  while (offset_ >= found->second.events_end) {
    ++found;
    segment_ = found->first;
    offset_ = 0;
  }
  return found->second;
}

Result<std::vector<std::string_view>> Journal::Reader::next(size_t lines_max, size_t bytes_max) {
  std::vector<std::string_view> lines;
  while (lines.empty()) {
    const std::optional<Segment> segment = wait_for_lines();
    if (!segment) return lines;
    // Appended lines are whole, so a line that does not fit ends later.
    size_t size = bytes_max;
    do {
      FLUX_RETURN_IF_ERROR(
          segment->file->read_at(offset_, std::min<uint64_t>(size, segment->events_end - offset_), bytes_));
      size *= 2;
    } while (bytes_.find('\n') == std::string::npos && !bytes_.empty());
    if (bytes_.empty()) return Status(ErrorCode::kCorruption, journal_.path_of(segment_) + " has become shorter");
    size_t begin = 0;
    size_t taken = 0;
    for (size_t end = bytes_.find('\n'); end != std::string::npos && taken < lines_max;
         end = bytes_.find('\n', begin)) {
      const std::string_view line = std::string_view(bytes_).substr(begin, end - begin);
      begin = end + 1;
      ++taken;
      const std::optional<std::string_view> place = place_in(line);
      if (place) marks_.push_back({.place = Place(*place), .segment = segment_});
      if (!is_check(line) && !line.starts_with(R"({"op":"begin")")) lines.push_back(line);
    }
    offset_ += begin;
  }
  return lines;
}

void Journal::Reader::release(const Place& place) {
  const auto found = std::find_if(marks_.begin(), marks_.end(), [&](const Mark& mark) { return mark.place == place; });
  if (found == marks_.end()) return;
  const std::lock_guard lock(journal_.mutex_);
  needed_ = found->segment;
  marks_.erase(marks_.begin(), std::next(found));
  journal_.trim();
}

}  // namespace flux::cdc
