#include "node/replica/write_path.h"

#include <algorithm>
#include <utility>

#include "api/command_scope.h"
#include "api/errors.h"
#include "api/limits.h"
#include "api/request_codec.h"
#include "base/probe.h"
#include "node/replica/expiry_sweeper.h"

namespace flux::node {
namespace {

// The versions between the stamps of two entries in one millisecond; see spaced().
constexpr uint64_t kStampSpacing = 1'024;
// A mixed run whose estimate takes longer counts as too much work.
constexpr Micros kEstimateMax = Millis(5);

// Leaves the version before an entry's first one unused. A reader of a feed may have been told that it has all up to
// the last entry, and needs that version for an expiry (client::set_expiries_apart).
Version spaced(Version now, Version last) {
  const Version next = last + kStampSpacing;
  return wall_of(last) == wall_of(now) && wall_of(next) == wall_of(now) ? next : now;
}

// The log's buffers and the links have several copies of a large entry, whichever node or door it has come from.
size_t copies_of_next(const WriteQueue& queue) {
  constexpr size_t kLargeEntryBytes = 2_MiB, kWeight = 2;
  const size_t bytes = queue.next_entry_bytes();
  return queue.next_entry_copies() + (bytes > kLargeEntryBytes ? kWeight * bytes : 0);
}

// The next entry does not fit. If one of its copies is too large by itself, smaller ones stay. Otherwise memory is
// full.
std::vector<WriteWaiter> take_copies_without_room(WriteQueue& queue, const Admission& admission) {
  const auto is_too_large = [&](const WriteWaiter& each) {
    return each.work.copies && !admission.check_memory_for_copies(each.work.bytes).ok();
  };
  if (std::ranges::any_of(queue.next_entry().waiters, is_too_large)) return queue.take_gathered_if(is_too_large);
  return queue.take_gathered_if([](const WriteWaiter& each) { return each.work.copies; });
}

// Whether the commands are meant for the group itself, so that no other group could carry them out.
bool is_about_the_group(std::span<const api::Command> commands) {
  return std::any_of(commands.begin(), commands.end(), [](const api::Command& command) {
    return api::scope_of(command).kind == api::CommandScope::Kind::kOneGroup;
  });
}

// The head of a lone script with its declared keys, if the request is far from its limit with that head, too.
const api::SharedText* separable_head(std::span<const api::Command> commands) {
  constexpr size_t kKeysMax = 100;
  constexpr size_t kPartBytesMax = api::kRequestBytesMax / 4;
  static_assert((kKeysMax + 1) * api::kKeyBytesMax < api::kRequestBytesMax / 3);
  const auto* const script = commands.empty() ? nullptr : std::get_if<api::Script>(&commands.back());
  if (script == nullptr || script->head == nullptr || commands.size() > kKeysMax) return nullptr;
  const auto is_key = [](const api::Command& each) { return std::holds_alternative<api::Compare>(each); };
  const bool is_small = std::max(script->bytes.size(), (*script->head)->size()) <= kPartBytesMax;
  return is_small && std::ranges::all_of(commands.first(commands.size() - 1), is_key) ? script->head : nullptr;
}

}  // namespace

WritePath::WritePath(const Parts& parts, Reads reads)
    : replica_(parts.replica),
      host_(replica_.host()),
      state_machine_(replica_.state_machine()),
      log_(parts.log),
      committed_(parts.committed),
      ahead_(parts.ahead),
      leadership_(parts.leadership),
      evictor_(parts.evictor),
      reads_(std::move(reads)),
      gate_(state_machine_, parts.waits, queue_, host_.replica_options().election_timeout_max),
      coordinator_(host_, replica_, resolver_, quotas_,
                   {.submit = [this](WaitingWrite write) { submit(std::move(write), true); },
                    .send_elsewhere = [this](WaitingWrite write) { send_elsewhere(std::move(write)); }}),
      scripts_(host_, state_machine_, queue_, coordinator_, resolver_, [this] { replica_.wake(); }) {}

WritePath::~WritePath() { rhythm_.count(load_, {}); }

// --- Inputs ----------------------------------------------------------------------------------------------------------

Status WritePath::admit(bool erases_only, std::string_view request) {
  if (!replica_.running())
    return Status(ErrorCode::kUnavailable, "this replica has stopped: " + replica_.halted.message());
  if (replica_.is_retiring) return Status(ErrorCode::kUnavailable, "this node's replica of the group is being removed");
  if (!has_room_for(request, replica_.requests(), queue_.bytes(), host_.admission().queue_bytes_max())) [[unlikely]] {
    const bool has_many = replica_.requests() >= api::kGroupRequestsMax;
    return {ErrorCode::kOverloaded,
            has_many ? "too many requests are waiting" : "too many bytes are waiting to be written"};
  }
  if (core().lacks_standbys(host_.loop().now())) return standbys_are_silent();
  // Commands to the controller are few and small. An operator needs them most while disks or memory are full.
  if (replica_.is_control()) return {};
  if (replica_.leads() && host_.admission().is_disk_short()) leadership_.give_way(host_.loop().now());
  FLUX_RETURN_IF_ERROR(replica_.check_space(erases_only));
  return host_.admission().check_memory(erases_only);
}

void WritePath::begin(WriteWaiter& waiter) {
  waiter.slot = replica_.take_slot();
  waiter.number = replica_.new_ticket();
}

void WritePath::refuse(WriteWaiter waiter, const Status& why) {
  waiter.slot.free();
  answer_later(host_.loop(), std::move(waiter.done), {.status = why});
}

Status WritePath::estimate_work(const api::WriteRequest& request, bool is_run, ExpectedWork& work) {
  if (!queue_.has_gathered() && !queue_.has_proposed()) work_.forget();
  work.is_link = request.link.has_value();
  if (replica_.install) return {};
  if (quotas_.has_quotas()) [[unlikely]]
    FLUX_RETURN_IF_ERROR(quotas_.check(request));
  if (request.mixed_run) {
    FLUX_RETURN_IF_ERROR(estimate_mixed_run(request, work));
  } else {
    work = work_.of(request.keyspace, request.commands);
  }
  if (work.copies) quotas_.note_copies(request.keyspace.id, work.bytes);
  if (is_run) work = {};  // its size bounds what it copies
  work.is_link = request.link.has_value();
  if (evictor_.counts_uses()) evictor_.note_request(request.keyspace.id, request.commands, host_.wall_now());
  if (ahead_.is_needed()) work_.add_reads(request.commands.size(), work);
  return {};
}

Status WritePath::estimate_mixed_run(const api::WriteRequest& run, ExpectedWork& work) {
  if (!gate_.is_open() && gate_.removes_awaited(run))
    return {ErrorCode::kPrecondition, "a mixed run cannot remove elements that clients wait for"};
  work_.growth().note_progress(queue_.first_under_way(), replica_.next_ticket());
  // The sizes of values may have to come from a disk.
  const MonoTime until = ahead_.is_needed() ? host_.loop().precise_now() + kEstimateMax : MonoTime::infinite();
  const size_t bytes = work_.of_mixed_run(run, [&] { return host_.loop().precise_now() >= until; });
  if (bytes > api::kEntryWorkTarget) {
    FLUX_PROBE("a mixed run is too much work");
    return {ErrorCode::kTooLarge, "the mixed run is too much work; send fewer commands at once"};
  }
  work = {.bytes = static_cast<uint32_t>(bytes)};
  return {};
}

void WritePath::write(const api::WriteRequest& request, api::WriteDone done, const InLane& order) {
  if (Status status = admit(api::erases_only(request.commands)); !status.ok()) {
    return answer_later(host_.loop(), std::move(done), {.status = std::move(status)});
  }
  WriteWaiter waiter{
      .done = std::move(done),
      .deadline = std::min(request.deadline, host_.loop().now() + host_.replica_options().request_timeout.get()),
      .may_reroute = !is_about_the_group(request.commands),
      .order = order};
  begin(waiter);
  // A group of the newest version can apply every command of a client. route() checks all other requests.
  const bool needs_check = !waiter.may_reroute || state_machine_.cluster_version() < kNewestVersion;
  if (core().may_propose().ok() && !holds_writes_back() && !queue_.has_pending() && !needs_check &&
      !waits_for_quotas() && (replica_.install || !ahead_.lacks_sizes(waiter.number, request)) &&
      (gate_.is_open() || gate_.lets_pass(request, waiter, host_.loop().now()))) {
    Status status = estimate_work(request, false, waiter.work);
    if (status.ok()) status = gather(request, waiter);
    return status.ok() ? replica_.wake() : refuse(std::move(waiter), status);
  }
  WaitingWrite write{.request = {}, .waiter = std::move(waiter)};
  if (Status status = api::append_request(write.request, request); !status.ok())
    return refuse(std::move(write.waiter), status);
  route_new(std::move(write));
}

// The leader encodes the request once, straight into the entry.
inline Status WritePath::gather(const api::WriteRequest& request, WriteWaiter& waiter) {
  const auto add = [&](const api::WriteRequest& plain) {
    return queue_.gather(waiter, [&plain](std::string& out) { return api::append_request(out, plain); });
  };
  const api::SharedText* const head = separable_head(request.commands);
  if (head == nullptr && !request.trace) return add(request);
  api::WriteRequest plain = request;
  plain.trace.reset();  // it is only for the leader, which is here
  if (head == nullptr) return add(plain);
  waiter.script_head = *head;
  commands_.assign(request.commands.begin(), request.commands.end());
  std::get<api::Script>(commands_.back()).head = nullptr;
  plain.commands = commands_;
  return add(plain);
}

void WritePath::submit(WaitingWrite write, bool erases_only) {
  if (replica_.running() && replica_.is_retiring) return send_elsewhere(std::move(write));
  if (Status status = admit(erases_only, write.request); !status.ok()) return refuse(std::move(write.waiter), status);
  begin(write.waiter);
  route_new(std::move(write));
}

void WritePath::change_config(raft::ConfigChange change, api::AdminDone done) {
  if (!replica_.running()) return done(replica_.halted);
  const uint64_t ticket = replica_.new_ticket();
  config_changes_.emplace(ticket, std::move(done));
  replica_.step(raft::ConfigProposed{.ticket = ticket, .change = std::move(change)});
}

void WritePath::change_group(const kv::ShardCommand& command, absl::AnyInvocable<void()> done) {
  const std::string bytes = kv::encode(command);
  const api::Command commands[] = {api::ShardChange{.bytes = bytes}};
  write({.commands = commands}, lifetime_.guard([done = std::move(done)](const api::WriteReply&) mutable { done(); }));
}

void WritePath::expire(const std::vector<kv::Overdue>& overdue, absl::AnyInvocable<void(const Status&)> done) {
  const std::vector<api::Command> commands = expire_commands(overdue);
  write({.commands = commands}, lifetime_.guard([this, done = std::move(done)](const api::WriteReply& reply) mutable {
    expired_keys_ += count_expired(reply);
    done(reply.status);
  }));
}

// --- The way to the leader -------------------------------------------------------------------------------------------

// The caller still has the bytes that it has received. A very large write goes on when those are freed.
void WritePath::route_new(WaitingWrite write) {
  if (api::fits_log(write.request.size())) return route(std::move(write));
  write.waiter.allow_time_for(write.request, host_.replica_options().request_timeout);
  keep_pending(std::move(write));
  host_.loop().post(lifetime_.guard([this] { retry_pending(); }));
}

void WritePath::route(WaitingWrite write) {
  write.waiter.allow_time_for(write.request, host_.replica_options().request_timeout);
  if (replica_.is_retiring) return send_elsewhere(std::move(write));
  // A leader that hands over keeps the writes of other nodes: if it refused some and then went on leading, later ones
  // would overtake them.
  if (write.waiter.only_in && (*write.waiter.only_in != core().term() || !replica_.leads())) {
    write.waiter.slot.free();
    return write.waiter.done(
        {.status = Status(ErrorCode::kNotLeader, "this node does not lead the group in the sender's term")});
  }
  // The write has waited since before the recovery. Its position would name the old timeline, and so pass for lost.
  if (replica_.facts.is_recovering && !replica_.is_control()) {
    FLUX_PROBE("a waiting write meets a recovery");
    return refuse(std::move(write.waiter), {ErrorCode::kUnavailable, "a recovery has begun"});
  }
  const bool wait = must_wait();
  if (core().may_propose().ok() && !wait) {
    const Status allowed = state_machine_.check_proposal(write.request);
    if (allowed.ok()) {
      const api::DecodedRequest& proposal = state_machine_.proposal();
      if (!replica_.install && ahead_.lacks_sizes(write.waiter.number, proposal.view()))
        return keep_pending(std::move(write));
      if (!gate_.is_open() && !gate_.lets_pass(proposal.view(), write.waiter, host_.loop().now())) {
        write.waiter.waits.set(api::Wait::kBlockedClients, host_.loop().now());
        return queue_.add_deferred(std::move(write));
      }
      write.waiter.waits.set(api::Wait::kNone, host_.loop().now());
      if (api::is_txn_step(write.request) && take_step(write)) return;
      if (const Status fits = estimate_work(proposal.view(), proposal.is_run, write.waiter.work); !fits.ok())
        return refuse(std::move(write.waiter), fits);
      const Status gathered = queue_.gather(write.waiter, [&write](std::string& out) {
        out.append(write.request);
        return Status();
      });
      FLUX_CHECK(gathered.ok());
      return replica_.wake();
    }
    // A new leader may have yet to apply the entry that raises the version. Until then, the write waits.
    if (replica_.leads_with_newest_state()) {
      const bool lacks_chains = state_machine_.proposal().link && state_machine_.cluster_version() < kVersion4;
      return refuse(std::move(write.waiter), lacks_chains ? api::out_of_turn() : allowed);
    }
  }
  const NodeId leader = core().leader();
  if (wait || leader == kNobody || leader == core().id()) return keep_pending(std::move(write));
  write.waiter.waits.set(api::Wait::kNone, host_.loop().now());
  forward(std::move(write));
}

void WritePath::retry_deferred() {
  for (WaitingWrite& write : gate_.take_deferred()) route(std::move(write));
  gate_.forget_passed();
}

bool WritePath::take_step(WaitingWrite& write) {
  const kv::Step step = kv::step_of(write.request).value();  // check_proposal() has decoded it
  if (std::holds_alternative<kv::Run>(step)) {
    scripts_.expect_locks();
    coordinator_.add(std::move(write));
    return true;
  }
  const auto* const push = std::get_if<kv::Push>(&step);
  if (push == nullptr && !std::holds_alternative<kv::Fetch>(step)) return false;
  if (push != nullptr) {
    write.waiter.slot.free();
    answer_later(host_.loop(), std::move(write.waiter.done),
                 {.results = {{.applied = coordinator_.is_aborted(*push)}}});
    return true;
  }
  const auto answer = [this](WaitingWrite fetched) {
    fetched.waiter.slot.free();
    replica_.between_entries([this, fetch = std::move(fetched)]() mutable { answer_fetch(std::move(fetch)); });
  };
  replica_.install ? answer(std::move(write)) : ahead_.fetch_for_step(std::move(write), answer);
  return true;
}

void WritePath::answer_fetch(WaitingWrite write) {
  if (!replica_.running()) return refuse(std::move(write.waiter), {ErrorCode::kUnavailable, "the replica has stopped"});
  const env::ScopedActivity activity(host_.loop(), {"serving a transaction", replica_.id()});
  api::WriteReply reply;
  reply.status = state_machine_.transactions().answer(std::get<kv::Fetch>(kv::step_of(write.request).value()),
                                                      reply.results.emplace_back());
  answer_later(host_.loop(), std::move(write.waiter.done), std::move(reply));
}

bool WritePath::holds_writes_back() const {
  if (queue_.has_forwarded()) return queue_.doubts_forwarded() || queue_.forwarded_in() != core().term();
  return !replica_.leads() && (!queue_.appended().empty() || is_confirming_scripts_);
}

void WritePath::forward(WaitingWrite write) {
  const Term term = core().term();
  const uint64_t number = write.waiter.number;
  const WaitingWrite& kept = queue_.add_forwarded(term, std::move(write));
  host_.forward_write({.leader = core().leader(),
                       .group = replica_.id(),
                       .term = term,
                       .request = kept.request,
                       .origin = {.node = core().id(), .number = number},
                       .lane = kept.waiter.order.lane,
                       .script_head = kept.waiter.script_head},
                      lifetime_.guard([this, term, number](const Result<std::string_view>& answer) {
                        on_forward_result(term, number, answer);
                      }));
}

void WritePath::send_elsewhere(WaitingWrite write) {
  write.waiter.slot.free();
  if (write.waiter.may_reroute) return host_.reroute(std::move(write));
  write.waiter.done({.status = Status(ErrorCode::kNotLeader, "this node's replica of the group is being removed")});
}

void WritePath::keep_pending(WaitingWrite write) {
  if (replica_.is_retiring) return send_elsewhere(std::move(write));
  const bool awaits_measure = quotas_.is_ahead_of_measure() && replica_.leads();
  if (awaits_measure) FLUX_PROBE("a write waits until a quota has counted the earlier ones");
  const api::Wait why = awaits_measure             ? api::Wait::kEarlierEntries
                        : ahead_.waits_for_sizes() ? api::Wait::kEngine
                                                   : api::Wait::kLeader;
  if (why == api::Wait::kLeader) FLUX_PROBE("a write waits for a leader");
  write.waiter.waits.set(why, host_.loop().now());
  queue_.add_pending(std::move(write));
  replica_.wake();
}

void WritePath::end_wait_for_quotas() {
  if (has_writes_that_will_end() || !replica_.is_readable()) return;
  if (!quotas_.measure_growth()) return replica_.wake();
  const bool has_held_back = quotas_.is_ahead_of_measure();
  quotas_.forget_growth();
  if (has_held_back) retry_pending();
}

void WritePath::retry_pending() {
  if (!replica_.running() || core().leader() == kNobody) return;
  reads_.retry_pending();
  for (WaitingWrite& write : queue_.take_pending()) {
    // They may have waited for a transfer of leadership that has failed.
    Status space = replica_.check_space(false);
    if (!space.ok()) {
      const Result<bool> erases_only = api::check_request(write.request);
      if (erases_only.ok() && *erases_only) space = replica_.check_space(true);
    }
    space.ok() ? route(std::move(write)) : refuse(std::move(write.waiter), space);
  }
}

// --- Proposals -------------------------------------------------------------------------------------------------------

// Entries for which there is no room wait until earlier ones are committed. A replica that does not lead proposes them
// all the same: the core refuses them, and their requests find another way.
api::Wait WritePath::wait_of_next() const {
  using enum api::Wait;
  // Programs that are being confirmed may have to run again, and must not see later writes then.
  if (is_confirming_scripts_) return kQuorum;
  if (!core().may_propose().ok()) return kNone;  // the core will refuse the entry, and its writes go elsewhere
  if (committed_.engine_wait()) return committed_.engine_wait()->why;
  if (waits_for_copies() || waits_for_saves()) return kMemory;
  if (replica_.is_index_behind) return kEngine;
  if (evictor_.is_behind() && waits_for_eviction()) return kEviction;
  // On a short disk, only deletions are gathered.
  const uint64_t kept = host_.admission().is_disk_short() ? kRoomForOtherLeaders : kRoomForDeletions;
  if (!log_.has_room(queue_.next_entry_bytes(), kept)) return kDisk;
  if (!scripts_.wants_next()) return core().has_room_for(queue_.next_entry_bytes()) ? kNone : kQuorum;
  if (ahead_.fetches_for_scripts()) return kEngine;
  // Scripts read the state that their entry will find.
  return replica_.is_readable() && core().applied_index() == core().last_index() ? kNone : kEarlierEntries;
}

// A copy is small when it arrives, and passes the memory limit then. So only a few may be under way.
bool WritePath::waits_for_copies() const {
  constexpr uint64_t kShareOfMemory = 16;
  const size_t next = copies_of_next(queue_);
  if (next == 0 || !queue_.has_proposed()) return false;
  const uint64_t limit = host_.admission().memory_bytes_max();
  return limit != 0 && copied_bytes_ > 0 && copied_bytes_ + next > limit / kShareOfMemory;
}

bool WritePath::propose_next(MonoTime now) {
  if (ahead_.is_needed() && scripts_.wants_next() && core().may_propose().ok() &&
      !ahead_.fetch_for_scripts(queue_.next_entry())) {
    queue_.close_next_entry();  // the keys of later scripts would be missing
    return false;
  }
  if (!queue_.has_proposed()) copied_bytes_ = 0;
  if (queue_.next_entry_copies() > 0 && core().may_propose().ok()) {
    if (copied_bytes_ == 0 && host_.admission().memory_bytes_max() != 0) host_.wrote_much();
    if (const Status room = host_.admission().check_memory_for_copies(queue_.next_entry_copies()); !room.ok()) {
      for (WriteWaiter& waiter : take_copies_without_room(queue_, host_.admission())) {
        const Status own = host_.admission().check_memory_for_copies(waiter.work.bytes);
        refuse(std::move(waiter), own.ok() ? room : own);
      }
      return true;
    }
  }
  copied_bytes_ += copies_of_next(queue_);
  if (evictor_.is_behind() && !is_eviction_next()) evictor_.note_proposed(queue_.next_entry_bytes());
  const Version now_stamp = version_at(host_.wall_now());
  const Version stamp = last_stamp_ = state_machine_.feeds().listens() ? spaced(now_stamp, last_stamp_) : now_stamp;
  if (scripts_.wants_next() && core().may_propose().ok()) {
    stage_scripts(now, stamp);
    return false;  // scripts take time, so the next ones wait for another turn
  }
  EntryDraft draft = queue_.take_gathered();
  kv::stamp_entry(draft.bytes, stamp);
  const SharedBytes data(std::move(draft.bytes));
  propose(now, {.data = data, .waiters = std::move(draft.waiters)}, data);
  return true;
}

void WritePath::propose(MonoTime now, ProposedEntry asked, SharedBytes entry) {
  rhythm_.begun(host_.loop().now());
  const uint64_t ticket = replica_.new_ticket();
  asked.stages.asked = host_.loop().now();
  asked.stages.wait = entry_waits_.longest(now);
  for (WriteWaiter& waiter : asked.waiters) waiter.waits.set(api::Wait::kNone, now);
  queue_.add_proposed(ticket, std::move(asked));
  core().step(now, raft::Proposal{.ticket = ticket, .data = std::move(entry)});
}

void WritePath::stage_scripts(MonoTime now, Version stamp) {
  const env::ScopedActivity activity(host_.loop(), {"running scripts", replica_.id()});
  ScriptStage::Staged staged = scripts_.take_next(stamp);
  if (staged.asked.waiters.empty()) return;
  if (staged.only_reads) return confirm_then_answer(std::move(staged.asked));
  propose(now, std::move(staged.asked), SharedBytes(std::move(staged.entry)));
}

void WritePath::confirm_then_answer(ProposedEntry asked) {
  is_confirming_scripts_ = true;
  MonoTime deadline = MonoTime::infinite();
  for (WriteWaiter& waiter : asked.waiters) {
    waiter.slot.free();
    deadline = std::min(deadline, waiter.deadline);
  }
  auto done =
      lifetime_.guard([this, term = core().term(), asked = std::move(asked)](const api::ReadReply& read) mutable {
        is_confirming_scripts_ = false;
        replica_.wake();
        if (!replica_.running())
          return fail(std::move(asked.waiters), {ErrorCode::kUnavailable, "the replica has stopped"});
        // This refusal comes at once, so another try would only keep the loop busy.
        if (api::is_no_replicas(read.status)) {
          FLUX_PROBE("a script that only reads lacks the standbys");
          return fail(std::move(asked.waiters), read.status);
        }
        // The leader of a later term may have confirmed the read.
        if (!read.status.ok() || core().term() != term) {
          // All that wait become pending, which sorts them by their arrival.
          scripts_.abandon();
          for (WaitingWrite& write : queue_.take_all_unproposed()) keep_pending(std::move(write));
          for_each_request(asked.data.view(), asked.waiters, [&](std::string_view request, WriteWaiter waiter) {
            if (waiter.deadline <= host_.loop().now()) {
              return refuse(std::move(waiter), {ErrorCode::kUnavailable, "no quorum has confirmed the leader in time"});
            }
            waiter.slot = replica_.take_slot();
            keep_pending({.request = std::string(request), .waiter = std::move(waiter)});
          });
          return retry_pending();
        }
        queue_.note_served(asked.waiters.back().number);
        for (auto& [place, reply] : asked.replies) {
          reply.position = read.position;
          asked.waiters[place].done(std::move(reply));
        }
        retry_pending();
      });
  WaitingRead confirmation({.what = api::GetRequest{}, .consistency = api::Consistency::kLinearizable}, std::move(done),
                           deadline);
  confirmation.may_reroute = false;
  reads_.submit(std::move(confirmation));
}

void WritePath::stop_programs() {
  scripts_.abandon();
  resolver_.stop();
  for (WaitingWrite& write : coordinator_.take_all()) keep_pending(std::move(write));
  for (WaitingWrite& write : ahead_.take_steps()) keep_pending(std::move(write));
  if (!replica_.is_control()) scripts_.expect_locks();
}

void WritePath::retire() {
  stop_programs();
  for (WaitingWrite& write : queue_.take_all_unproposed()) send_elsewhere(std::move(write));
}

// --- Eviction --------------------------------------------------------------------------------------------------------

void WritePath::evict() {
  if (evictor_.is_behind() && queue_.has_gathered()) {
    // Other writes have their turn. The result of a slow script is kept only for the next entry.
    if (evictor_.has_allowance() || (scripts_.has_finished_script() && scripts_.wants_next())) return;
  }
  if (Status status = evictor_.evict(host_.wall_now()); !status.ok()) return replica_.halt(std::move(status));
  if (evictor_.has_work()) replica_.wake();
}

// The log never stands still, because the eviction may itself wait for a script or a lock.
bool WritePath::waits_for_eviction() const {
  return !evictor_.has_allowance() && !is_eviction_next() && core().applied_index() < core().last_index();
}

// While the evictor is behind, the command goes before all writes that wait, even if their queue is full. Its versions
// make any order safe.
void WritePath::propose_eviction(const kv::ShardCommand& command, absl::AnyInvocable<void(uint64_t)> done) {
  auto answered = lifetime_.guard([this, done = std::move(done)](const api::WriteReply& reply) mutable {
    done(reply.status.ok() && !reply.results.empty() ? static_cast<uint64_t>(reply.results.front().integer) : 0);
    replica_.wake();
  });
  const std::string bytes = kv::encode(command);
  const api::Command commands[] = {api::ShardChange{.bytes = bytes}};
  WaitingWrite eviction;
  const bool may_pass = evictor_.is_behind() && core().may_propose().ok() && !replica_.is_retiring &&
                        replica_.check_space(true).ok() &&
                        api::append_request(eviction.request, {.commands = commands}).ok() &&
                        state_machine_.check_proposal(eviction.request).ok();
  eviction_number_ = replica_.next_ticket();
  if (!may_pass) return write({.commands = commands}, std::move(answered));
  eviction.waiter = {.done = std::move(answered),
                     .deadline = host_.loop().now() + host_.replica_options().request_timeout.get(),
                     .may_reroute = false};
  begin(eviction.waiter);
  queue_.gather_alone_first(std::move(eviction));
  replica_.wake();
}

}  // namespace flux::node
