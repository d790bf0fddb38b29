#include "backup/moment.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/overloaded.h"
#include "base/planted.h"
#include "base/probe.h"
#include "base/progress.h"
#include "kv/entry_codec.h"
#include "kv/shard_command.h"
#include "kv/txn_step.h"

namespace flux::backup {
namespace {

// The steps of transactions and moves for which a step in another group waits.
enum class Fact : uint8_t { kLocked = 1, kDecided, kFinished, kFrozen, kArrived };

// A collision only adds an entry that is not needed.
template <typename Subject>
size_t hash_of(Fact fact, const Subject& subject) {
  return std::hash<std::string>()(static_cast<char>(fact) + write_fields(subject));
}

struct HandOver {
  ShardId shard;
  ConfigNum num;
  static void fields(auto& self, auto& io) { io(self.shard, self.num); }
};

// The entries between two cuts. Stamps come from the clocks of the leaders, so a step may have an earlier one than the
// step in another group that has caused it.
class Stretch {
 public:
  // Keeps the late Finishes that have one of these hashes.
  Stretch(const api::Cut& first, WallMillis time, std::set<size_t> wanted = {})
      : time_(time), wanted_(std::move(wanted)) {
    for (const auto& [life, last] : first.last) logs_[life] = {.life = life, .through = last.index};
  }

  Status add(const Run& run) {
    const auto found = logs_.find(run.life);
    if (found == logs_.end()) return {};
    FLUX_TRY(const api::LoggedEntries entries, read_fields<api::LoggedEntries>(run.entries, "a run of entries"));
    log_ = &found->second;
    index_ = run.after.index;
    for (const api::LoggedEntry& entry : entries) {
      index_ = index_ + 1;
      if (entry.type != EntryType::kCommand) continue;
      kv::EntryReader reader(entry.data);
      FLUX_RETURN_IF_ERROR(reader.status());
      stamp_ = reader.stamp();
      const WallMillis stamp = wall_of(stamp_);
      log_->is_past_time = log_->is_past_time || stamp >= time_;
      if (!log_->is_past_time) log_->through = index_, has_entries_ = true;
      if (run.life.group == kControlGroup) continue;
      first_write_ = std::min(first_write_, stamp);
      while (!reader.done()) {
        FLUX_RETURN_IF_ERROR(reader.next(request_));
        for (const api::Command& command : request_.commands) add_command(command);
      }
    }
    return {};
  }

  // Whether an entry is older than the time.
  bool has_entries() const { return has_entries_; }
  WallMillis first_write() const { return first_write_; }

  // Adds the causes of the chosen entries, and their causes in turn. Returns the last entry of each group.
  std::map<api::GroupLife, Index> close() {
    std::ranges::sort(causes_, {}, &Cause::fact);
    for (bool has_grown = true; std::exchange(has_grown, false);) {
      for (auto& [life, log] : logs_) {
        for (; log.met < log.needs.size() && log.needs[log.met].index <= log.through; ++log.met) {
          has_grown = meet(log.needs[log.met]) || has_grown;
        }
      }
    }
    std::map<api::GroupLife, Index> through;
    for (const auto& [life, log] : logs_) through[life] = log.through;
    return through;
  }
  // After close(): the hashes of the Finishes that the chosen entries need.
  const std::set<size_t>& missing_finishes() const { return missing_finishes_; }
  std::vector<std::pair<api::GroupLife, std::string>>& finishes() { return finishes_; }

 private:
  struct Need {
    Fact kind;
    size_t fact;
    Index index;
    Version causes_until;  // a step with a later stamp is a late copy
  };
  struct Log {
    api::GroupLife life;
    Index through;
    bool is_past_time = false;
    std::vector<Need> needs;  // in the order of the log
    size_t met = 0;           // so many of them
  };
  struct Cause {
    size_t fact;
    Log* log;
    Index index;
    Version stamp;
  };

  void needs(Fact fact, const auto& subject, Version causes_until = {}) {
    log_->needs.push_back({fact, hash_of(fact, subject), index_, causes_until});
  }
  // `stamp`: 0 if the step cannot be told from a late copy by its time.
  void causes(Fact fact, const auto& subject, Version stamp = {}) {
    if (log_->is_past_time) causes_.push_back({hash_of(fact, subject), log_, index_, stamp});
  }

  // Returns whether a log has grown. A new leader may repeat a Finish long after its first time, so that step comes
  // without the entries before it.
  bool meet(const Need& need) {
    bool has_grown = false;
    for (const Cause& cause : std::ranges::equal_range(causes_, need.fact, {}, &Cause::fact)) {
      if (cause.index <= cause.log->through || cause.stamp > need.causes_until) continue;
      if (need.kind == Fact::kFinished) {
        FLUX_PROBE("a moment needs a later Finish");
        missing_finishes_.insert(need.fact);
      } else {
        cause.log->through = cause.index;
        has_grown = true;
      }
    }
    return has_grown;
  }

  // The state machine refuses a command that cannot be decoded, so such a one needs nothing.
  void add_command(const api::Command& command) {
    if (const auto* const txn = std::get_if<api::TxnStep>(&command)) {
      if (const Result<kv::Step> step = kv::decode_step(txn->bytes); step.ok()) add_step(*step, txn->bytes);
    } else if (const auto* const change = std::get_if<api::ShardChange>(&command)) {
      if (const auto decoded = kv::decode_shard_command(change->bytes); decoded.ok()) add_shard_command(*decoded);
    }
  }

