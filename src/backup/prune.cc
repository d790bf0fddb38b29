#include "backup/prune.h"

#include <fmt/core.h>

#include <algorithm>

#include "backup/base_file.h"
#include "base/log.h"

namespace flux::backup {
namespace {

constexpr uint64_t kClockAheadMs = 3'600'000;

// Deletes objects of a folder in the order of their names, as long as those lie before `end`.
Result<uint64_t> delete_before(const Repository& repository, const std::string& folder, const std::string& end,
                               absl::FunctionRef<bool(const std::string&)> is_wanted) {
  constexpr uint64_t kLogEvery = 10'000;
  uint64_t count = 0;
  const Status status = repository.for_each_name(folder, [&](const std::string& name) {
    if (name >= end) return Status(ErrorCode::kCancelled, "");
    if (!number_in(name) || is_wanted(name)) return Status();
    if (++count % kLogEvery == 0) log::info("pruning: {} objects of {} are deleted", count, folder);
    return repository.store().remove(name);
  });
  if (!status.ok() && status.code() != ErrorCode::kCancelled) return status;
  return count;
}

// Sets the last cuts of the timelines that end before the plan's start.
Status keep_last_cuts(const Repository& repository, const Inventory& inventory, std::set<api::TimelineId> dropped,
                      PrunePlan& plan) {
  const std::vector<Span>& spans = inventory.history.spans;
  plan.start.last_cuts.clear();
  for (auto span = spans.begin(); span != spans.end() && span->last.link < plan.start.cut.link; ++span) {
    const bool is_last = std::ranges::find(span + 1, spans.end(), span->timeline, &Span::timeline) == spans.end();
    if (!is_last || dropped.erase(span->timeline) > 0) continue;
    FLUX_TRY(Start last, start_at(repository, inventory, span->last.link));
    plan.start.last_cuts.push_back(std::move(last));
    plan.ended.push_back(*span);
  }
  if (dropped.empty()) return {};
  return {ErrorCode::kPrecondition, fmt::format("the repository has no timeline {:016x} that ends before --keep begins",
                                                dropped.begin()->value())};
}

// The number of links that are gone if pruning keeps `start`.
uint64_t pruned_links(const Start& start) {
  uint64_t count = std::max<uint64_t>(start.link.value(), 1) - 1;
  for (const Start& last : start.last_cuts) count -= std::min(count, last.cut.link.value() + 1 - last.link.value());
  return count;
}

// Returns the span without the links that are gone, although no start says so: see prune().
Result<Span> present_part(const Repository& repository, Span span) {
  FLUX_TRY(const std::vector<std::string> names,
           repository.store().list("log/", link_name(LinkNumber(span.first.link.value() - 1))));
  const LinkNumber oldest(names.empty() ? 0 : number_in(names.front()).value_or(0));
  for (LinkNumber number = oldest; span.first.link < oldest && number <= span.last.link; number = number + 1) {
    FLUX_TRY(const Repository::StoredLink link, repository.link(number));
    span.first = link.progress.span.last;
  }
  return span;
}

// Reads what a cut needs and the oldest cut does not: its newer bases, and the log from them on.
Status check_readable(const Repository& repository, const Inventory& inventory, LinkNumber cut) {
  FLUX_TRY(const api::Cut groups, read_cut(repository, cut));
  LinkNumber first = cut;
  Meter meter("checking the bases that stay", 0);
  for (const auto& [life, last] : groups.last) {
    const Base* const base = inventory.base_for(life, cut);
    if (base == nullptr) return {ErrorCode::kCorruption, fmt::format("group {} has no base", life.group)};
    if (inventory.start.bases.contains(base->id)) continue;
    FLUX_TRY(const std::unique_ptr<engine::SnapshotReader> reader, open_base(repository, *base, meter));
    FLUX_RETURN_IF_ERROR(reader->verify());
    first = std::min(first, base->began);
  }
  const auto is_there = [](LinkNumber, const Result<Repository::StoredLink>& link) { return link.status(); };
  return repository.for_each_link(first, cut, is_there);
}

Status check_a_good_cut_stays(const Repository& repository, const Inventory& inventory, LinkNumber start) {
  Status status = check_readable(repository, inventory, start);
  const LinkNumber newest = inventory.progress.span.last.link;
  if (is_damage(status) && newest != start) status = check_readable(repository, inventory, newest);
  if (!is_damage(status)) return status;
  return status.with("old cuts may be the only good ones, so nothing is pruned before a new backup is stored");
}

// Reads the last cuts that have had older ones of their timelines until now.
Status check_last_cuts(const Repository& repository, const Inventory& inventory, const PrunePlan& plan) {
  for (const Span& span : plan.ended) {
    if (span.last.link < inventory.start.cut.link) continue;
    const Status status = check_readable(repository, inventory, span.last.link);
    if (!is_damage(status)) FLUX_RETURN_IF_ERROR(status);
    if (status.ok()) continue;
    return status.with(
        fmt::format("older cuts may be the only good ones of timeline {0:016x}, so nothing is pruned "
                    "without --drop-timeline {0:016x}",
                    span.timeline.value()));
  }
  return {};
}

}  // namespace

Result<PrunePlan> plan_prune(const Repository& repository, WallMillis now, Micros keep,
                             const std::set<api::TimelineId>& dropped) {
  FLUX_TRY(const Inventory inventory, read_inventory(repository));
  if (!inventory.damage.empty()) return inventory.damage.front().with("old cuts may be the only good ones");
  const auto keep_ms = static_cast<uint64_t>(std::chrono::duration_cast<Millis>(keep).count());
  const WallMillis oldest(now.value() - std::min(now.value(), keep_ms));
  // A clock may have been far ahead. That must not keep everything after it for ever.
  const WallMillis future = now + kClockAheadMs;
  const Span* first = nullptr;
  for (const Span& span : inventory.history.spans) {
    if (span.first.time > future || span.last.link < inventory.start.cut.link) continue;
    if (span.first.time > oldest) break;
    first = &span;
    if (span.until >= oldest && span.until <= future) break;
  }
  // A run that was killed may have left old objects.
  PrunePlan plan{.start = inventory.start, .newest = inventory.newest};
  if (first != nullptr) {
    FLUX_TRY(const Span present, present_part(repository, *first));
    FLUX_TRY(const CutPlace cut, find_cut_in(repository, present, oldest));
    FLUX_RETURN_IF_ERROR(read_cut(repository, cut.link).status());
    FLUX_TRY(plan.start, start_at(repository, inventory, cut.link));
  }
  FLUX_RETURN_IF_ERROR(keep_last_cuts(repository, inventory, dropped, plan));
  History kept = inventory.history;
  leave_out_pruned(plan.start, kept);
  plan.old_bases = inventory.history.bases.size() - kept.bases.size();
  if (plan.old_bases > 0) {
    FLUX_RETURN_IF_ERROR(check_a_good_cut_stays(repository, inventory, plan.start.cut.link));
    FLUX_RETURN_IF_ERROR(check_last_cuts(repository, inventory, plan));
  }
  kept.bases.insert(kept.bases.end(), inventory.progress.copying.begin(), inventory.progress.copying.end());
  for (const Base& base : kept.bases) plan.kept_bases.insert(base_folder(base));
  plan.old_links = pruned_links(plan.start) - std::min(pruned_links(plan.start), pruned_links(inventory.start));
  // Cuts that cost no space stay.
  if (plan.old_links == 0 && plan.old_bases == 0) plan.start = inventory.start;
  return plan;
}

Result<uint64_t> prune(const Repository& repository, const PrunePlan& plan) {
  const Start& start = plan.start;
  FLUX_TRY(const LinkNumber stored_start, read_start(repository));
  const auto mark = [&]() -> Status {
    for (const Start& last : start.last_cuts) {
      if (last.cut.link >= stored_start) FLUX_RETURN_IF_ERROR(repository.put(last_cut_name(last.cut.link), ""));
    }
    return repository.put(start_name(start.cut.link), "");
  };
  const auto has_kept_link = [&](const std::string& name) {
    return start.keeps_link(LinkNumber(number_in(name).value_or(0)));
  };
  FLUX_RETURN_IF_ERROR(
      delete_before(repository, "last/", last_cut_name(std::min(stored_start, start.cut.link)), has_kept_link)
          .status());
  // Readers should learn of the new start first. But a full store takes it only after some deletions.
  Status marked = stored_start >= start.cut.link ? Status() : mark();
  if (!marked.ok() && marked.code() != ErrorCode::kNoSpace) return marked;
  const auto never = [](const std::string&) { return false; };
  const auto is_kept = [&](const std::string& name) {
    return plan.kept_bases.contains(name.substr(0, name.rfind('/') + 1));
  };
  const std::string first_new_base = fmt::format("base/{:012}", plan.newest.value() + 1);
  FLUX_TRY(const uint64_t pieces, delete_before(repository, "base/", first_new_base, is_kept));
  if (!marked.ok()) marked = mark();
  FLUX_TRY(const uint64_t links, delete_before(repository, "log/", link_name(start.link), has_kept_link));
  FLUX_RETURN_IF_ERROR(marked.ok() ? marked : mark());
  FLUX_RETURN_IF_ERROR(delete_before(repository, "start/", start_name(start.cut.link), never).status());
  return pieces + links;
}

}  // namespace flux::backup
