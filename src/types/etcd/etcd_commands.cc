// The rows of an etcd store.
#include <deque>

#include "base/planted.h"
#include "base/portion.h"
#include "types/etcd/transaction.h"
#include "types/row.h"

namespace flux::types::etcd {
namespace {

constexpr size_t kKeyPageBytes = 2_MiB;
// The answers of one log entry have a limit together.
constexpr size_t kWriteAnswerBytes = 16_KiB;
// Lists that began before a compaction have so long to end.
constexpr uint64_t kFreeingDelayTicks = 60 * kTicksInSecond;
constexpr uint64_t kEventsBetweenFreeing = 128;
constexpr size_t kHoldsMax = 4'096;

// The store had reached the revision at the tick.
struct Mark {
  uint64_t tick = 0;
  int64_t revision = 0;
  static void fields(auto& self, auto& io) { io(self.tick, self.revision); }
};

// The revisions that readers need, by their holders, each with the tick of its last Hold.
using Holds = std::map<uint64_t, Mark>;

// The steps that time brings.
struct Schedule {
  std::deque<Mark> marks;          // for compaction by age
  std::optional<Mark> compaction;  // that the horizon has not followed yet
  static void fields(auto& self, auto& io) { io(self.marks, self.compaction); }
};

// One command on a store. Each run() checks all before its first change, and sets `has_changed` for that.
class Run {
 public:
  Run(Keys& keys, const Stamp& stamp) : keys_(keys), stamp_(stamp), store_(&keys.open<EtcdStore>(0)) {}

  Head& head() { return store_->head(); }

  Refusal admit(bool writes) {
    if (stamp_.import != (head().import ? head().import->id : 0)) return Refusal::kImporting;
    if (writes && head().must_jump(stamp_.timeline)) jump();
    return stamp_.rules && *stamp_.rules != head().rules ? Refusal::kOldRules : Refusal::kNone;
  }
  void save() {
    if (has_changed_) keys_.save(*store_, "etcd", 'g');
  }

  // --- Reads

  static Refusal run(const ReadHead&, Nothing&) { return Refusal::kNone; }

  Refusal run(const ReadKeys& read, KeyPage& page) {
    History& history = store_->history();
    if (read.before && read.before->revision <= head().horizon) return Refusal::kCompacted;
    if (read.before && *read.before > history.now()) return Refusal::kFutureRevision;
    const Refusal refusal = read.before ? Refusal::kNone : check_readable(head(), read.revision);
    if (refusal != Refusal::kNone) return refusal;
    const Moment before = read.before.value_or(read.revision > 0 ? Moment::after(read.revision) : history.now());
    page =
        history.list(read.range, before, {.keys = read.limit, .bytes = portion(kKeyPageBytes), .values = read.values});
    if (read.counts && page.resume) page.count_now = history.count(read.range);
    return Refusal::kNone;
  }

  Refusal run(const ReadValues& read, std::vector<std::string>& values) {
    for (size_t bytes = 0; values.size() < read.puts.size() && bytes < portion(kKeyPageBytes) && keys_.ok();) {
      const Moment put = read.puts[values.size()];
      const std::optional<std::string_view> value = store_->history().value_at(put);
      if (!value) return put.revision > head().revision ? Refusal::kFutureRevision : Refusal::kCompacted;
      bytes += values.emplace_back(*value).size() + sizeof(std::string);
    }
    return Refusal::kNone;
  }

  Refusal run(const ReadEvents& read, EventPage& page) {
    if (read.from.revision < head().horizon) return Refusal::kCompacted;
    page = store_->history().events(read);
    return Refusal::kNone;
  }

  Refusal run(const ReadLease& read, LeasePage& page) {
    const std::optional<LeaseInfo> lease = store_->leases().find(read.id);
    if (!lease) return Refusal::kLeaseNotFound;
    page.lease = *lease;
    if (read.keys_from) store_->leases().add_keys(page, *read.keys_from);
    return Refusal::kNone;
  }

  Refusal run(const ReadLeases& read, std::vector<LeaseInfo>& leases) {
    leases = store_->leases().list(read.after);
    return Refusal::kNone;
  }

  Refusal run(const ReadRules&, std::string& rules) {
    store_->parts().get(Name(Tag::kRules).bytes(), rules);
    return Refusal::kNone;
  }

  // --- Writes

  Refusal run(const Txn& txn, Txn::Answer& results) {
    const int64_t before = head().revision;
    const uint64_t events = head().events;
    const size_t answer_bytes = txn.number() == Txn::kReading ? kKeyPageBytes : kWriteAnswerBytes;
    const Refusal refusal = run_transaction(*store_, txn, answer_bytes, results);
    has_changed_ = has_changed_ || head().revision != before;
    free_after_writing(events);
    return refusal;
  }

