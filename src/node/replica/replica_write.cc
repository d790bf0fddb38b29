// How a write gets into the log. A replica that leads gathers and proposes it. Another replica forwards it to the
// leader, or keeps it pending until there is one.
#include <algorithm>
#include <memory>
#include <utility>

#include "api/command_scope.h"
#include "api/errors.h"
#include "api/limits.h"
#include "api/request_codec.h"
#include "base/probe.h"
#include "node/replica/replica.h"
#include "raft/quorum.h"

namespace flux::node {
namespace {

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

Status Replica::admit(bool erases_only, std::string_view request) {
  if (!running()) return Status(ErrorCode::kUnavailable, "this replica has stopped: " + halted_.message());
  if (retiring_) return Status(ErrorCode::kUnavailable, "this node's replica of the group is being removed");
  if (!has_room_for(request, slots_.taken(), writes_.bytes())) [[unlikely]] {
    const bool has_many = slots_.taken() >= api::kGroupRequestsMax;
    return {ErrorCode::kOverloaded,
            has_many ? "too many requests are waiting" : "too many bytes are waiting to be written"};
  }
  if (core_->lacks_standbys(host_.loop().now())) return standbys_are_silent();
  // Commands to the controller are few and small. An operator needs them most while disks or memory are full.
  if (system_ != nullptr) return {};
  if (leads() && host_.admission().is_disk_short()) give_way_if_disk_is_late(host_.loop().now());
  FLUX_RETURN_IF_ERROR(check_space(erases_only));
  return host_.admission().check_memory(erases_only);
}

// During a transfer of leadership, writes wait for the next leader.
Status Replica::check_space(bool erases_only) const {
  const bool keeps_leading = leads() && core_->transfer_target() == kNobody;
  if (!keeps_leading || system_ != nullptr) return {};
  FLUX_RETURN_IF_ERROR(host_.admission().check_disk(erases_only));
  if (erases_only || has_quorum_with_space()) return {};
  return {ErrorCode::kNoSpace,
          "no space left on the disk of the log of other nodes, except for a reserve: delete some data"};
}

bool Replica::may_grow() const { return !host_.admission().over_memory() && check_space(false).ok(); }

bool Replica::has_quorum_with_space() const {
  const Admission& admission = host_.admission();
  const MonoTime now = host_.loop().now();
  if (!admission.is_disk_short() && !admission.is_some_peer_short(now)) return true;
  // A silent node stores nothing, so the others would use up their reserves in its place.
  const std::vector<raft::PeerStatus> peers = core_->peers(now);
  const auto is_short = [&](const raft::PeerStatus& peer) { return admission.is_peer_short(peer.id, now); };
  if (!admission.is_disk_short() && std::ranges::none_of(peers, is_short)) return true;
  const auto has_space = [&](NodeId node) {
    if (node == core_->id()) return admission.is_disk_short() ? 0 : 1;
    const auto peer = std::ranges::find(peers, node, &raft::PeerStatus::id);
    return peer != peers.end() && (is_short(*peer) || peer->is_silent) ? 0 : 1;
  };
  // A standby that commits wait for needs its reserve just as a voter does.
  return raft::quorum::decided_value(core_->membership(), has_space) == 1;
}

bool Replica::log_has_room(uint64_t bytes, uint64_t divisor) const {
  const std::optional<uint64_t> room = wal_.last_room();
  if (!room || (system_ != nullptr && leads())) return true;
  // The controller's entries are few, but they never end. Without room for a record, no snapshot could be installed.
  return bytes + wal_.entry_bytes_max() / (system_ != nullptr ? 2 * kRoomForVotes : divisor) <= *room;
}

RequestSlots::Slot Replica::take_slot() {
  RequestSlots::Slot slot = slots_.take();
  host_.holds_requests(*this);
  return slot;
}

void Replica::begin(WriteWaiter& waiter) {
  waiter.slot = take_slot();
  waiter.number = next_ticket_++;
}

void Replica::refuse(WriteWaiter waiter, const Status& why) {
  waiter.slot.free();
  answer_later(host_.loop(), std::move(waiter.done), {.status = why});
}

ExpectedWork Replica::estimate_work(api::KeyspaceRef keyspace, std::span<const api::Command> commands, bool is_run) {
  if (!writes_.has_gathered() && !writes_.has_proposed()) work_.forget();
  if (install_) return {};
  if (evictor_.counts_uses()) evictor_.note_request(keyspace.id, commands, host_.wall_now());
  ExpectedWork work = work_.of(keyspace, commands);
  if (is_run) work = {};  // its size bounds what it copies
  if (ahead_.is_needed()) work_.add_reads(commands.size(), work);
  return work;
}

void Replica::write(const api::WriteRequest& request, api::WriteDone done, const InLane& order) {
  if (Status status = admit(api::erases_only(request.commands)); !status.ok()) {
    return answer_later(host_.loop(), std::move(done), {.status = std::move(status)});
  }
  WriteWaiter waiter{
      .done = std::move(done),
      .deadline = std::min(request.deadline, host_.loop().now() + host_.replica_options().request_timeout),
      .may_reroute = !is_about_the_group(request.commands),
      .order = order};
  begin(waiter);
  // A group of the newest version can apply every command of a client. route() checks all other requests.
  const bool needs_check = !waiter.may_reroute || state_machine_.cluster_version() < kNewestVersion;
  if (core_->may_propose().ok() && !holds_writes_back() && !writes_.has_pending() && !needs_check) {
    waiter.work = estimate_work(request.keyspace, request.commands, false);
    if (Status status = gather(request, waiter); !status.ok()) return refuse(std::move(waiter), status);
    return host_.wake(*this);
  }
  WaitingWrite write{.request = {}, .waiter = std::move(waiter)};
  if (Status status = api::append_request(write.request, request); !status.ok())
    return refuse(std::move(write.waiter), status);
  route(std::move(write));
}

// The leader encodes the request once, straight into the entry.
inline Status Replica::gather(const api::WriteRequest& request, WriteWaiter& waiter) {
  const auto add = [&](const api::WriteRequest& plain) {
    return writes_.gather(waiter, [&plain](std::string& out) { return api::append_request(out, plain); });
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

void Replica::submit(WaitingWrite write, bool erases_only) {
  if (running() && retiring_) return send_elsewhere(std::move(write));
  if (Status status = admit(erases_only, write.request); !status.ok()) return refuse(std::move(write.waiter), status);
  begin(write.waiter);
  route(std::move(write));
}

void Replica::route(WaitingWrite write) {
  if (retiring_) return send_elsewhere(std::move(write));
  // A leader that hands over keeps the writes of other nodes: if it refused some and then went on leading, later ones
  // would overtake them.
  if (write.waiter.only_in && (*write.waiter.only_in != core_->term() || !leads())) {
    write.waiter.slot.free();
    return write.waiter.done(
        {.status = Status(ErrorCode::kNotLeader, "this node does not lead the group in the sender's term")});
  }
  // The write has waited since before the recovery. Its position would name the old timeline, and so pass for lost.
  if (facts.is_recovering && system_ == nullptr) {
    return refuse(std::move(write.waiter), {ErrorCode::kUnavailable, "a recovery has begun"});
  }
  const bool wait = must_wait();
  if (core_->may_propose().ok() && !wait) {
    const Status allowed = state_machine_.check_proposal(write.request);
    if (allowed.ok()) {
      if (api::is_txn_step(write.request) && take_step(write)) return;
      const api::DecodedRequest& proposal = state_machine_.proposal();
      write.waiter.work = estimate_work(proposal.keyspace, proposal.commands, proposal.is_run);
      const Status gathered = writes_.gather(write.waiter, [&write](std::string& out) {
        out.append(write.request);
        return Status();
      });
      FLUX_CHECK(gathered.ok());
      return host_.wake(*this);
    }
    // A new leader may have yet to apply the entry that raises the version. Until then, the write waits.
    if (leads_with_newest_state()) return refuse(std::move(write.waiter), allowed);
  }
  const NodeId leader = core_->leader();
  if (wait || leader == kNobody || leader == core_->id()) return keep_pending(std::move(write));
  forward(std::move(write));
}

bool Replica::holds_writes_back() const {
  if (writes_.has_forwarded()) return writes_.doubts_forwarded() || writes_.forwarded_in() != core_->term();
  return !leads() && (!writes_.appended().empty() || is_confirming_scripts_);
}

void Replica::forward(WaitingWrite write) {
  const Term term = core_->term();
  const uint64_t number = write.waiter.number;
  const WaitingWrite& kept = writes_.add_forwarded(term, std::move(write));
  host_.forward_write({.leader = core_->leader(),
                       .group = id_,
                       .term = term,
                       .request = kept.request,
                       .origin = {.node = core_->id(), .number = number},
                       .lane = kept.waiter.order.lane,
                       .script_head = kept.waiter.script_head},
                      lifetime_.guard([this, term, number](const Result<std::string_view>& answer) {
                        on_forward_result(term, number, answer);
                      }));
}

void Replica::on_forward_result(Term term, uint64_t number, const Result<std::string_view>& answer) {
  api::WriteReply reply = write_reply_of(answer);
  const ErrorCode code = reply.status.code();
  if (is_indeterminate(code)) {
    FLUX_PROBE("the log must show what became of a forwarded write");
    const Micros next_leader = kElectionsAwaited * host_.replica_options().election_timeout_max;
    return writes_.doubt_forwarded(term, number, host_.loop().now() + next_leader);
  }
  if (reply.position.group == id_ && reply.position.index > told_committed_.index) {
    told_committed_ = {.index = reply.position.index, .term = term};
  }
  const bool held_back = holds_writes_back();
  std::optional<WaitingWrite> write = writes_.take_forwarded(term, number);
  if (!write) return;  // the log has answered it already, or its deadline has passed
  if (code == ErrorCode::kNotLeader || (!answer.ok() && code == ErrorCode::kUnavailable)) {
    FLUX_PROBE("a forwarded write comes back unproposed");
    keep_pending(std::move(*write));
  } else if (code == ErrorCode::kWrongShard && write->waiter.may_reroute) {
    send_elsewhere(std::move(*write));
  } else {
    if (reply.status.ok()) writes_.note_forwarded_served(write->waiter);
    write->waiter.slot.free();
    write->waiter.done(std::move(reply));
  }
  if (held_back && !holds_writes_back()) retry_pending();
}

void Replica::repeat(std::vector<WaitingWrite> lost) {
  for (WaitingWrite& write : lost) {
    if (!write.waiter.done) continue;  // answered when its deadline passed
    const bool is_change_of_members = write.request.empty();
    if (!is_change_of_members && !write.waiter.only_in) {
      FLUX_PROBE("a lost write is sent again");
      keep_pending(std::move(write));
      continue;
    }
    const ErrorCode code = is_change_of_members ? ErrorCode::kUnavailable : ErrorCode::kNotLeader;
    write.waiter.slot.free();
    write.waiter.done({.status = Status(code, "the leader changed before the write was replicated")});
  }
  retry_pending();
}

void Replica::send_elsewhere(WaitingWrite write) {
  write.waiter.slot.free();
  if (write.waiter.may_reroute) return host_.reroute(std::move(write));
  write.waiter.done({.status = Status(ErrorCode::kNotLeader, "this node's replica of the group is being removed")});
}

void Replica::keep_pending(WaitingWrite write) {
  if (retiring_) return send_elsewhere(std::move(write));
  FLUX_PROBE("a write waits for a leader");
  writes_.add_pending(std::move(write));
  host_.wake(*this);
}

// Tries pending reads and writes again. Those that cannot be served or sent yet become pending again.
void Replica::retry_pending() {
  if (!running() || core_->leader() == kNobody) return;
  if (reads_.retry_pending()) host_.wake(*this);
  for (WaitingWrite& write : writes_.take_pending()) {
    // They may have waited for a transfer of leadership that has failed.
    Status space = check_space(false);
    if (!space.ok()) {
      const Result<bool> erases_only = api::check_request(write.request);
      if (erases_only.ok() && *erases_only) space = check_space(true);
    }
    space.ok() ? route(std::move(write)) : refuse(std::move(write.waiter), space);
  }
}

void Replica::fail(std::vector<WriteWaiter> waiters, const Status& status) {
  for (WriteWaiter& waiter : waiters) {
    if (!waiter.done) continue;
    waiter.slot.free();
    waiter.done({.status = status});
  }
}

void Replica::fail_unknown(std::vector<WriteWaiter> waiters) {
  fail(std::move(waiters),
       Status(ErrorCode::kOutcomeUnknown, "leadership was lost before the outcome of the write was known"));
}

void Replica::stage_scripts(MonoTime now, Version stamp) {
  ScriptStage::Staged staged = scripts_.take_next(stamp);
  if (staged.asked.waiters.empty()) return;
  if (staged.only_reads) return confirm_then_answer(std::move(staged.asked));
  propose(now, std::move(staged.asked), SharedBytes(std::move(staged.entry)));
}

void Replica::confirm_then_answer(ProposedEntry asked) {
  is_confirming_scripts_ = true;
  MonoTime deadline = MonoTime::infinite();
  for (WriteWaiter& waiter : asked.waiters) {
    waiter.slot.free();
    deadline = std::min(deadline, waiter.deadline);
  }
  auto done =
      lifetime_.guard([this, term = core_->term(), asked = std::move(asked)](const api::ReadReply& read) mutable {
        is_confirming_scripts_ = false;
        host_.wake(*this);
        if (!running()) return fail(std::move(asked.waiters), {ErrorCode::kUnavailable, "the replica has stopped"});
        // This refusal comes at once, so another try would only keep the loop busy.
        if (api::is_no_replicas(read.status)) return fail(std::move(asked.waiters), read.status);
        // The leader of a later term may have confirmed the read.
        if (!read.status.ok() || core_->term() != term) {
          // All that wait become pending, which sorts them by their arrival.
          scripts_.abandon();
          for (WaitingWrite& write : writes_.take_all_unproposed()) keep_pending(std::move(write));
          for_each_request(asked.data.view(), asked.waiters, [&](std::string_view request, WriteWaiter waiter) {
            if (waiter.deadline <= host_.loop().now()) {
              return refuse(std::move(waiter), {ErrorCode::kUnavailable, "no quorum has confirmed the leader in time"});
            }
            waiter.slot = take_slot();
            keep_pending({.request = std::string(request), .waiter = std::move(waiter)});
          });
          return retry_pending();
        }
        writes_.note_served(asked.waiters.back().number);
        for (auto& [place, reply] : asked.replies) {
          reply.position = read.position;
          asked.waiters[place].done(std::move(reply));
        }
        retry_pending();
      });
  WaitingRead confirmation({.what = api::GetRequest{}, .consistency = api::Consistency::kLinearizable}, std::move(done),
                           deadline);
  confirmation.may_reroute = false;
  submit(std::move(confirmation));
}

void Replica::on_proposal_result(raft::ProposalResult& result) {
  if (auto change = admin_.extract(result.ticket)) {
    if (!result.status.ok()) return change.mapped()(result.status);
    // An appended entry is not committed yet: another leader may replace it.
    std::vector<WriteWaiter> waiters;
    waiters.push_back(
        {.done = [done = std::move(change.mapped())](const api::WriteReply& reply) mutable { done(reply.status); },
         .deadline = host_.loop().now() + host_.replica_options().request_timeout,
         .slot = take_slot()});
    return fail_unknown(writes_.appended().add(result.id, {.data = {}, .waiters = std::move(waiters)}));
  }
  ProposedEntry entry = writes_.take_proposed(result.ticket);
  const ErrorCode code = result.status.code();
  if (code == ErrorCode::kOk) return fail_unknown(writes_.appended().add(result.id, std::move(entry)));
  if (code != ErrorCode::kNotLeader && code != ErrorCode::kUnavailable) {
    return fail(std::move(entry.waiters), result.status);
  }
  FLUX_PROBE("leadership was lost before the proposal");
  // Leadership was lost, or is being handed over, since the requests were gathered. They were definitely not proposed,
  // and go to the next leader.
  for_each_request(entry.data.view(), entry.waiters, [this](std::string_view request, WriteWaiter waiter) {
    route({.request = std::string(request), .waiter = std::move(waiter)});
  });
}

}  // namespace flux::node
