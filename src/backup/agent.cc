#include "backup/agent.h"

#include <fmt/core.h>

#include <algorithm>

#include "backup/prune.h"
#include "base/portion.h"
#include "ctrl/command.h"

namespace flux::backup {
namespace {

constexpr size_t kLinkBytes = 8_MiB;
constexpr Micros kReportEvery = Millis(10'000);
constexpr Micros kWarnEvery = Millis(10'000);
constexpr Micros kRetryPause = Millis(200);
constexpr Micros kRefusalPause = Millis(1'000);
constexpr Micros kMakeRoomEvery = Millis(10'000);
// Entries of a cut that are not committed after this time probably never will be.
constexpr Micros kCommitWaitMax = Millis(1'000);
constexpr Micros kLastCutWaitMax = Millis(3'000);
// The agent rereads its repository after so many intervals, within these bounds.
constexpr int kCutsBetweenLooks = 10;
constexpr Micros kLookEveryMin = Millis(1'000), kLookEveryMax = Millis(60'000);
constexpr uint32_t kAbandonedBasesMax = 10;
// About as fast as a restore loads a base.
constexpr uint64_t kLoadedBytesInMicro = 20;

}  // namespace

Result<std::unique_ptr<Agent>> Agent::start(Connection& connection, const Repository& repository,
                                            const AgentOptions& options) {
  FLUX_TRY(Inventory inventory, read_inventory(repository));
  if (!inventory.damage.empty()) log::error("{} -> taking new bases", inventory.damage.front().message());
  const LinkNumber newest_cut = inventory.progress.span.last.link;
  const Result<api::Cut> cut = newest_cut != LinkNumber() ? read_cut(repository, newest_cut) : api::Cut();
  if (!cut.ok() && !is_damage(cut.status())) return cut.status();
  ChainWriter chain(repository, std::move(inventory), groups_of(cut.ok() ? *cut : api::Cut()));
  return std::unique_ptr<Agent>(new Agent(connection, repository, options, std::move(chain)));
}

Agent::Agent(Connection& connection, const Repository& repository, const AgentOptions& options, ChainWriter chain)
    : connection_(connection), repository_(repository), options_(options), chain_(std::move(chain)) {
  const Progress& progress = chain_.progress();
  for (const Base& base : progress.copying) copies_[base.id].node = base.node;
  if (!options.is_continuous && progress.is_in_span) chain_.start_over(progress.timeline);
  if (!progress.tails.empty()) log::info("going on where the last agent has ended");
}

Result<Micros> Agent::step() {
  const MonoTime began = connection_.now();
  Result<Micros> pause = work();
  if (!pause.ok()) return bear(pause.status(), began);
  return pause;
}

// Somebody frees space, or renews a credential. A refusal before the first cut is the cluster's, for a wrong user.
bool Agent::outlives(ErrorCode code) const {
  const bool is_refusal = code == ErrorCode::kIo || (code == ErrorCode::kPermissionDenied && !cut_.last.empty());
  return may_pass(code) || (options_.is_continuous && (code == ErrorCode::kNoSpace || is_refusal));
}

Result<Micros> Agent::bear(Status failure, MonoTime since) {
  const MonoTime now = connection_.now();
  failing_since_ = failing_since_.value_or(since);
  if (!outlives(failure.code())) return failure;
  if (!options_.is_continuous && now >= *failing_since_ + options_.patience) return failure;
  const bool needs_help = !may_pass(failure.code());
  // An election is not worth a warning.
  const bool is_long = now >= *failing_since_ + std::min(options_.interval, kWarnEvery);
  if (failure.code() == ErrorCode::kNoSpace) {
    failure = std::move(failure).with("the repository needs more space; old log goes only after a new snapshot");
  }
  if (now >= next_warning_at_ && (needs_help || is_long || cut_.last.empty())) {
    needs_help ? log::error("{} -> the backup stands still, trying again", failure.message())
               : log::warn("{} -> trying again", failure.message());
    next_warning_at_ = now + kWarnEvery;
    has_warned_ = true;
  }
  if (failure.code() == ErrorCode::kNoSpace) make_room();
  return needs_help ? kRefusalPause : std::min({now - *failing_since_ + Millis(5), kRetryPause, options_.interval});
}

Result<Micros> Agent::work() {
  if (options_.is_continuous && connection_.now() >= next_look_at_) FLUX_RETURN_IF_ERROR(mend_repository());
  FLUX_RETURN_IF_ERROR(chain_.retry());
  if (const MonoTime began = connection_.now(); began >= next_cut_at_) {
    FLUX_RETURN_IF_ERROR(follow());
    const MonoTime ended = connection_.now();
    // If the logs take all the time, bases still get half of it.
    next_cut_at_ = std::max(began + options_.interval, copies_.empty() ? ended : ended + (ended - began));
    if (chain_.progress().is_in_span) failing_since_.reset();
    watch_room();
  }
  const bool is_complete = !options_.is_continuous && chain_.progress().is_in_span;
  if (is_complete) next_report_at_ = {};
  if (connection_.now() >= next_report_at_) FLUX_RETURN_IF_ERROR(report());
  is_done_ = is_complete;
  if (is_done_) return Micros(0);
  prune_if_due();
  return copy_bases();
}

Result<Micros> Agent::copy_bases() {
  if (const std::optional<api::GroupLife> life = next_to_copy()) FLUX_RETURN_IF_ERROR(open_base(*life));
  close_unwanted_bases();
  if (!chain_.progress().copying.empty()) {
    FLUX_TRY(const bool goes_on, copy_some());
    return goes_on ? Micros(0) : Millis(5);
  }
  meter_.reset();
  return std::max(Micros(0), std::min(next_cut_at_, next_report_at_) - connection_.now());
}

Status Agent::mend_repository() {
  constexpr std::string_view kAdvice = "no rule of expiry and no other program may delete objects there";
  if (Status config = repository_.check_config(); !config.ok()) {
    if (!is_damage(config)) return config;
    // The cluster raises the alarm, also if this agent ends.
    if (!std::exchange(lacks_config_, true) || connection_.now() >= next_report_at_) std::ignore = report();
    FLUX_RETURN_IF_ERROR(repository_.put_config_back());
    log::error("{} -> stored it again; {}", config.message(), kAdvice);
  }
  if (std::exchange(lacks_config_, false)) next_report_at_ = {};
  FLUX_RETURN_IF_ERROR(chain_.retry());
  if (chain_.complete_at() != WallMillis()) {
    Status found = watch_.look(chain_.bases_of_cut(), newest_cut().link);
    if (!found.ok() && !is_damage(found)) return found;
    if (!found.ok()) {
      FLUX_TRY(const std::vector<std::string> pieces, repository_.store().list("base/", ""));
      log::error("{}, so the newest cut cannot be restored -> taking new bases; {}", found.message(), kAdvice);
      chain_.start_after(pieces.empty() ? ChainWriter::Loss::kAllBases : ChainWriter::Loss::kSomeObjects);
      next_report_at_ = {};
    }
  }
  next_look_at_ = connection_.now() + std::clamp(kCutsBetweenLooks * options_.interval, kLookEveryMin, kLookEveryMax);
  return {};
}

Status Agent::stop() {
  FLUX_RETURN_IF_ERROR(mend_repository());
  const uint64_t cuts_before = complete_cuts_;
  Status failure;
  // The node that the agent asked last may be gone, a group may be electing its leader, or one may be new.
  for (const MonoTime end = connection_.now() + kLastCutWaitMax; complete_cuts_ == cuts_before;) {
    failure = follow();
    if (failure.ok() && complete_cuts_ == cuts_before) failure = copy_bases().status();
    if (!failure.ok() && !may_pass(failure.code())) return failure;
    FLUX_RETURN_IF_ERROR(chain_.retry());
    if (connection_.now() >= end) break;
    connection_.sleep(failure.ok() ? Millis(1) : kRetryPause);
  }
  if (!cut_.last.empty()) {
    // Also without a new cut, the link says until when nothing has changed.
    FLUX_RETURN_IF_ERROR(chain_.write());
    if (complete_cuts_ == cuts_before && (failure.ok() || !chain_.progress().is_in_span))
      return {ErrorCode::kPrecondition, "the snapshots are not complete; the next agent goes on with them"};
  }
  if (failure.ok()) failure = report();
  if (!failure.ok())
    log::warn("{} -> {}", failure.message(),
              complete_cuts_ == cuts_before ? "there is no last cut" : "the cluster does not know of the last cut");
  return {};
}

Status Agent::follow() {
  const api::BackupCall take = api::TakeCut{.may_be_torn = !options_.is_continuous};
  FLUX_TRY(api::Cut cut, connection_.ask<api::Cut>(api::Tool::kBackup, take));
  adopt_groups(cut);
  cut_ = std::move(cut);
  bool is_whole = true;
  bool has_bases = true;
  for (const auto& [life, last] : cut_.last) {
    if (chain_.progress().tails.contains(life)) {
      FLUX_TRY(const bool is_there, follow_group(life, last));
      is_whole = is_whole && is_there;
      if (is_there && options_.is_continuous) replay_times_.follow(life, last.index);
    }
    const auto tail = chain_.progress().tails.find(life);
    has_bases = has_bases && tail != chain_.progress().tails.end() && tail->second.base_time.has_value();
  }
  if (!has_bases) return {};
  if (!is_whole) return {ErrorCode::kUnavailable, "an entry of a cut was not committed"};
  const bool is_new = chain_.add_cut(cut_, options_.is_continuous);
  if (is_new) FLUX_RETURN_IF_ERROR(chain_.write());
  if (copies_.empty() && std::exchange(has_warned_, false)) log::info("the backup goes on");
  const bool begins_span = is_new && newest_cut() == chain_.progress().span.first;
  if (complete_cuts_++ > 0 && !begins_span) return {};
  next_report_at_ = {};
  if (options_.is_continuous) log::info("the backup is complete at {} -> following", date_time_text(cut_.time));
  return {};
}

void Agent::adopt_groups(const api::Cut& cut) {
  const Progress& progress = chain_.progress();
  if (cut.timeline != progress.timeline) {
    if (!progress.tails.empty()) log::warn("the cluster has another timeline -> taking new bases");
    chain_.start_over(cut.timeline);
  }
  std::vector<api::GroupLife> gone;
  for (const auto& [life, tail] : progress.tails) {
    if (!cut.last.contains(life)) gone.push_back(life);
  }
  for (const api::GroupLife life : gone) chain_.forget(life), replay_times_.forget(life);
}

Result<bool> Agent::follow_group(api::GroupLife life, EntryId last) {
  const Tail& tail = chain_.progress().tails.at(life);
  const auto lose = [&](std::string_view why) {
    if (options_.is_continuous) log::warn("{} -> taking a new base", why);
    chain_.lose(life);
    return false;
  };
  // The tail was committed before the cut began.
  if (last.index <= tail.last.index && last != tail.last) {
    return lose(fmt::format("group {} has lost entry {}", life.group, tail.last));
  }
  for (Micros waited{0}; tail.last.index < last.index && waited < kCommitWaitMax;) {
    const api::BackupCall read = api::ReadLog{
        .timeline = cut_.timeline, .life = life, .after = tail.last, .after_crc = tail.crc, .through = last.index};
    Result<std::string> entries = connection_.call(api::Tool::kBackup, write_fields(read));
    if (entries.status().code() == ErrorCode::kNotFound) return lose(entries.status().message());
    if (!entries.ok()) return entries.status();
    const uint64_t bytes = entries->size();
    FLUX_TRY(const size_t count, chain_.add_entries(life, std::move(entries).value()));
    if (chain_.gathered_bytes() >= kLinkBytes) FLUX_RETURN_IF_ERROR(chain_.write());
    if (connection_.now() >= next_report_at_ + kReportEvery && complete_cuts_ > 0) FLUX_RETURN_IF_ERROR(report());
    if (count > 0 && is_gap_better_than_log(bytes / count * (last.index.value() - tail.last.index.value()))) {
      log::warn("the repository has no room for the log that it lacks -> leaving a gap, and taking new bases");
      chain_.start_over(cut_.timeline);
      return false;
    }
    if (count > 0) continue;
    const Micros pause = std::max<Micros>(Millis(1), waited);
    connection_.sleep(pause);
    waited += pause;
  }
  return tail.last == last;
}

std::optional<api::GroupLife> Agent::next_to_copy() const {
  const Progress& progress = chain_.progress();
  const auto lacks_base = [&](api::GroupLife life) {
    const auto tail = progress.tails.find(life);
    return tail == progress.tails.end() || !tail->second.base_time;
  };
  if (!progress.copying.empty() && lacks_base(progress.copying.back().life)) return std::nullopt;
  for (const auto& [life, last] : cut_.last) {
    if (lacks_base(life)) return life;
  }
  if (!progress.copying.empty() || !progress.is_in_span) return std::nullopt;
  const auto every_ms = static_cast<uint64_t>(std::chrono::duration_cast<Millis>(options_.base_every).count());
  std::optional<api::GroupLife> oldest;
  for (const auto& [life, tail] : progress.tails) {
    const bool is_long = tail.log_bytes > std::max(4 * tail.base_bytes, options_.log_bytes_min);
    const bool is_old = cut_.time >= *tail.base_time + every_ms || cut_.time + every_ms < *tail.base_time;
    const bool is_slow =
        replay_times_.of(life) > std::max(options_.replay_max, Micros(tail.base_bytes / kLoadedBytesInMicro));
    const bool is_due = is_long || is_slow || is_old || due_for_room_.contains(life);
    if (is_due && (!oldest || tail.base_time < progress.tails.at(*oldest).base_time)) oldest = life;
  }
  return oldest;
}

Status Agent::open_base(api::GroupLife life) {
  const auto tail = chain_.progress().tails.find(life);
  const bool is_new = tail == chain_.progress().tails.end();
  const Index at_least = std::max(cut_.last.at(life).index, is_new ? Index() : tail->second.last.index);
  const api::OpenBase open{.timeline = cut_.timeline, .life = life, .id = connection_.entropy(), .at_least = at_least};
  const Result<api::OpenedBase> opened = connection_.ask<api::OpenedBase>(api::Tool::kBackup, api::BackupCall(open));
  if (!opened.ok()) return opened.status();
  const Base& base = chain_.begin_base({.life = life,
                                        .id = open.id,
                                        .last = opened->last,
                                        .time = cut_.time,
                                        .bytes = opened->bytes,
                                        .node = opened->node});
  furthest_ = 0;
  copies_[base.id] = {base.node, std::make_unique<BaseCopy>(connection_, repository_, base, 0)};
  replay_times_.begin_base(life, opened->last.index);
  if (base.bytes < portion(BaseCopy::kPieceBytes)) return {};
  // The next agent can go on with this base, and the nodes keep the log after it.
  if (is_new) next_report_at_ = {};
  return chain_.write();
}

Result<bool> Agent::copy_some() {
  const Base base = chain_.progress().copying.back();
  std::unique_ptr<BaseCopy>& copy = copies_.at(base.id).bytes;
  if (copy == nullptr) {
    uint64_t last_piece = 0;
    FLUX_RETURN_IF_ERROR(repository_.for_each_name(base_folder(base), [&](const std::string& name) {
      last_piece = number_in(name).value_or(last_piece);
      return Status();
    }));
    copy = std::make_unique<BaseCopy>(connection_, repository_, base, last_piece);
  }
  const Result<BaseCopy::Step> step = copy->step();
  if (step.status().code() == ErrorCode::kNotFound) {
    if (++abandoned_ >= kAbandonedBasesMax && !options_.is_continuous) return step.status();
    log::warn("group {}: {} -> taking another base", base.life.group, step.status().message());
    chain_.abandon_base();
    connection_.sleep(std::min(kRetryPause * abandoned_, options_.interval));
    return true;
  }
  if (!step.ok()) return step.status();
  show_progress(copy->bytes());
  if (copy->bytes() > furthest_) furthest_ = copy->bytes(), failing_since_.reset();
  if (*step != BaseCopy::Step::kFinished) return *step == BaseCopy::Step::kGoesOn;
  abandoned_ = 0;
  copied_bytes_ += copy->bytes();
  round_bytes_ += copy->bytes();
  chain_.finish_base(copy->bytes());
  due_for_room_.erase(base.life);
  if (!chain_.progress().is_in_span && !next_to_copy()) next_cut_at_ = {};
  if (copy->bytes() >= portion(BaseCopy::kPieceBytes)) FLUX_RETURN_IF_ERROR(chain_.write());
  close_unwanted_bases();
  return true;
}

void Agent::close_unwanted_bases() {
  std::erase_if(copies_, [this](const auto& each) {
    const std::vector<Base>& wanted = chain_.progress().copying;
    if (std::ranges::find(wanted, each.first, &Base::id) != wanted.end()) return false;
    // If this fails, the node closes the base by itself after some minutes.
    const api::BackupCall close = api::CloseBase{.node = each.second.node, .id = each.first};
    std::ignore = connection_.call(api::Tool::kBackup, write_fields(close));
    return true;
  });
}

void Agent::show_progress(uint64_t bytes) {
  const Progress& progress = chain_.progress();
  if (!meter_) meter_.emplace("copying bases", 0), round_bytes_ = 0;
  // Groups that have yet to be opened are taken to be as large as this one.
  const uint64_t estimate = std::max(bytes, progress.copying.back().bytes);
  const size_t unopened = cut_.last.size() - std::min(cut_.last.size(), progress.tails.size());
  meter_->set(round_bytes_ + bytes, round_bytes_ + estimate * (1 + unopened));
}

Status Agent::report() {
  const Progress& progress = chain_.progress();
  // The cuts of another timeline may be those of another cluster.
  const bool has_cut = !lacks_config_ && progress.span.timeline == progress.timeline;
  api::BackupReport report{.place = repository_.store().shown().substr(0, ctrl::kReasonBytesMax),
                           .timeline = progress.timeline,
                           .complete_at = has_cut ? chain_.complete_at() : WallMillis(),
                           .is_continuous = options_.is_continuous};
  for (const auto& [life, tail] : progress.tails) {
    if (!options_.is_continuous && progress.is_in_span) break;
    const auto stored = chain_.stored_tails().find(life);
    report.needs_after[life.group] = (stored != chain_.stored_tails().end() ? stored->second : tail).last.index;
  }
  const api::BackupCall send = api::SendReport{.repository = repository_.id(), .report = std::move(report)};
  Status status = connection_.call(api::Tool::kBackup, write_fields(send)).status();
  // After a change of the timeline, the next cut tells what to do.
  if (!status.ok() && status.code() != ErrorCode::kPrecondition) return status;
  next_report_at_ = connection_.now() + kReportEvery;
  return {};
}

void Agent::prune_if_due() {
  if (pruning_.valid() && pruning_.wait_for(Micros(0)) != std::future_status::timeout) end_pruning();
  if (options_.keep == Micros(0) || complete_cuts_ == 0 || pruning_.valid() || connection_.now() < next_prune_at_)
    return;
  next_prune_at_ = connection_.now() + std::min<Micros>(options_.keep / 4, std::chrono::hours(1));
  begin_pruning(chain_.complete_at());
}

// Empty if nothing is ever pruned, or if the store cannot tell.
std::optional<uint64_t> Agent::room_beside_bases() const {
  const std::optional<uint64_t> free = repository_.store().free_bytes();
  if (options_.keep == Micros(0) || !chain_.progress().is_in_span || !free) return std::nullopt;
  uint64_t needed = chain_.gathered_bytes();
  for (const auto& [life, tail] : chain_.progress().tails) needed += tail.base_bytes;
  return *free - std::min(*free, needed);
}

// A gap gives up log, so it must buy bases that fit. The data may have grown since the last ones. Without any room it
// is too late, and the log may as well use what is left.
bool Agent::is_gap_better_than_log(uint64_t missing_bytes) {
  if (missing_bytes == 0) return false;
  const uint64_t room = room_beside_bases().value_or(0);
  if (room == 0 || room >= std::min<uint64_t>(kLinkBytes, missing_bytes)) return false;
  uint64_t needed = chain_.gathered_bytes();
  for (const auto& [life, last] : cut_.last) {
    const api::OpenBase open{.timeline = cut_.timeline, .life = life, .id = connection_.entropy(), .at_least = {}};
    const Result<api::OpenedBase> opened = connection_.ask<api::OpenedBase>(api::Tool::kBackup, api::BackupCall(open));
    if (!opened.ok()) return false;
    needed += opened->bytes;
    copies_[open.id] = {opened->node, nullptr};
    close_unwanted_bases();
  }
  return needed < repository_.store().free_bytes().value_or(0);
}

// The log after the newest bases cannot be pruned, and a full repository takes no newer ones. So they are due when that
// log has taken half of the room. Space that other bases have taken is no reason, since more of them would free none.
void Agent::watch_room() {
  if (!chain_.progress().copying.empty() || next_to_copy()) return;
  const uint64_t room = room_beside_bases().value_or(0);
  uint64_t log_bytes = 0;
  for (const auto& [life, tail] : chain_.progress().tails) log_bytes += tail.log_bytes;
  if (room == 0 || log_bytes < room) return;
  log::info("the repository fills up -> taking new bases, so that the log before them can be pruned");
  due_for_room_ = groups_of(cut_);
}

// No cut can be stored now, so the age of the old ones counts from the present.
void Agent::make_room() {
  if (pruning_.valid()) end_pruning();
  if (connection_.now() < next_room_at_) return;
  const Result<api::Cut> cut = connection_.ask<api::Cut>(api::Tool::kBackup, api::BackupCall(api::TakeCut{}));
  const bool keeps_all = options_.keep == Micros(0);
  next_room_at_ = connection_.now() + (keeps_all ? kMakeRoomEvery : std::min(options_.keep / 4, kMakeRoomEvery));
  // No cut is older than the time 0, so only bases that were given up go then.
  begin_pruning(keeps_all ? WallMillis() : cut.ok() ? cut->time : chain_.complete_at());
  end_pruning();
}

void Agent::begin_pruning(WallMillis now) {
  // One clock that is far ahead must not end the whole history.
  now = std::min(now, connection_.wall_now());
  pruning_ = std::async(repository_.launch(), [this, now]() -> Result<Start> {
    FLUX_TRY(const PrunePlan plan, plan_prune(repository_, now, options_.keep));
    FLUX_RETURN_IF_ERROR(prune(repository_, plan).status());
    if (plan.old_bases > 0) log::info("--keep is over -> the oldest cut is of {}", date_time_text(plan.start.cut.time));
    return plan.start;
  });
}

void Agent::end_pruning() {
  const Result<Start> start = pruning_.get();
  start.ok() ? chain_.leave_out(*start) : log::error("cannot prune: {}", start.status().message());
}

}  // namespace flux::backup
