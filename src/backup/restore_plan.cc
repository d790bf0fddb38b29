// Chooses the cut of a restore, and checks what can be checked without a replay.
#include <fmt/core.h>

#include <algorithm>
#include <ranges>

#include "api/key_text.h"
#include "api/system_keys.h"
#include "backup/flushes.h"
#include "backup/keyspace_flushes.h"
#include "backup/restore.h"
#include "backup/timelines.h"
#include "backup/user_keys.h"
#include "backup/whole_restore.h"
#include "base/log.h"

namespace flux::backup {
namespace {

// Somebody who is in doubt whether FLUSHALL has worked sends it again.
constexpr uint64_t kRepeatedFlushMs = 10'000;
// An agent may not have stored a cut of this age yet.
constexpr uint64_t kCutUnderWayMs = 500;
constexpr Micros kAgentWaitMin = Millis(2'500);
constexpr Micros kAgentWaitMax = Millis(120'000);
// An agent reports every ten seconds.
constexpr uint64_t kReportAgeMaxMs = 15'000;
constexpr Micros kFirstCallPatience = Millis(10'000);

// The mark of a moment has this bit, the low bits of its cut's link, and its time.
constexpr uint64_t kMomentBit = uint64_t{1} << 63;
constexpr unsigned kTimeBits = 43;

Status refusal(std::string why) { return {ErrorCode::kPrecondition, std::move(why)}; }

const api::BackupReport* report_of(const Repository& repository, const ctrl::State& state) {
  const auto found = state.upkeep.backups.find(repository.id());
  return found != state.upkeep.backups.end() ? &found->second : nullptr;
}

// While nothing changes, the agent stores nothing, and only its reports tell that the stored log is whole.
WallMillis logged_until(const Inventory& inventory, const api::BackupReport* report) {
  const Span& span = inventory.progress.span;
  return report != nullptr && report->timeline == span.timeline ? std::max(span.until, report->complete_at)
                                                                : span.until;
}

bool is_recent(const Flush& flush, WallMillis now) { return flush.until + kRepeatedFlushMs >= now; }

// The groups carry out a flush one after the other, and a cut may fall between them.
bool may_lack_part(const Flush& flush, WallMillis logged, WallMillis now) {
  return logged < now && is_recent(flush, logged);
}

// Whether the cluster has run under an agent at the time of --at, and the repository does not have that time yet.
bool lacks_time(const RestorePlan& plan, const ctrl::State& state, const api::BackupReport* report, WallMillis now) {
  const RestoreOptions& options = plan.options;
  const Progress& progress = plan.inventory.progress;
  if (!options.at || *options.at > now || options.until_flush || !progress.is_continuous) return false;
  if (options.timeline.value_or(progress.span.timeline) != progress.span.timeline) return false;
  // A recovery may have begun a new timeline since.
  const bool is_followed =
      report != nullptr && std::ranges::count(state.upkeep.timelines, progress.span.timeline, &api::Timeline::id) > 0;
  return (is_followed || progress.has_gap) && *options.at > logged_until(plan.inventory, report) + kCutAgeMaxMs;
}

// The stored log has the cluster's times. By a slow clock, it would seem to reach the present too early.
Result<WallMillis> later_clock(const Repository& repository, const Target& target, WallMillis now) {
  FLUX_TRY(const ctrl::State state, target.state(kFirstCallPatience));
  // A cluster without a timeline would begin one with the cut.
  if (state.upkeep.timelines.empty()) return now;
  const Result<api::Cut> cut = target.connection().ask<api::Cut>(api::Tool::kBackup, api::BackupCall(api::TakeCut{}));
  // The present also lies beyond all that the agent has stored, perhaps by a clock that has been set back since.
  // Without a cut, that and what it is about to store is all that is known.
  FLUX_TRY(const Inventory inventory, read_inventory(repository));
  const WallMillis logged = logged_until(inventory, report_of(repository, state));
  return std::max({now, logged + 1, cut.ok() ? cut->time : logged + kCutUnderWayMs});
}

// Reads the inventory, once a running agent has stored what the options ask for.
Result<ctrl::State> await_agent(const Repository& repository, const Target& target, RestorePlan& plan, WallMillis now) {
  const RestoreOptions& options = plan.options;
  const bool needs_now = options.until_flush || (options.at && *options.at + kCutUnderWayMs > now);
  Connection& connection = target.connection();
  bool has_told = false;
  for (const MonoTime began = connection.now();; connection.sleep(Millis(100))) {
    FLUX_TRY(ctrl::State state, target.state(kFirstCallPatience));
    FLUX_TRY(plan.inventory, read_inventory(repository));
    const api::BackupReport* const report = report_of(repository, state);
    const Micros waited = connection.now() - began;
    const auto waited_ms = static_cast<uint64_t>(std::chrono::duration_cast<Millis>(waited).count());
    const bool is_alive = report != nullptr && report->reported + kReportAgeMaxMs > now + waited_ms;
    if (lacks_time(plan, state, report, now)) {
      if (waited < kAgentWaitMin || (is_alive && waited_ms < kReportAgeMaxMs)) continue;
      return refusal(
          fmt::format("the stored log breaks off at {0}; if no agent runs, start one first. To restore that "
                      "time instead, give --at {0}",
                      date_time_text(logged_until(plan.inventory, report))));
    }
    if (!needs_now || !plan.inventory.progress.is_continuous || logged_until(plan.inventory, report) >= now)
      return state;
    if (waited < kAgentWaitMin) continue;
    const std::vector<Flush>& flushes = plan.inventory.history.flushes;
    const bool may_lack_flush =
        options.until_flush &&
        (!options.at || (!flushes.empty() && may_lack_part(flushes.back(), logged_until(plan.inventory, report), now)));
    if (!may_lack_flush || !is_alive || waited >= kAgentWaitMax) return state;
    if (!std::exchange(has_told, true)) log::info("the newest flush may not be stored yet -> waiting for the agent");
  }
}

// The stored log of the plan's flushes may end before the present. Undoing an older flush in place of one that is not
// stored would bring back keys that were deleted on purpose. A recent one would be undone together with it.
Status judge_end_of_log(RestorePlan& plan, const Target& target, const ctrl::State& state,
                        const api::BackupReport* report, WallMillis now) {
  const Inventory& inventory = plan.inventory;
  const Span* const span = inventory.span_of(plan.flushes.back().cut_before.link);
  const bool is_newest = span == &inventory.history.spans.back();
  const WallMillis until = is_newest ? logged_until(inventory, report) : span->until;
  const bool wants_newest = !plan.options.at && !plan.options.timeline;
  const bool is_followed = is_newest && inventory.progress.is_in_span && state.upkeep.timeline() == span->timeline;
  const auto has_later_flush = [&] {
    return is_followed ? has_flush_after(inventory.progress, target.connection()) : HasFlush::kUnknown;
  };
  // The log itself counts for more than any clock.
  if (until >= now && !(wants_newest && has_later_flush() == HasFlush::kYes)) return {};
  if (is_recent(plan.flushes.back(), now)) {
    if (has_later_flush() == HasFlush::kNo) return {};
    plan.may_lack_flush = wants_newest;
  } else if (wants_newest) {
    const WallMillis at(std::min(plan.flushes.front().time.value() - 1, until.value()));
    const auto first =
        std::ranges::find_if(inventory.history.flushes, [&](const Flush& each) { return each.time > at; });
    return refusal(
        fmt::format("the stored log breaks off at {}, so the newest flush may be missing{}. To undo the flush of {} "
                    "all the same, add --at {}",
                    date_time_text(until), is_newest ? "; if no agent runs, start one first" : "",
                    date_time_text(first->time), date_time_text(at)));
  }
  if (may_lack_part(plan.flushes.back(), until, now)) plan.has_whole_flush = false;
  return {};
}

// An agent stores a new cluster as it is, also if that has yet to get its keys back.
Status check_not_empty(const Repository& repository, const RestorePlan& plan) {
  const std::vector<Span>& spans = plan.inventory.history.spans;
  bool had_keys = spans.front().timeline != plan.cut.timeline || !plan.inventory.history.flushes.empty();
  if (!had_keys && spans.front().last.link >= plan.replay.cut) return {};
  FLUX_TRY(const bool has_keys, has_user_keys(repository, plan.inventory, plan.replay.cut));
  if (has_keys) return {};
  // No log tells of a flush between two spans.
  for (auto span = spans.begin(); !had_keys && span != spans.end() && span->last.link < plan.replay.cut; ++span) {
    FLUX_TRY(had_keys, has_user_keys(repository, plan.inventory, span->last.link));
  }
  if (!had_keys) return {};
  return refusal(fmt::format("the cut of {} has no keys; choose one from 'fluxkv backup list' with --at or --timeline",
                             date_time_text(plan.cut.time)));
}

// The newest cut of the newest timeline that fits.
Result<CutPlace> find_fitting_cut(const Repository& repository, const ctrl::State& state, const RestorePlan& plan,
                                  absl::FunctionRef<bool(const api::Cut&)> fits) {
  FLUX_TRY(const auto timeline, choose_timeline(repository, plan.inventory, plan.options, state.upkeep.timeline()));
  FLUX_TRY(const CutPlace usual, find_cut(repository, plan.inventory, plan.options.at, timeline));
  FLUX_TRY(const api::Cut cut, read_cut(repository, usual.link));
  if (timeline || fits(cut)) return usual;
  for (const Span& span : plan.inventory.history.spans | std::views::reverse) {
    if (span.last.link >= usual.link || span.timeline == cut.timeline) continue;
    Result<CutPlace> older = find_cut(repository, plan.inventory, plan.options.at, span.timeline);
    if (older.status().code() == ErrorCode::kNotFound) continue;
    if (!older.ok()) return older.status();
    FLUX_TRY(const api::Cut other, read_cut(repository, older->link));
    if (fits(other)) return older;
  }
  return usual;
}

// Takes this cut, and the log after it up to `time`.
Status choose_moment(const Repository& repository, LinkNumber cut, std::optional<WallMillis> time, RestorePlan& plan) {
  plan.replay.cut = cut;
  FLUX_TRY(plan.replay.moment, find_moment(repository, plan.inventory, cut, time.value_or(WallMillis())));
  return {};
}

// Chooses what an earlier run has chosen.
Status choose_by_mark(const Repository& repository, uint64_t mark, RestorePlan& plan) {
  if ((mark & kMomentBit) == 0 && plan.inventory.span_of(LinkNumber(mark)) != nullptr) {
    return choose_moment(repository, LinkNumber(mark), std::nullopt, plan);
  }
  const WallMillis time(mark & ((uint64_t{1} << kTimeBits) - 1));
  for (const Span& span : plan.inventory.history.spans) {
    if ((mark & kMomentBit) == 0 || time < span.first.time || time > span.last.time) continue;
    FLUX_TRY(const CutPlace place, find_cut_in(repository, span, time));
    if (mark_of({.cut = place.link, .moment = Moment{.time = time}}) != mark) continue;
    return choose_moment(repository, place.link, time, plan);
  }
  return refusal("the cut of the restore that is under way was pruned; 'fluxkv restore --cancel' ends it");
}

Status choose_whole_cut(const Repository& repository, const ctrl::State& state, WallMillis now, RestorePlan& plan) {
  const RestoreOptions& options = plan.options;
  const std::optional<api::OpenRestore>& open = state.upkeep.restore;
  plan.goes_on = open.has_value();
  Status other = refusal("another whole restore is under way; 'fluxkv restore --cancel' ends it");
  if (open && open->repository != repository.id()) return other;
  if (open && open->cut == 0) return refusal("the restore is being cancelled; repeat 'fluxkv restore --cancel'");
  if (open && !options.at && !options.timeline) return choose_by_mark(repository, open->cut, plan);
  // An agent may have stored the new, empty cluster already.
  const bool is_new =
      state.upkeep.timelines.size() == 1 && state.upkeep.timelines[0].cause == api::Timeline::Cause::kFirstBackup;
  const auto is_of_another = [&](const api::Cut& cut) { return !is_new || cut.timeline != state.upkeep.timeline(); };
  FLUX_TRY(const CutPlace place, find_fitting_cut(repository, state, plan, is_of_another));
  FLUX_RETURN_IF_ERROR(choose_moment(repository, place.link, options.at, plan));
  if (!open || mark_of(plan.replay) == open->cut) return {};
  // A time in the future finds a newer cut with every try.
  const bool wants_newest = options.at.value_or(now) >= now && place == plan.inventory.progress.span.last;
  if (wants_newest) return choose_by_mark(repository, open->cut, plan);
  return refusal(
      "a whole restore of another time is under way; it goes on without --at and --timeline, and 'fluxkv "
      "restore --cancel' ends it");
}

Result<LinkNumber> choose_flushes(const Repository& repository, const ctrl::State& state, RestorePlan& plan) {
  FLUX_TRY(const std::vector<Flush> flushes, flushes_of(repository, plan.inventory, plan.options, state));
  const Inventory& inventory = plan.inventory;
  const RestoreOptions& options = plan.options;
  const auto span_of = [&](const Flush& flush) { return inventory.span_of(flush.cut_before.link); };
  const Span* span = nullptr;
  LinkNumber cut;
  WallMillis from;
  if (options.at) {
    FLUX_TRY(const CutPlace place, find_cut(repository, inventory, options.at, options.timeline));
    span = inventory.span_of(cut = place.link);
    from = *options.at;
  }
  for (const Flush& flush : flushes) {
    if (options.at || span_of(flush) == nullptr) continue;
    if (options.timeline.value_or(span_of(flush)->timeline) != span_of(flush)->timeline) continue;
    span = span_of(flush);
    from = WallMillis(flush.time.value() - std::min(flush.time.value(), kRepeatedFlushMs));
  }
  for (const Flush& flush : flushes) {
    if (span == nullptr || span_of(flush) != span) continue;
    if (flush.time < from) {
      plan.replay.flushes_after = std::max(plan.replay.flushes_after, flush.until);
      continue;
    }
    plan.flushes.push_back(flush);
    plan.replay.flushes_through = std::max(plan.replay.flushes_through, flush.last_link);
    cut = cut == LinkNumber() ? flush.cut_before.link : std::min(cut, flush.cut_before.link);
  }
  if (plan.flushes.empty()) {
    if (!inventory.damage.empty()) return inventory.damage.front();
    return Status(ErrorCode::kNotFound,
                  fmt::format("the stored log has no flush{}{}; it has all those that 'fluxkv backup run' has seen. To "
                              "restore keys from a cut, leave out --until-flush",
                              options.keyspace.empty() ? "" : " of keyspace " + api::key_text(options.keyspace),
                              options.at ? " after that time" : ""));
  }
  plan.replay.undoes_all = !options.at;
  plan.has_whole_flush = plan.replay.flushes_through <= span->last.link;
  plan.may_lack_start = plan.flushes.front().time < span->first.time + kRepeatedFlushMs;
  return cut;
}

Status choose_cut(const Repository& repository, const ctrl::State& state, WallMillis now, RestorePlan& plan) {
  const RestoreOptions& options = plan.options;
  if (options.is_whole) return choose_whole_cut(repository, state, now, plan);
  if (state.upkeep.restore) return refusal("a whole restore is under way; 'fluxkv restore --cancel' ends it");
  if (options.until_flush) {
    FLUX_TRY(plan.replay.cut, choose_flushes(repository, state, plan));
    return {};
  }
  // After a recovery, only the timeline before has a group that was dropped.
  const auto fits = [&](const api::Cut& cut) { return !options.group || has_group(cut, *options.group); };
  FLUX_TRY(const CutPlace place, find_fitting_cut(repository, state, plan, fits));
  return choose_moment(repository, place.link, options.at, plan);
}

}  // namespace

uint64_t mark_of(const ReplayPlan& plan) {
  return plan.moment ? kMomentBit | plan.cut.value() << kTimeBits | plan.moment->time.value() : plan.cut.value();
}

Result<RestorePlan> plan_restore(const Repository& repository, const Target& target, const RestoreOptions& options,
                                 WallMillis now) {
  RestorePlan plan{.options = options, .replay = {.only_group = options.group}};
  if (options.keyspace == "0") plan.options.keyspace = api::kDefaultKeyspaceName;
  if (options.until_flush) {
    FLUX_TRY(now, later_clock(repository, target, now));
  }
  FLUX_TRY(const ctrl::State state, await_agent(repository, target, plan, now));
  FLUX_RETURN_IF_ERROR(choose_cut(repository, state, now, plan));
  FLUX_TRY(plan.cut, read_cut(repository, plan.replay.cut));
  const ClusterVersion version = plan.replay.moment ? plan.replay.moment->version : plan.cut.version;
  FLUX_RETURN_IF_ERROR(check_version_reached(std::max(kVersion2, version), state.version));
  if (plan.cut.is_torn && !options.best_effort) {
    return refusal(
        "the cut was taken during a recovery that could not end, so ranges may be missing or old; "
        "--best-effort restores what it has");
  }
  if (options.group && (*options.group == kControlGroup || !has_group(plan.cut, *options.group))) {
    return Status(ErrorCode::kNotFound, fmt::format("the backup has no keys of group {}", *options.group));
  }
  if (options.is_whole && !plan.goes_on) FLUX_RETURN_IF_ERROR(check_empty(target, state));
  for (const auto& [id, keyspace] : state.config().keyspaces) {
    if (!options.is_whole || !api::is_reserved(keyspace.name)) continue;
    FLUX_TRY(const uint64_t stores, target.count(keyspace.ref()));
    if (stores > 0) plan.stores.push_back(keyspace.name);
  }
  const std::string& into = options.as.empty() ? plan.options.keyspace : options.as;
  for (const auto& [id, policy] : state.eviction) {
    const std::string& name = state.config().keyspace(id)->name;
    if (into.empty() || into == name) plan.caches.push_back(name);
  }
  if (!plan.flushes.empty()) {
    FLUX_RETURN_IF_ERROR(judge_end_of_log(plan, target, state, report_of(repository, state), now));
  } else if (!options.at && !options.timeline && !plan.goes_on && !options.group) {
    FLUX_RETURN_IF_ERROR(check_not_empty(repository, plan));
  }
  return plan;
}

}  // namespace flux::backup
