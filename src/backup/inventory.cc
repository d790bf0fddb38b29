#include "backup/inventory.h"

#include <fmt/core.h>

#include <algorithm>
#include <ranges>

#include "base/progress.h"

namespace flux::backup {
namespace {

// With more damaged links in a row, the store has a problem that skipping does not solve.
constexpr size_t kDamagedLinksMax = 1'000;

Status no_cut(std::string why) { return {ErrorCode::kNotFound, std::move(why)}; }

// Reads the newest link that can be used, with its history.
Status read_newest_progress(const Repository& repository, Inventory& inventory) {
  for (LinkNumber number = inventory.newest; number > LinkNumber(0);) {
    Result<Repository::StoredLink> link = repository.link(number);
    if (link.ok()) {
      if (number == inventory.newest) inventory.fingerprint = link->fingerprint;
      Progress progress = std::move(link->progress);
      if (!link->history) link = repository.link(number = std::min(number, progress.history_at));
      if (link.ok() && !link->history) link = Status(ErrorCode::kCorruption, link_name(number) + " has no history");
      if (link.ok()) {
        inventory.progress = std::move(progress);
        inventory.history = std::move(*link->history);
        return {};
      }
    }
    if (!is_damage(link.status())) return link.status();
    inventory.damage.push_back(link.status());
    if (inventory.damage.size() == kDamagedLinksMax) return inventory.damage.front();
    if (number > LinkNumber(0)) number = LinkNumber(number.value() - 1);
  }
  return {};
}

}  // namespace

const Base* Inventory::base_for(api::GroupLife life, LinkNumber cut) const {
  const auto newest_first = history.bases | std::views::reverse;
  const auto found =
      std::ranges::find_if(newest_first, [&](const Base& base) { return base.life == life && base.finished <= cut; });
  return found != newest_first.end() ? &*found : nullptr;
}

const Span* Inventory::span_of(LinkNumber cut) const {
  const auto found = std::ranges::find_if(
      history.spans, [&](const Span& span) { return span.first.link <= cut && cut <= span.last.link; });
  return found != history.spans.end() ? &*found : nullptr;
}

bool Start::keeps_link(LinkNumber number) const {
  const auto needs_it = [&](const Start& last) { return last.link <= number && number <= last.cut.link; };
  return number >= link || std::ranges::any_of(last_cuts, needs_it);
}

bool Start::keeps_base(uint64_t id) const {
  return bases.contains(id) ||
         std::ranges::any_of(last_cuts, [&](const Start& last) { return last.bases.contains(id); });
}

Result<std::vector<LinkNumber>> read_marks(const Repository& repository, const std::string& folder) {
  std::vector<LinkNumber> marks;
  FLUX_RETURN_IF_ERROR(repository.for_each_name(folder, [&](const std::string& name) {
    if (const std::optional<uint64_t> number = number_in(name)) marks.emplace_back(*number);
    return Status();
  }));
  std::ranges::sort(marks);
  return marks;
}

Result<LinkNumber> read_start(const Repository& repository) {
  FLUX_TRY(const std::vector<LinkNumber> marks, read_marks(repository, "start/"));
  return marks.empty() ? LinkNumber() : marks.back();
}

Result<Start> start_at(const Repository& repository, const Inventory& inventory, LinkNumber cut) {
  const Span* const span = inventory.span_of(cut);
  if (span == nullptr) return Start();
  const Result<api::Cut> known = read_cut(repository, cut);
  if (!known.ok() && !is_damage(known.status())) return known.status();
  Start start{.cut = {cut, known.ok() ? known->time : span->first.time}, .link = cut};
  std::map<api::GroupLife, const Base*> used;
  for (const Base& base : inventory.history.bases) {
    if (base.finished > cut) start.link = std::min(start.link, base.began);
    if (base.finished <= cut && (!known.ok() || known->last.contains(base.life))) used[base.life] = &base;
  }
  for (const auto& [life, base] : used) start.bases.insert(base->id), start.link = std::min(start.link, base->began);
  for (const Base& base : inventory.progress.copying) start.link = std::min(start.link, base.began);
  return start;
}

void leave_out_pruned(const Start& start, History& history) {
  std::erase_if(history.bases,
                [&](const Base& base) { return base.finished <= start.cut.link && !start.keeps_base(base.id); });
  std::erase_if(history.spans, [&](const Span& span) {
    const auto ends_it = [&](const Start& last) { return last.cut.link == span.last.link; };
    return span.last.link < start.cut.link && std::ranges::none_of(start.last_cuts, ends_it);
  });
  for (Span& span : history.spans) {
    if (span.first.link > start.cut.link) break;
    span.first = span.last.link < start.cut.link ? span.last : start.cut;
    span.follows_gap = &span != &history.spans.front();
  }
  std::erase_if(history.flushes, [&](const Flush& flush) { return flush.cut_before.link < start.cut.link; });
}

Result<Inventory> read_inventory(const Repository& repository) {
  Inventory inventory;
  FLUX_TRY(const LinkNumber oldest_cut, read_start(repository));
  FLUX_TRY(inventory.newest, repository.newest_link());
  FLUX_RETURN_IF_ERROR(read_newest_progress(repository, inventory));
  if (!inventory.history.spans.empty()) inventory.history.spans.back() = inventory.progress.span;
  FLUX_TRY(inventory.start, start_at(repository, inventory, oldest_cut));
  FLUX_TRY(const std::vector<LinkNumber> last_cuts, read_marks(repository, "last/"));
  for (const LinkNumber cut : last_cuts) {
    if (cut >= inventory.start.cut.link || inventory.span_of(cut) == nullptr) continue;
    FLUX_TRY(Start last, start_at(repository, inventory, cut));
    inventory.start.last_cuts.push_back(std::move(last));
  }
  leave_out_pruned(inventory.start, inventory.history);
  return inventory;
}

Result<CutPlace> find_cut_in(const Repository& repository, const Span& span, WallMillis time) {
  if (span.last.time <= time) return span.last;
  // Invariant: `found` is the newest cut up to link `low`, and the cut that link `high` knows is too late.
  CutPlace found = span.first;
  for (uint64_t low = span.first.link.value(), high = span.last.link.value(); low + 1 < high;) {
    const uint64_t middle = low + (high - low) / 2;
    uint64_t probe = middle;
    Result<Repository::StoredLink> link = repository.link(LinkNumber(probe));
    // Damage is no obstacle if the cut does not need that link.
    while (is_damage(link.status()) && probe > low + 1 && middle - probe < kDamagedLinksMax) {
      link = repository.link(LinkNumber(--probe));
    }
    if (!link.ok()) return link.status();
    if (link->progress.span.last.time > time) {
      high = probe;
      continue;
    }
    found = link->progress.span.last;
    low = probe;
  }
  return found;
}

Result<CutPlace> find_cut(const Repository& repository, const Inventory& inventory, std::optional<WallMillis> time,
                          std::optional<api::TimelineId> timeline) {
  const std::vector<Span>& spans = inventory.history.spans;
  const auto is_wanted = [&](const Span& span) { return !timeline || span.timeline == *timeline; };
  // A span that has the time is better than one that ends before it; and a newer one is better than an older one.
  const auto rank = [&](const Span& span) { return time ? std::min(span.until, *time) : WallMillis(); };
  const Span* best = nullptr;
  for (const Span& span : spans | std::views::filter(is_wanted)) {
    if (time && span.first.time > *time) continue;
    if (best == nullptr || rank(span) >= rank(*best)) best = &span;
  }
  const bool is_after_all = best == nullptr || (best == &spans.back() && (!time || *time > best->last.time));
  if (is_after_all && !inventory.damage.empty()) {
    return inventory.damage.front().with(
        best == nullptr
            ? "no cut is found"
            : fmt::format("--at {} is the newest time that is safe from this", date_time_text(best->last.time)));
  }
  if (best == nullptr) {
    const auto oldest = std::ranges::find_if(spans, is_wanted);
    if (oldest != spans.end())
      return no_cut(fmt::format("the oldest cut is of {}", date_time_text(oldest->first.time)));
    return no_cut(spans.empty() ? "the repository has no complete backup yet" : "the repository has no such timeline");
  }
  if (!time) return best->last;
  if (const Span* const next = best + 1; *time > best->until && best != &spans.back() && is_gap_between(*best, *next)) {
    return no_cut(fmt::format("{} is in a gap of the backup; the nearest times that it has are {} and {}",
                              date_time_text(*time), date_time_text(best->until), date_time_text(next->first.time)));
  }
  return find_cut_in(repository, *best, *time);
}

Result<api::Cut> read_cut(const Repository& repository, LinkNumber number) {
  FLUX_TRY(Repository::StoredLink link, repository.link(number));
  if (!link.cut) return Status(ErrorCode::kCorruption, fmt::format("object {} has no cut", link_name(number)));
  return std::move(*link.cut);
}

std::set<api::GroupLife> groups_of(const api::Cut& cut) {
  std::set<api::GroupLife> groups;
  for (const auto& [life, last] : cut.last) groups.insert(life);
  return groups;
}

bool has_group(const api::Cut& cut, GroupId group) {
  return std::ranges::any_of(cut.last, [&](const auto& each) { return each.first.group == group; });
}

}  // namespace flux::backup
