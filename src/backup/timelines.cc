#include "backup/timelines.h"

#include <fmt/core.h>

#include <ranges>

#include "backup/user_keys.h"

namespace flux::backup {
namespace {

// Returns the timelines that the cluster of a span has had, oldest first; none if its base is damaged.
Result<std::vector<api::Timeline>> read_ancestry(const Repository& repository, const Inventory& inventory,
                                                 const Span& span, const WorkspaceOptions& options) {
  std::vector<api::Timeline> timelines;
  const Base* const base = inventory.base_for({.group = kControlGroup}, span.last.link);
  if (base == nullptr) return timelines;
  const auto read = [&](Workspace& workspace) -> Status {
    Meter meter("reading a base", base->bytes);
    FLUX_TRY(const auto control, GroupReplay::load(repository, *base, workspace, meter));
    timelines = control->state().upkeep.timelines;
    return {};
  };
  const Status status = Workspace::run(options, base->bytes, read).status();
  if (!status.ok() && !is_damage(status)) return status;
  return timelines;
}

// Returns the last span of each timeline that no other one continues, the newest first.
Result<std::vector<const Span*>> competing_spans(const Repository& repository, const Inventory& inventory,
                                                 const RestoreOptions& options) {
  const std::vector<Span>& spans = inventory.history.spans;
  std::vector<const Span*> heads;
  std::set<api::TimelineId> settled;
  WallMillis restored_at;  // a restore has settled which of the earlier histories goes on
  const auto is_open = [&](const Span& span) {
    return !settled.contains(span.timeline) && span.last.time > restored_at;
  };
  for (const Span& span : spans | std::views::reverse) {
    if (!is_open(span)) continue;
    heads.push_back(&span);
    settled.insert(span.timeline);
    if (std::ranges::none_of(spans, is_open)) break;
    FLUX_TRY(const std::vector<api::Timeline> ancestry, read_ancestry(repository, inventory, span, options.workspace));
    for (const api::Timeline& each : ancestry | std::views::reverse) {
      settled.insert(each.id);
      if (each.cause == api::Timeline::Cause::kRestore) restored_at = std::max(restored_at, each.began);
      if (!each.dropped.empty() && !options.is_whole && !options.at) break;
    }
  }
  return heads;
}

Result<bool> has_wanted_keys(const Repository& repository, const Inventory& inventory, const RestoreOptions& options,
                             LinkNumber link) {
  if (options.group) {
    FLUX_TRY(const api::Cut cut, read_cut(repository, link));
    return has_group(cut, *options.group);
  }
  Result<bool> has_some = has_user_keys(repository, inventory, link, options.keyspace);
  return is_damage(has_some.status()) ? true : std::move(has_some);
}

// Whether the target's timeline, which ends without the wanted keys, may have had them.
Result<bool> may_have_lost_keys(const Repository& repository, const Inventory& inventory, const RestoreOptions& options,
                                api::TimelineId own) {
  const Span& first = *std::ranges::find(inventory.history.spans, own, &Span::timeline);
  const auto is_own = [&](const Flush& flush) { return flush.cut_before.link >= first.first.link; };
  if (options.group) return false;
  if (std::ranges::any_of(inventory.history.flushes, is_own)) return true;
  if (options.is_whole) return false;
  if (first.first.link <= inventory.start.cut.link) return true;  // its beginning is pruned
  return has_wanted_keys(repository, inventory, options, first.first.link);
}

}  // namespace

Result<std::optional<api::TimelineId>> choose_timeline(const Repository& repository, const Inventory& inventory,
                                                       const RestoreOptions& options, api::TimelineId own) {
  if (options.timeline || !inventory.damage.empty()) return options.timeline;
  FLUX_TRY(std::vector<const Span*> heads, competing_spans(repository, inventory, options));
  std::erase_if(heads, [&](const Span* head) {
    return options.at &&
           std::ranges::find(inventory.history.spans, head->timeline, &Span::timeline)->first.time > *options.at;
  });
  if (heads.size() < 2) return options.timeline;
  std::vector<api::TimelineId> choices;
  std::string lines;
  for (const Span* const span : heads) {
    FLUX_TRY(const bool has_keys, has_wanted_keys(repository, inventory, options, span->last.link));
    // The newest backup of another cluster may be meant, although it has no keys.
    bool is_choice = has_keys || (span == heads.front() && !options.group);
    if (!has_keys && span->timeline == own) {
      FLUX_TRY(is_choice, may_have_lost_keys(repository, inventory, options, own));
    }
    if (!is_choice && !options.at) continue;
    choices.push_back(span->timeline);
    lines += fmt::format("\n  --timeline {:016x}  ends at {}{}{}", span->timeline.value(), date_time_text(span->until),
                         span->timeline == own ? ", and is the target's own" : "",
                         has_keys ? "" : ", and has no such keys then");
  }
  if (choices.size() < 2) return choices.empty() ? options.timeline : choices.front();
  return Status(ErrorCode::kPrecondition,
                "the repository has histories that do not continue each other, as those of two clusters. Nothing is "
                "changed; add one of these:" +
                    lines);
}

}  // namespace flux::backup