  Refusal run(const Puts& joined, Nothing&) {
    const auto is_right = [](const Put& put) { return put.is_valid() && put.is_plain(); };
    if (joined.puts.empty() || !std::ranges::all_of(joined.puts, is_right)) return Refusal::kMalformed;
    const uint64_t events = head().events;
    History& history = store_->history();
    for (const Put& put : joined.puts)
      history.put(put.key, put.value, 0, history.find(put.key)), history.end_revision();
    free_after_writing(events);
    return changed();
  }

  Refusal run(const Compact& compact, Nothing&) {
    if (compact.revision <= head().compacted) return Refusal::kCompacted;
    if (compact.revision > head().revision) return Refusal::kFutureRevision;
    head().compacted = compact.revision;
    if (compact.frees_now) raise_horizon(compact.revision), store_->history().free_some();
    return changed();
  }

  Refusal run(const Free& free, Nothing&) {
    if (free.revision > head().compacted) return Refusal::kFutureRevision;
    if (free.revision <= head().horizon) return Refusal::kNone;
    raise_horizon(free.revision), store_->history().free_some();
    return changed();
  }

  Refusal run(const Hold& hold, Nothing&) {
    if (hold.revision && *hold.revision < head().horizon) return Refusal::kCompacted;
    if (!keys_.type(0)) return Refusal::kNone;
    Holds holds = lasting_holds();
    holds.erase(hold.holder);
    if (holds.size() >= kHoldsMax) return Refusal::kTooManyKeys;
    if (hold.revision) holds[hold.holder] = {head().tick, *hold.revision};
    const Name name(Tag::kHolds);
    holds.empty() ? store_->parts().erase(name.bytes()) : store_->parts().put(name.bytes(), write_fields(holds));
    return changed();
  }

  Refusal run(const Grant& grant, Nothing&) {
    if (grant.id == 0 || grant.seconds <= 0 || grant.seconds > kLeaseSecondsMax) return Refusal::kMalformed;
    const std::optional<LeaseInfo> old = store_->leases().find(grant.id);
    if (old && !head().import) return Refusal::kLeaseExists;
    old ? store_->leases().renew({grant.id, grant.seconds, old->due}) : store_->leases().grant(grant.id, grant.seconds);
    return changed();
  }

  Refusal run(const Revoke& revoke, Nothing&) {
    const std::optional<LeaseInfo> lease = store_->leases().find(revoke.id);
    if (!lease) return Refusal::kLeaseNotFound;
    if (revoke.writable && store_->leases().has_key_outside(*lease, *revoke.writable)) return Refusal::kForeignKey;
    if (!store_->leases().fits_one_revision(*lease)) return Refusal::kTooManyKeys;
    store_->leases().revoke(*lease);
    return changed();
  }

  Refusal run(const Renew& renew, std::vector<int64_t>& seconds) {
    for (const int64_t id : renew.ids) {
      const std::optional<LeaseInfo> lease = store_->leases().find(id);
      // A lease that is due may have lost some of its keys.
      const bool lasts = lease && lease->due > head().tick;
      seconds.push_back(lasts ? lease->seconds : 0);
      if (lasts) store_->leases().renew(*lease), has_changed_ = true;
    }
    return Refusal::kNone;
  }

  Refusal run(const Tick& tick, Nothing&) {
    const bool advances = (tick.seen == head().tick || is_planted("etcd_ticks_count_twice")) && tick.steps > 0;
    if ((!advances && !head().has_backlog()) || !keys_.type(0)) return Refusal::kNone;
    if (advances) {
      head().tick += head().leases > 0 ? uint64_t{1} : tick.steps;
      follow_schedule(tick.retention);
    }
    store_->leases().expire_some();
    store_->history().free_some();
    return changed();
  }

  Refusal run(const SetRules& set, Nothing&) {
    if (set.rules.empty() || set.rules.size() > kRulesBytesMax) return Refusal::kMalformed;
    store_->parts().put(Name(Tag::kRules).bytes(), set.rules);
    renumber_rules();
    return changed();
  }

  Refusal run(const Jump& request, Nothing&) {
    if (request.is_forced && !has_changed_) jump();
    return Refusal::kNone;
  }

  // --- Imports

