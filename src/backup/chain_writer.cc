#include "backup/chain_writer.h"

#include <fmt/core.h>

#include <algorithm>
#include <ranges>

#include "backup/flushes.h"
#include "backup/moment.h"
#include "base/crc32c.h"
#include "ctrl/command.h"
#include "kv/entry_codec.h"

namespace flux::backup {
namespace {

// The groups carry out one FLUSHALL within this time, by their clocks.
constexpr uint64_t kOneFlushMs = 1'000;
// Cuts of two nodes may disagree so much about the time. If a clock goes further back, a new span begins.
constexpr uint64_t kClockSkewMaxMs = 10'000;

bool is_report(const api::Command& command) {
  const auto* const control = std::get_if<api::Control>(&command);
  if (control == nullptr) return false;
  const Result<ctrl::Command> decoded = ctrl::decode_command(control->bytes);
  return decoded.ok() && std::holds_alternative<ctrl::ReportBackup>(decoded->body);
}

}  // namespace

ChainWriter::ChainWriter(const Repository& repository, Inventory inventory, std::set<api::GroupLife> groups)
    : repository_(repository),
      number_(inventory.newest + 1),
      next_{.previous = std::move(inventory.fingerprint), .progress = std::move(inventory.progress)},
      history_(std::move(inventory.history)),
      cut_groups_(std::move(groups)),
      stored_tails_(next_.progress.tails),
      complete_at_(next_.progress.span.until) {
  if (!history_.spans.empty()) next_.progress.span = history_.spans.back();
  if (inventory.damage.empty()) return;
  start_over(next_.progress.timeline);
  next_.progress.has_gap = true;
}

void ChainWriter::end_span() {
  Progress& progress = next_.progress;
  progress.has_gap = progress.has_gap || (progress.is_in_span && progress.is_continuous);
  progress.is_in_span = false;
}

void ChainWriter::start_over(api::TimelineId timeline) {
  end_span();
  Progress& progress = next_.progress;
  progress.timeline = timeline;
  progress.tails.clear();
  progress.copying.clear();
  stored_tails_.clear();
}

void ChainWriter::start_after(Loss loss) {
  start_over(next_.progress.timeline);
  complete_at_ = {};
  has_new_history_ = true;  // the link with the last one may be lost
  if (loss == Loss::kAllBases) history_ = {}, next_.progress.span = {};
  next_.progress.has_gap = loss != Loss::kAllBases;
}

std::vector<Base> ChainWriter::bases_of_cut() const {
  std::vector<Base> bases;
  std::set<api::GroupLife> wanted = cut_groups_;
  for (const Base& base : history_.bases | std::views::reverse) {
    if (base.finished <= next_.progress.span.last.link && wanted.erase(base.life) > 0) bases.push_back(base);
  }
  return bases;
}

void ChainWriter::forget(api::GroupLife life) {
  next_.progress.tails.erase(life);
  stored_tails_.erase(life);
  std::erase_if(next_.progress.copying, [&](const Base& base) { return base.life == life; });
}

void ChainWriter::lose(api::GroupLife life) {
  end_span();
  forget(life);
}

const Base& ChainWriter::begin_base(Base base) {
  base.began = number_;
  const Tail first{.lineage = Lineage(base.id), .last = base.last};
  base.lineage = next_.progress.tails.try_emplace(base.life, first).first->second.lineage;
  return next_.progress.copying.emplace_back(base);
}

void ChainWriter::finish_base(uint64_t bytes) {
  Base base = next_.progress.copying.back();
  next_.progress.copying.pop_back();
  base.bytes = bytes;
  base.finished = number_;
  Tail& tail = next_.progress.tails.at(base.life);
  tail.base_time = base.time;
  tail.base_bytes = bytes;
  tail.log_bytes = 0;
  history_.bases.push_back(base);
  has_new_history_ = has_changes_ = true;
}

void ChainWriter::abandon_base() {
  const api::GroupLife life = next_.progress.copying.back().life;
  next_.progress.copying.pop_back();
  const auto tail = next_.progress.tails.find(life);
  if (tail == next_.progress.tails.end() || !tail->second.base_time) forget(life);
}

Result<size_t> ChainWriter::add_entries(api::GroupLife life, std::string entries) {
  FLUX_TRY(const api::LoggedEntries logged, read_fields<api::LoggedEntries>(entries, "the entries of a node"));
  if (logged.empty()) return size_t{0};
  for (const api::LoggedEntry& entry : logged) look_at(life, entry);
  Tail& tail = next_.progress.tails.at(life);
  const EntryId after = std::exchange(tail.last, {tail.last.index + logged.size(), logged.back().term});
  tail.crc = crc32c(logged.back().data);
  tail.log_bytes += entries.size();
  gathered_bytes_ += entries.size() + sizeof(Run);
  next_.runs.push_back({.life = life, .lineage = tail.lineage, .after = after, .entries = std::move(entries)});
  return logged.size();
}

void ChainWriter::look_at(api::GroupLife life, const api::LoggedEntry& entry) {
  if (entry.type != EntryType::kCommand) return;
  kv::EntryReader reader(entry.data);
  std::vector<api::KeyRange> flushed;
  while (!reader.done()) {
    // An entry of a newer release is stored all the same.
    if (!reader.status().ok() || !reader.next(request_).ok()) return void(has_changes_ = true);
    has_changes_ = has_changes_ || !std::ranges::all_of(request_.commands, is_report);
    for (const api::Command& command : request_.commands) {
      for (api::KeyRange& range : flushed_by(command)) flushed.push_back(std::move(range));
    }
  }
  if (life.group == kControlGroup || !next_.progress.is_in_span) return;
  if (!flushed.empty()) note_flush(flushing_[life.group], flushed, wall_of(reader.stamp()));
}

// Groups come one after the other, each with its flushes in order. One flush may take several entries of a group, and
// the next one begins where a range comes again.
void ChainWriter::note_flush(Flushing& group, const std::vector<api::KeyRange>& ranges, WallMillis time) {
  KeyRanges known = group.ranges;
  if (std::ranges::any_of(ranges, [&](const api::KeyRange& each) { return known.add(each) != std::vector{each}; })) {
    group = {.after = group.until};
  }
  for (const api::KeyRange& range : ranges) group.ranges.add(range);
  std::vector<Flush>& flushes = history_.flushes;
  const Span& span = next_.progress.span;
  const auto is_in_span = [&](const Flush& each) { return each.cut_before.link >= span.first.link; };
  auto flush = std::ranges::find_if(flushes, [&](const Flush& each) {
    return is_in_span(each) && each.time > group.after && time < each.time + kOneFlushMs &&
           each.time < time + kOneFlushMs;
  });
  if (flush == flushes.end()) {
    const auto later =
        std::ranges::find_if(flushes, [&](const Flush& each) { return is_in_span(each) && each.time > time; });
    flush = flushes.insert(later, {.time = time, .cut_before = span.last});
  }
  flush->time = std::min(flush->time, time);
  group.until = flush->until = std::max(flush->until, time);
  flush->last_link = number_;
  if (flushes.size() > kFlushesMax) flushes.erase(flushes.begin());
  has_new_history_ = true;
}

bool ChainWriter::add_cut(api::Cut cut, bool is_continuous) {
  Progress& progress = next_.progress;
  Span& span = progress.span;
  const bool has_other_groups = std::exchange(cut_groups_, groups_of(cut)) != groups_of(cut);
  if (has_other_groups && cut.time > span.until + kGroupChangeMaxMs) end_span();
  progress.is_continuous = is_continuous;
  if (progress.is_in_span && cut.time + kClockSkewMaxMs >= span.until) {
    span.until = std::max(cut.time, span.until + 1);
    if (!has_changes_) return complete_at_ = span.until, false;
    cut.time = span.until;
    span.last = {number_, cut.time};
  } else {
    if (!history_.spans.empty()) history_.spans.back() = span;
    const CutPlace place{number_, cut.time};
    span = {
        .timeline = cut.timeline, .first = place, .last = place, .until = cut.time, .follows_gap = progress.has_gap};
    history_.spans.push_back(span);
    has_new_history_ = progress.is_in_span = true;
    progress.has_gap = false;
  }
  has_changes_ = false;
  next_.cut = std::move(cut);
  return true;
}

Status ChainWriter::write() {
  if (!history_.spans.empty()) history_.spans.back() = next_.progress.span;
  if (has_new_history_) next_.history = history_, next_.progress.history_at = number_;
  FLUX_TRY(unwritten_, repository_.sealer().seal(link_name(number_), write_fields(next_)));
  next_.history.reset();
  next_.runs.clear();
  return retry();
}

Status ChainWriter::retry() {
  if (unwritten_.empty()) return {};
  const std::string name = link_name(number_);
  Status stored = repository_.store().put(name, unwritten_);
  if (stored.code() == ErrorCode::kAlreadyExists) {
    FLUX_TRY(const std::string present, repository_.store().get(name));
    if (present != unwritten_) {
      return {ErrorCode::kAlreadyExists,
              fmt::format("another agent has written {}; a repository takes one at a time", name)};
    }
  } else if (!stored.ok()) {
    return stored;
  }
  next_.previous = fingerprint_of(std::exchange(unwritten_, {}));
  if (std::exchange(next_.cut, std::nullopt)) complete_at_ = next_.progress.span.until;
  stored_tails_ = next_.progress.tails;
  has_new_history_ = false;
  gathered_bytes_ = 0;
  number_ = number_ + 1;
  return {};
}

}  // namespace flux::backup