  void add_step(const kv::Step& step, std::string_view bytes) {
    const auto forget = [&](const std::vector<kv::BatchId>& ids) {
      for (const kv::BatchId& id : ids) needs(Fact::kFinished, id);
    };
    std::visit(Overloaded{
                   [&](const kv::Lock& lock) { causes(Fact::kLocked, lock.id, stamp_); },
                   [&](const kv::Prepare& prepare) { causes(Fact::kLocked, prepare.id); },
                   [&](const kv::Decide& decide) {
                     needs(Fact::kLocked, decide.id, decide.decision.time.last);
                     causes(Fact::kDecided, decide.id);
                     forget(decide.forgotten);
                   },
                   [&](const kv::Finish& finish) {
                     if (finish.lock_version == Version()) return;
                     needs(Fact::kDecided, finish.id);
                     causes(Fact::kFinished, finish.id);
                     if (log_->is_past_time && wanted_.contains(hash_of(Fact::kFinished, finish.id)))
                       finishes_.emplace_back(log_->life, bytes);
                   },
                   [&](const kv::Forget& each) { forget(each.ids); },
                   [](const auto&) {},
               },
               step);
  }

  void add_shard_command(const kv::ShardCommand& command) {
    std::visit(Overloaded{
                   [&](const kv::ApplyConfig& config) {
                     for (const kv::ShardCut& cut : config.cuts) {
                       if (cut.kind == kv::ShardCut::Kind::kGive)
                         causes(Fact::kFrozen, HandOver{cut.shard, config.num});
                     }
                   },
                   [&](const kv::Import& each) {
                     if (!each.chunk.frozen()) return;
                     needs(Fact::kFrozen, HandOver{each.shard, each.chunk.num});
                     causes(Fact::kArrived, HandOver{each.shard, each.chunk.num});
                   },
                   [&](const kv::Release& release) { needs(Fact::kArrived, HandOver{release.shard, release.num}); },
                   [](const auto&) {},
               },
               command);
  }

  const WallMillis time_;
  const std::set<size_t> wanted_;
  std::set<size_t> missing_finishes_;
  std::vector<std::pair<api::GroupLife, std::string>> finishes_;
  std::map<api::GroupLife, Log> logs_;
  std::vector<Cause> causes_;  // of the entries that their stamps leave out
  bool has_entries_ = false;
  WallMillis first_write_{UINT64_MAX};
  Log* log_ = nullptr;  // with index_ and stamp_: the entry that is being added
  Index index_;
  Version stamp_;
  api::DecodedRequest request_;  // reused, to save allocations
};

}  // namespace

Result<std::optional<Moment>> find_moment(const Repository& repository, const Inventory& inventory, LinkNumber cut,
                                          WallMillis time) {
  const std::optional<Moment> none;
  const Span* const span = inventory.span_of(cut);
  FLUX_TRY(const api::Cut first, read_cut(repository, cut));
  if (is_planted("restore_takes_an_old_cut") || span == nullptr || cut == span->last.link ||
      time <= first.time + kCutAgeMaxMs)
    return none;
  Stretch stretch(first, time);
  std::optional<api::Cut> next;
  LinkNumber last_link;
  const Status read =
      repository.for_each_link(cut + 1, span->last.link, [&](LinkNumber number, Result<Repository::StoredLink> link) {
        if (!link.ok()) return link.status();
        for (const Run& run : link->runs) FLUX_RETURN_IF_ERROR(stretch.add(run));
        next = std::move(link->cut);
        last_link = number;
        return next ? Status(ErrorCode::kCancelled, "") : Status();
      });
  if (!next) {
    const Status failure = read.ok() ? Status(ErrorCode::kCorruption, link_name(last_link) + " has no cut") : read;
    if (!is_damage(failure)) return failure;
    return failure.with(fmt::format("--at {} is the newest time before this damage", date_time_text(first.time)));
  }
  if (groups_of(first) != groups_of(*next)) {
    if (next->time <= std::min(time, stretch.first_write()) + kGroupChangeMaxMs) return none;
    return Status(ErrorCode::kNotFound,
                  fmt::format("{} is in a gap of the backup, because a group has come or gone meanwhile; the nearest "
                              "times that it has are {} and {}",
                              date_time_text(time), date_time_text(first.time), date_time_text(next->time)));
  }
  if (!stretch.has_entries()) return none;
  Moment moment{.time = time, .last_link = last_link, .version = next->version, .through = stretch.close()};
  if (stretch.missing_finishes().empty()) return std::optional(std::move(moment));
  Stretch again(first, time, stretch.missing_finishes());
  const auto add_link = [&](LinkNumber, const Result<Repository::StoredLink>& link) {
    if (!link.ok()) return link.status();
    for (const Run& run : link->runs) FLUX_RETURN_IF_ERROR(again.add(run));
    return Status();
  };
  FLUX_RETURN_IF_ERROR(repository.for_each_link(cut + 1, last_link, add_link));
  moment.finishes = std::move(again.finishes());
  return std::optional(std::move(moment));
}

}  // namespace flux::backup