  Refusal run(const BeginImport& begin, Nothing&) {
    if (begin.revision < 1 || begin.revision > kRevisionMax || (begin.import && begin.import->id == 0))
      return Refusal::kMalformed;
    if (!head().import && head().events + head().leases + head().rules > 0) return Refusal::kNotEmpty;
    // A restore or a recovery may have taken back the end of the open import, and then the store must still jump.
    const Head old = head();
    store_ = &keys_.create<EtcdStore>(0);
    head().is_loaded = old.is_loaded, head().timeline = old.import ? old.timeline : stamp_.timeline;
    // Clients may know the revision of the empty store. `compacted` keeps it, for an import that is cancelled.
    const int64_t seen = old.import ? old.compacted : old.revision;
    if (seen > 1) head().compacted = seen;
    if (!begin.import && seen <= 1 && !old.is_loaded) return keys_.erase(0), has_changed_ = false, Refusal::kNone;
    head().import = begin.import;
    head().revision = head().horizon = begin.import ? begin.revision : std::max<int64_t>(seen, 1);
    head().free_next = head().free_passed = Moment::after(head().revision);
    return changed();
  }

  Refusal run(const ImportEvents& import, Nothing&) {
    bool are_valid = head().import && import.through.value_or(0) <= kRevisionMax;
    const bool is_whole = for_each_record<DatedEvent>(import.events, [&](const DatedEvent& each) {
      const Event& event = each.event;
      are_valid = are_valid && each.at.revision > 0 && each.at.revision < kRevisionMax && !event.key.empty() &&
                  event.key.size() <= kKeyBytesMax && event.value.size() <= kValueBytesMax && event.version >= 0 &&
                  event.version < kRevisionMax && (!event.is_deletion() || (event.value.empty() && event.lease == 0));
    });
    if (!is_whole || !are_valid) return Refusal::kMalformed;
    for_each_record<DatedEvent>(import.events,
                                [&](const DatedEvent& each) { store_->history().import(each.at, each.event); });
    if (import.through) head().revision = std::max(head().revision, *import.through), head().import->is_copied = true;
    return changed();
  }

  Refusal run(const EndImport& end, Nothing&) {
    if (!head().import || end.compacted < head().horizon || end.compacted > end.revision) return Refusal::kMalformed;
    if (end.revision != head().revision) return Refusal::kFutureRevision;
    head().import.reset();
    head().compacted = end.compacted;
    if (end.jumps || head().must_jump(stamp_.timeline)) jump();
    return changed();
  }

 private:
  Refusal changed() { return has_changed_ = true, Refusal::kNone; }

  Holds lasting_holds() {
    std::string stored;
    if (!store_->parts().get(Name(Tag::kHolds).bytes(), stored)) return {};
    auto holds = store_->parts().decode<Holds>(stored);
    std::erase_if(holds, [this](const auto& each) { return head().tick - each.second.tick > Hold::kTicks; });
    return holds;
  }

  void raise_horizon(int64_t revision) {
    for (const auto& [holder, hold] : lasting_holds()) revision = std::min(revision, hold.revision);
    store_->history().raise_horizon(revision);
  }

  // Ticks alone would fall behind many writers.
  void free_after_writing(uint64_t events_before) {
    if (head().events / kEventsBetweenFreeing != events_before / kEventsBetweenFreeing) store_->history().free_some();
  }

  // No store is as fast as the time, which therefore lies ahead of every timeline, also after several restores. A step
  // beyond it would end that, so it is only for a clock that is behind.
  int64_t beyond_all_seen() {
    constexpr int64_t kStep = 1'000'000'000, kRevisionsInMilli = 100, kBeginOf2026 = 1'767'225'600'000;
    const int64_t millis = static_cast<int64_t>(keys_.time_of_day().value()) - kBeginOf2026;
    const int64_t by_time = kRevisionsInMilli * millis;
    return by_time > std::max(head().revision, kStep) ? by_time : head().revision + kStep;
  }

  // Doors may still have the rules of another timeline, so no number may come twice.
  void renumber_rules() { head().rules = std::max(head().rules + 1, static_cast<uint64_t>(beyond_all_seen())); }

  void jump() {
    if (head().rules > 0) renumber_rules();
    head().revision = head().compacted = beyond_all_seen();
    store_->history().raise_horizon(head().revision);
    head().timeline = std::max(head().timeline, stamp_.timeline);
    head().is_loaded = false;
    has_changed_ = true;
  }

  void follow_schedule(Retention retention) {
    constexpr uint64_t kMarks = 10;
    const Name name(Tag::kSchedule);
    std::string stored;
    Schedule schedule =
        store_->parts().get(name.bytes(), stored) ? store_->parts().decode<Schedule>(stored) : Schedule();
    Head& now = head();
    std::deque<Mark>& marks = schedule.marks;
    if (retention.ticks == 0) marks.clear();
    for (; !marks.empty() && now.tick - marks.front().tick >= retention.ticks; marks.pop_front())
      now.compacted = std::max(now.compacted, marks.front().revision);
    const bool is_mark_due =
        marks.empty() ? now.compacted < now.revision : now.tick - marks.back().tick > retention.ticks / kMarks;
    if (retention.ticks > 0 && is_mark_due) marks.push_back({now.tick, now.revision});
    if (retention.revisions > 0 && retention.revisions < static_cast<uint64_t>(now.revision))
      now.compacted = std::max(now.compacted, now.revision - static_cast<int64_t>(retention.revisions));

    if (schedule.compaction && now.tick - schedule.compaction->tick >= kFreeingDelayTicks)
      raise_horizon(std::exchange(schedule.compaction, std::nullopt)->revision);
    if (!schedule.compaction && now.horizon < now.compacted) schedule.compaction = {now.tick, now.compacted};
    if (const std::string bytes = write_fields(schedule); bytes != stored) store_->parts().put(name.bytes(), bytes);
  }

