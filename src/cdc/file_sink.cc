#include "cdc/file_sink.h"

#include <fmt/core.h>

#include <filesystem>

#include "base/text.h"
#include "cdc/lines.h"

namespace flux::cdc {
namespace {

// The id of a line with a change. Empty: the line has something else, such as a key that was read.
std::string_view id_of_change(std::string_view line) {
  constexpr std::string_view kBegin = R"({"id":")";
  if (!line.starts_with(kBegin)) return {};
  line.remove_prefix(kBegin.size());
  const size_t end = line.find('"');
  if (end == std::string_view::npos || line.substr(end).starts_with(R"(","op":"read")")) return {};
  return line.substr(0, end);
}

constexpr std::string_view kSince = R"(,"since":)";

// Without marks nothing would ever be forgotten.
constexpr size_t kAheadMax = 1'000'000;

constexpr size_t kHeadBytes = 4_KiB;

Result<std::optional<FoundLine>> find_last_mark(env::File& file) {
  // A crash may leave zeros in the midst of a long line.
  return find_last_line(
      file, [](std::string_view line) { return place_in(line) && line.find('\0') == std::string_view::npos; });
}

// Returns the place of the last mark of a file, if the file begins like `head`.
Result<std::optional<Place>> end_if_copy(env::Fs& fs, const std::string& path, std::string_view head) {
  FLUX_TRY(const std::unique_ptr<env::File> file, fs.open(path, env::OpenMode::kRead));
  FLUX_TRY(const std::string begin, file->read_at(0, head.size()));
  if (begin.empty() || !head.starts_with(begin)) return std::optional<Place>();
  FLUX_TRY(const std::optional<FoundLine> mark, find_last_mark(*file));
  return mark ? std::optional(Place(*place_in(mark->text))) : std::nullopt;
}

}  // namespace

Result<std::optional<Place>> FileSink::open() {
  ahead_.clear();
  ids_.clear();
  if (lock_ == nullptr) {
    const std::string dir = path_ + ".lock";
    FLUX_RETURN_IF_ERROR(fs_.create_dirs(dir));
    Result<std::unique_ptr<env::DirLock>> lock = fs_.lock_dir(dir);
    if (lock.status().code() == ErrorCode::kPrecondition) {
      return Status(ErrorCode::kUnavailable, fmt::format("{}: another stream or process writes to this file", path_));
    }
    FLUX_TRY(lock_, std::move(lock));
  }
  if (file_ != nullptr) {
    FLUX_TRY(const uint64_t size, file_->size());
    FLUX_TRY(const bool is_hollow, has_hole());
    if (size < size_ || is_hollow) copied_through_ = end_of_copy();
    if (is_hollow) FLUX_RETURN_IF_ERROR(file_->truncate(0));
    size_ = 0;
    head_.clear();
  }
  FLUX_TRY(file_, open_or_create(fs_, path_));
  FLUX_TRY(size_, file_->size());
  FLUX_TRY(const std::optional<FoundLine> mark, find_last_mark(*file_));
  if (!mark && size_ > 0) {
    // Nobody else's file is overwritten. But after a crash a stream may have no mark yet, or zeros instead of its
    // first lines.
    FLUX_TRY(const std::string begin, file_->read_at(0, 6));
    if (begin != R"({"id":)" && begin != R"({"op":)" && begin != std::string(begin.size(), '\0')) {
      return Status(ErrorCode::kInvalidArgument,
                    fmt::format("{} exists, and is no archive of a stream; name another file", path_));
    }
  }
  place_ = mark ? Place(*place_in(mark->text)) : Place();
  const uint64_t end = mark ? mark->end : 0;
  if (size_ != end) FLUX_RETURN_IF_ERROR(file_->truncate(end));
  size_ = end;
  FLUX_TRY(head_, file_->read_at(0, kHeadBytes));
  // Another process may have died before its last mark was durable.
  FLUX_RETURN_IF_ERROR(file_->sync());
  if (mark && mark->text.rfind(kSince) != std::string::npos) {
    const std::string_view number = std::string_view(mark->text).substr(mark->text.rfind(kSince) + kSince.size());
    const int64_t since = parse_integer(number.substr(0, number.find('}'))).value_or(0);
    FLUX_RETURN_IF_ERROR(
        for_each_line(*file_, static_cast<uint64_t>(since), [&](std::string_view line, uint64_t after) {
          note(line, after - line.size() - 1);
          return true;
        }));
    forget();
  }
  saved_ = place_;
  return std::optional(saved_);
}

bool FileSink::note(std::string_view line, uint64_t offset) {
  const std::string id(id_of_change(line));
  if (id.empty()) return false;
  const Version version = parse_version(std::string_view(id).substr(0, id.find('-')));
  if (!is_among_keys(place_) && version <= version_of(place_)) return true;
  if (!ids_.insert(id).second) return true;
  ahead_.push_back({.offset = offset, .version = version, .id = id});
  return false;
}

void FileSink::forget() {
  while (!ahead_.empty() && (ahead_.front().version <= version_of(place_) || ahead_.size() > kAheadMax)) {
    ids_.erase(ahead_.front().id);
    ahead_.pop_front();
  }
}

Status FileSink::check_path() const {
  FLUX_TRY(const bool exists, fs_.exists(path_));
  if (!exists) return {ErrorCode::kUnavailable, fmt::format("{} was removed or renamed", path_)};
  FLUX_TRY(const std::unique_ptr<env::File> found, fs_.open(path_, env::OpenMode::kRead));
  FLUX_TRY(const uint64_t size, found->size());
  if (size < size_) return {ErrorCode::kUnavailable, fmt::format("{} was truncated or replaced", path_)};
  return {};
}

// Lines that were written between the copy and the truncation are in neither file, so only the copy can tell where the
// new file must begin. Tools name it like the original: a.json.1, a-2024.json. Of several, the shortest counts.
Place FileSink::end_of_copy() const {
  const std::filesystem::path path(path_);
  const std::filesystem::path dir = path.has_parent_path() ? path.parent_path() : ".";
  const Result<std::vector<std::string>> names = fs_.list(dir.string());
  if (!names.ok()) return {};
  std::optional<Place> least;
  for (const std::string& name : *names) {
    if (name == path.filename().string() || !name.starts_with(path.stem().string())) continue;
    const Result<std::optional<Place>> end = end_if_copy(fs_, (dir / name).string(), head_);
    if (end.ok() && *end && (!least || version_of(**end) < version_of(*least))) least = *end;
  }
  return least.value_or(Place());
}

Status FileSink::write(std::span<const std::string_view> lines) {
  FLUX_RETURN_IF_ERROR(check_path());
  // Only the last mark is of use.
  size_t marked = lines.size();
  while (marked > 0 && !place_in(lines[marked - 1])) --marked;
  if (marked > 0) {
    FLUX_RETURN_IF_ERROR(append(lines.first(marked - 1)));
    FLUX_RETURN_IF_ERROR(append_mark(lines[marked - 1]));
  }
  return append(lines.subspan(marked));
}

Status FileSink::append(std::span<const std::string_view> lines) {
  std::string text;
  for (const std::string_view line : lines) {
    if (place_in(line) || note(line, size_ + text.size())) continue;
    text += line;
    text += '\n';
  }
  return append_text(text);
}

Status FileSink::append_text(std::string_view text) {
  FLUX_RETURN_IF_ERROR(file_->write_at(size_, text));
  size_ += text.size();
  head_ += text.substr(0, kHeadBytes - head_.size());
  return {};
}

Status FileSink::append_mark(std::string_view line) {
  // A crash may leave any part of a write. So the mark is written when everything before it is durable.
  FLUX_RETURN_IF_ERROR(flush());
  place_ = *place_in(line);
  copied_through_.reset();
  forget();
  const uint64_t since = ahead_.empty() ? size_ : ahead_.front().offset;
  return append_text(fmt::format("{}{}{}}}\n", line.substr(0, line.rfind('}')), kSince, since));
}

Result<bool> FileSink::has_hole() const {
  if (!head_.starts_with('{')) return false;
  FLUX_TRY(const std::string first, file_->read_at(0, 1));
  return first.starts_with('\0');
}

Status FileSink::flush() {
  FLUX_RETURN_IF_ERROR(file_->sync());
  FLUX_TRY(const bool is_hollow, has_hole());
  if (is_hollow) return {ErrorCode::kUnavailable, fmt::format("{} was truncated or replaced", path_)};
  saved_ = place_;
  return {};
}

}  // namespace flux::cdc
