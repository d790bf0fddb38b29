#include "raft/core.h"

namespace flux::raft {

void Core::on_message(const Message& message, const Heartbeat& heartbeat) {
  if (!follow(message)) return;
  leader_since_ = heartbeat.since;
  leader_commit_ = std::max(leader_commit_.value_or(Index()), heartbeat.commit);
  patience_ = heartbeat.patience;
  reset_election_timer();
  if (heartbeat.wants_reply) {
    send(message.from,
         HeartbeatResult{.round = heartbeat.round, .since = heartbeat.since, .applied = applied_to_tell()});
  }
  if (installing_) return;
  if (heartbeat.commit > log_.last().index) return drop(message, "commits an entry that is not in our log");
  commit_to(heartbeat.commit);
}

void Core::on_message(const Message& message, const HeartbeatResult& result) {
  Progress* peer = heard_from(message, result.since, result.round, result.applied);
  if (peer == nullptr) return;
  if (membership().rule.fence_after > Micros(0)) maybe_commit();  // the answer may have lifted the fence
  if (role_ != Role::kLeader || !progress_.contains(message.from)) return;
  // The peer rejects this empty append unless it has the entry. Returns false if our log no longer has it.
  const auto ask_for = [&](Index index) {
    const std::optional<Term> term = log_.term_at(index);
    if (!term) return false;
    send(message.from,
         Append{.prev = {.index = index, .term = *term}, .commit = commit_, .round = round_, .since = peer->since});
    return true;
  };
  // On a slow link heartbeats overtake a probe. If each of their answers brought it again, its copies would fill the
  // link. So ask whether it has arrived.
  const bool has_probe = peer->state == ProgressState::kProbe && peer->probe_last != Index();
  peer->probe_sent = has_probe && ask_for(peer->probe_last);
  flush_needed_ = flush_needed_ || has_words_for(*peer);
  if (peer->state != ProgressState::kReplicate) return;
  // The peer answers, but its log has not grown since the last heartbeat although entries were sent. Send an empty
  // append. If entries were lost, the peer rejects it, and we start to probe.
  if (peer->match + 1 < peer->next && peer->match == peer->match_at_heartbeat) {
    trace("{} still has only {} although {} was sent -> send an empty append", message.from, peer->match,
          peer->next - 1);
    if (!ask_for(peer->next - 1)) {
      peer->become_probe();
      flush_needed_ = true;
    }
  }
  peer->match_at_heartbeat = peer->match;
}

}  // namespace flux::raft
