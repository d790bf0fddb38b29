#include "backup/prune.h"

#include <fmt/core.h>

#include <algorithm>
#include <ranges>

#include "backup/base_file.h"
#include "backup/replay.h"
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

// After a disaster, an agent may follow a new cluster for long before anybody restores into it. Returns the span that
// ends the newest timeline with keys, if it is older than `first`; else null.
Result<const Span*> last_with_keys_before(const Repository& repository, const Inventory& inventory, const Span& first) {
  const std::vector<Span>& spans = inventory.history.spans;
  if (spans.front().timeline == first.timeline) return nullptr;
  for (const Span& span : spans | std::views::reverse) {
    if (&span != &spans.back() && (&span + 1)->timeline == span.timeline) continue;
    FLUX_TRY(const bool is_empty, is_empty_cut(repository, inventory, span.last.link));
    if (!is_empty) return &span < &first ? &span : nullptr;
  }
  return nullptr;
}

// Returns the span without the links that are gone, although no start says so: see prune().
Result<Span> present_part(const Repository& repository, Span span) {
  FLUX_TRY(const std::vector<std::string> names, repository.store().list("log/", ""));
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

}  // namespace

Result<PrunePlan> plan_prune(const Repository& repository, WallMillis now, Micros keep) {
  FLUX_TRY(const Inventory inventory, read_inventory(repository));
  if (!inventory.damage.empty()) return inventory.damage.front().with("old cuts may be the only good ones");
  const auto keep_ms = static_cast<uint64_t>(std::chrono::duration_cast<Millis>(keep).count());
  const WallMillis oldest(now.value() - std::min(now.value(), keep_ms));
  // A clock may have been far ahead. That must not keep everything after it for ever.
  const WallMillis future = now + kClockAheadMs;
  const Span* first = nullptr;
  for (const Span& span : inventory.history.spans) {
    if (span.first.time > future) continue;
    if (span.first.time > oldest) break;
    first = &span;
    if (span.until >= oldest && span.until <= future) break;
  }
  // A run that was killed may have left old objects.
  PrunePlan plan{.start = inventory.start, .newest = inventory.newest};
  if (first != nullptr) {
    FLUX_TRY(const Span* const older, last_with_keys_before(repository, inventory, *first));
    FLUX_TRY(const Span present, present_part(repository, *first));
    FLUX_TRY(const CutPlace cut, older != nullptr ? older->last : find_cut_in(repository, present, oldest));
    FLUX_RETURN_IF_ERROR(read_cut(repository, cut.link).status());
    FLUX_TRY(plan.start, start_at(repository, inventory, cut.link));
  }
  History kept = inventory.history;
  leave_out_pruned(plan.start, kept);
  plan.old_bases = inventory.history.bases.size() - kept.bases.size();
  if (plan.old_bases > 0) FLUX_RETURN_IF_ERROR(check_a_good_cut_stays(repository, inventory, plan.start.cut.link));
  kept.bases.insert(kept.bases.end(), inventory.progress.copying.begin(), inventory.progress.copying.end());
  for (const Base& base : kept.bases) plan.kept_bases.insert(base_folder(base));
  const uint64_t was_first = std::max<uint64_t>(inventory.start.link.value(), 1);
  plan.old_links = std::max(plan.start.link.value(), was_first) - was_first;
  // Cuts that cost no space stay.
  if (plan.old_links == 0 && plan.old_bases == 0) plan.start = inventory.start;
  return plan;
}

Result<uint64_t> prune(const Repository& repository, const PrunePlan& plan) {
  const Start& start = plan.start;
  const auto mark = [&] { return repository.put(start_name(start.cut.link), ""); };
  // Readers should learn of the new start first. But a full store takes it only after some deletions.
  FLUX_TRY(const LinkNumber stored_start, read_start(repository));
  Status marked = stored_start >= start.cut.link ? Status() : mark();
  if (!marked.ok() && marked.code() != ErrorCode::kNoSpace) return marked;
  const auto never = [](const std::string&) { return false; };
  const auto is_kept = [&](const std::string& name) {
    return plan.kept_bases.contains(name.substr(0, name.rfind('/') + 1));
  };
  const std::string first_new_base = fmt::format("base/{:012}", plan.newest.value() + 1);
  FLUX_TRY(const uint64_t pieces, delete_before(repository, "base/", first_new_base, is_kept));
  if (!marked.ok()) marked = mark();
  FLUX_TRY(const uint64_t links, delete_before(repository, "log/", link_name(start.link), never));
  FLUX_RETURN_IF_ERROR(marked.ok() ? marked : mark());
  FLUX_RETURN_IF_ERROR(delete_before(repository, "start/", start_name(start.cut.link), never).status());
  return pieces + links;
}

}  // namespace flux::backup