  Keys& keys_;
  const Stamp& stamp_;
  EtcdStore* store_;
  bool has_changed_ = false;
};

template <typename Request>
struct Command {
  Stamp stamp;
  Request request;
  static void fields(auto& self, auto& io) { io(self.stamp, self.request); }
};

template <typename Request, Memory memory>
void run_command(std::string_view arguments, Keys& keys, Answer& answer) {
  Command<Request> command;
  if (!decode_arguments(arguments, command)) return keys.fail("the arguments of an operation are malformed");
  if constexpr (std::same_as<Request, Txn>) {
    if (memory == kReads && command.request.number() != Txn::kReading) return keys.fail("the operation may only read");
  }
  Run run(keys, command.stamp);
  if (!keys.ok()) return;
  typename Request::Answer body;
  Refusal refusal = run.admit(memory != kReads);
  if (refusal == Refusal::kNone) refusal = run.run(command.request, body);
  run.save();
  const std::string bytes = refusal == Refusal::kNone ? write_fields(body) : std::string();
  answer.string(write_fields(Reply{.refusal = refusal, .head = run.head(), .body = bytes}));
}

template <typename Request, Memory memory>
Row store_row(std::string_view name, Work work, uint16_t number) {
  Row made{number < Hold::kNumber ? kVersion3 : kVersion4, number, name, 0, kOneKey, memory, work, ""};
  made.run = run_command<Request, memory>;
  made.show = [](std::string_view arguments) {
    Command<Request> command;
    FieldLister lister;
    if (decode_arguments(arguments, command)) lister(command.stamp, command.request);
    return std::move(lister.fields);
  };
  if constexpr (std::same_as<Request, Txn>) {
    made.elements = [](std::string_view arguments) {
      Command<Txn> command;
      return decode_arguments(arguments, command) ? elements_of(command.request) : 0;
    };
  } else if (work == kSome) {
    made.elements = [](std::string_view) { return uint64_t{1'024}; };
  }
  return made;
}

template <typename Request, Memory memory>
Row store_row(std::string_view name, Work work) {
  return store_row<Request, memory>(name, work, Request::kNumber);
}

}  // namespace

}  // namespace flux::types::etcd

namespace flux::types {

Rows etcd_rows() {
  using namespace etcd;  // NOLINT(google-build-using-namespace)
  return {
      store_row<ReadHead, kReads>("etcd.head", kSmall),
      store_row<ReadKeys, kReads>("etcd.keys", kSome),
      store_row<ReadValues, kReads>("etcd.values", kSome),
      store_row<ReadEvents, kReads>("etcd.events", kSome),
      store_row<ReadLease, kReads>("etcd.lease", kSome),
      store_row<ReadLeases, kReads>("etcd.leases", kSome),
      store_row<ReadRules, kReads>("etcd.rules", kSome),
      store_row<Txn, kReads>("etcd.txn", kSome, Txn::kReading),
      store_row<Txn, kFrees>("etcd.txn", kSome, Txn::kDeleting),
      store_row<Txn, kGrows>("etcd.txn", kSome, Txn::kPutting),
      store_row<Puts, kGrows>("etcd.puts", kSmall),
      store_row<Compact, kFrees>("etcd.compact", kSome),
      store_row<Grant, kGrows>("etcd.grant", kSmall),
      store_row<Revoke, kFrees>("etcd.revoke", kSome),
      store_row<Renew, kFrees>("etcd.renew", kSmall),
      store_row<Tick, kFrees>("etcd.tick", kSome),
      store_row<SetRules, kFrees>("etcd.set-rules", kSmall),
      store_row<Jump, kFrees>("etcd.jump", kSmall),
      store_row<BeginImport, kFrees>("etcd.begin-import", kSmall),
      store_row<ImportEvents, kGrows>("etcd.import", kSome),
      store_row<EndImport, kFrees>("etcd.end-import", kSmall),
      store_row<Hold, kFrees>("etcd.hold", kSmall),
      store_row<Free, kFrees>("etcd.free", kSome),
  };
}

}  // namespace flux::types
