#include "node/upkeep/scrub_checks.h"

#include <algorithm>

#include "base/log.h"

namespace flux::node::scrub {
namespace {

constexpr Micros kUnaskedMax = Millis(30'000);
// After a slice, the scan pauses this many times as long: it gets a tenth of a core.
constexpr int64_t kPausePerWork = 9;
// A slice that has waited for a processor or a disk has not used a core all that time.
constexpr Micros kSlicePauseMax = Millis(200);

std::string describe_damage(const Scan::Report& report) {
  constexpr size_t kPartBytesMax = 300;
  std::string text;
  for (const Status* const error : {&report.state, &report.snapshot_file, &report.log}) {
    if (!error->ok()) text += (text.empty() ? "" : "; ") + error->message().substr(0, kPartBytesMax);
  }
  std::ranges::replace_if(text, [](char c) { return c < ' ' || c > '~'; }, '?');
  return text;
}

}  // namespace

void Checks::take(Replica& replica) {
  const GroupId group = replica.id();
  const Index index = replica.state_machine().applied().index;
  forget(group);
  const Scan::Files files{
      .fs = parts_.shared.world.fs,
      .snapshots = parts_.shared.snapshots,
      .wal = parts_.shared.wal,
      .group = group,
      .log_first = parts_.shared.wal.has_group(group) ? parts_.shared.wal.state(group).base.index + 1 : index,
      .log_last = index};
  checks_[group] = {.index = index,
                    .asked_at = parts_.loop.now(),
                    .scan = std::make_shared<Scan>(replica.engine().snapshot(), files)};
}

Result<Finding> Checks::ask(const Replica& replica, Index index) {
  if (replica.state_machine().applied().index < index) return Status(ErrorCode::kUnavailable, "the replica lags");
  const auto found = checks_.find(replica.id());
  if (found == checks_.end() || found->second.index != index) return Status(ErrorCode::kNotFound, "no such check");
  Check& check = found->second;
  check.asked_at = parts_.loop.now();
  if (!std::exchange(check.has_begun, true)) run_slice(replica.id(), check.scan);
  return check.finding;
}

// The memory engine copies each leaf that changes while a state is kept, and a full node refuses writes.
void Checks::drop_unwanted() {
  const Admission& admission = parts_.shared.admission;
  const uint64_t limit = admission.refusal_bytes();
  const bool is_tight = parts_.is_in_memory() && limit != 0 && admission.memory_used() > limit - limit / 20;
  for (auto next = checks_.begin(); next != checks_.end();) {
    const auto& [group, check] = *next++;
    const bool takes_memory = is_tight && check.scan != nullptr;
    if (takes_memory) log::warn("group {}: memory is near max-memory -> this replica skips a scrub", group);
    if (takes_memory || parts_.loop.now() - check.asked_at > kUnaskedMax) forget(group);
  }
}

void Checks::forget(GroupId group) {
  auto old = checks_.extract(group);
  if (old.empty() || old.mapped().scan == nullptr) return;
  // The state may be the last reference to much memory.
  parts_.shared.world.background.submit(
      parts_.loop, [scan = std::move(old.mapped().scan)]() mutable { scan.reset(); }, [] {}, [] {});
}

Checks::Check* Checks::find(GroupId group, const std::weak_ptr<Scan>& scan) {
  const auto found = checks_.find(group);
  const bool is_same = found != checks_.end() && found->second.scan != nullptr && found->second.scan == scan.lock();
  return is_same ? &found->second : nullptr;
}

void Checks::run_slice(GroupId group, const std::weak_ptr<Scan>& scan) {
  if (find(group, scan) == nullptr) return;
  env::Loop& loop = parts_.loop;
  const auto took = std::make_shared<Micros>();
  auto work = [&loop, scan, took] {
    const MonoTime began = loop.precise_now();
    if (const std::shared_ptr<Scan> wanted = scan.lock()) wanted->step();
    *took = loop.precise_now() - began;
  };
  auto done = [this, &loop, alive = lifetime_.watch(), group, scan, took] {
    Check* const check = *alive ? find(group, scan) : nullptr;
    if (check == nullptr) return;
    if (check->scan->is_done()) return finish(group, *check);
    loop.call_after(std::min(*took * kPausePerWork, kSlicePauseMax), [this, alive, group, scan] {
      if (*alive) run_slice(group, scan);
    });
  };
  parts_.shared.world.background.submit(loop, std::move(work), [] {}, std::move(done));
}

void Checks::finish(GroupId group, Check& check) {
  const Scan::Report report = std::exchange(check.scan, nullptr)->report();
  check.finding = {.is_complete = true, .hash = report.hash, .damage = describe_damage(report)};
  if (check.finding.damage.empty()) return;
  log::error("group {}: a scrub has found damage: {} -> check the disk", group, check.finding.damage);
  // A state with damaged files needs a repair, so its hash must agree with no other.
  if (report.state.code() == ErrorCode::kCorruption) check.finding.hash += parts_.shared.identity.node.value();
  if (report.state.ok()) return heal(group, report);
  if (report.state.code() != ErrorCode::kCorruption) forget(group);
}

// The state in the engine has everything that the damaged files had.
void Checks::heal(GroupId group, const Scan::Report& report) {
  constexpr Micros kBusyPause = Millis(100);
  Replica* const replica = parts_.replicas.find(group);
  if (replica == nullptr || !replica->running()) return;
  if (snapshots_.is_saving(group) || replica->install()) {
    parts_.loop.call_after(kBusyPause, lifetime_.guard([this, group, report] { heal(group, report); }));
    return;
  }
  auto done = [this, group, report](const Result<SavedSnapshot>& saved) {
    Replica* const healed = parts_.replicas.find(group);
    if (!saved.ok() || healed == nullptr) return;  // the next scrub tries again
    if (!report.snapshot_file.ok() && saved->path != report.snapshot_path) {
      (void)parts_.shared.world.fs.remove(report.snapshot_path);  // it may be gone already
    }
    if (!report.log.ok() && healed->running()) {
      // A start cannot tell whether a damaged record was a vote, unless a later record has the vote.
      wal::Wal& wal = parts_.shared.wal;
      if (Status status = wal.set_hard_state(group, wal.state(group).hard_state); !status.ok()) {
        return healed->halt(std::move(status));
      }
      snapshots_.cut_log(*healed, saved->meta.last, LogLength::kTooLong);
    }
    log::info("group {}: snapshot {} replaces the damaged data", group, saved->meta.last);
  };
  snapshots_.take(*replica, std::move(done), LogLength::kUsual);
}

}  // namespace flux::node::scrub
