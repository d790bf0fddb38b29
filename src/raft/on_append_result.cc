#include "base/probe.h"
#include "raft/core.h"

namespace flux::raft {

void Core::on_message(const Message& message, const AppendResult& result) {
  // Standbys and readers take no part in elections, so voters that do not sync their logs can fall behind them.
  const bool knows_more = result.accepted ? result.index > log_.last().index : result.hint.index > result.index;
  if (knows_more && role_ == Role::kLeader && result.applied != Index() && membership().is_learner(message.from) &&
      result.since == membership().since_of(message.from)) {
    return fail(
        {ErrorCode::kDataLoss,
         fmt::format("node {} has committed writes that this node has lost, as after a power cut without --fsync "
                     "always. To keep them, stop the voters and run 'fluxctl promote --force'. To give them up, "
                     "stop that node, restart this one, and remove that node",
                     message.from)});
  }
  if (result.accepted && role_ == Role::kLeader && result.index > log_.last().index) {
    return drop(message, "accepts entries that were never sent");
  }
  Progress* peer = heard_from(message, result.since, result.round, result.applied);
  if (peer == nullptr) return;

  if (!result.accepted) {
    // None of our entries after the hint's index, or of a term above the hint's, can be in the peer's log. If the hint
    // is older than our log, the peer needs a snapshot; send_append() finds that out.
    const Index agree = result.hint.index < log_.base().index ? result.hint.index
                                                              : log_.newest(result.hint.index, result.hint.term).index;
    flush_needed_ = true;
    if (peer->on_reject(result.index, agree + 1, result.round)) {
      FLUX_PROBE("a follower's log ends before or differs");
      trace("{} rejects prev={} -> {} from {}", message.from, result.index, to_string(peer->state), peer->next);
    }
    return;
  }

  const bool news = peer->on_accept(result.index);
  switch (peer->state) {
    case ProgressState::kProbe:
      if (result.index + 1 >= peer->next || news) peer->become_replicate();
      break;
    case ProgressState::kSnapshot:
      // The peer got the entries in another way, or the driver's report is still to come.
      if (peer->match >= std::max(log_.base().index, peer->since)) peer->become_replicate();
      break;
    case ProgressState::kReplicate:
      break;
  }
  flush_needed_ = flush_needed_ || has_words_for(*peer);
  if (!news) return;
  maybe_commit();
  if (role_ != Role::kLeader) return;
  transfer_advance();
  promote_ready_learners();
}

}  // namespace flux::raft
