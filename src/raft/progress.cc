#include "raft/progress.h"

#include <algorithm>

#include "base/check.h"

namespace flux::raft {

std::string_view to_string(ProgressState state) {
  switch (state) {
    case ProgressState::kProbe:
      return "probe";
    case ProgressState::kReplicate:
      return "replicate";
    case ProgressState::kSnapshot:
      return "snapshot";
  }
  return "?";
}

void Inflight::add(Index last, size_t bytes) {
  FLUX_CHECK(sent_.empty() || sent_.back().last <= last);
  sent_.push_back({.last = last, .bytes = bytes});
  bytes_ += bytes;
}

void Inflight::release(Index index) {
  while (!sent_.empty() && sent_.front().last <= index) release_oldest();
}

void Inflight::release_oldest() {
  if (sent_.empty()) return;
  bytes_ -= sent_.front().bytes;
  sent_.pop_front();
}

void Inflight::clear() {
  sent_.clear();
  bytes_ = 0;
}

void Progress::become_probe() {
  state = ProgressState::kProbe;
  next = match + 1;
  probe_last = Index();
  probe_sent = false;
  inflight.clear();
}

void Progress::become_replicate() {
  state = ProgressState::kReplicate;
  next = match + 1;
  probe_sent = false;
  inflight.clear();
  snapshot_failures = 0;
}

void Progress::become_snapshot() {
  state = ProgressState::kSnapshot;
  next = match + 1;
  probe_sent = false;
  inflight.clear();
}

void Progress::on_sent(Index last, size_t bytes, uint64_t in_round) {
  if (state == ProgressState::kProbe) {
    probe_sent = true;
    probe_last = last >= next ? last : Index();
    probe_round = in_round;
  } else {
    FLUX_CHECK(state == ProgressState::kReplicate);
    // Only the loss of entries is noticed, so an append without any must not take a place in the window.
    if (last >= next) inflight.add(last, bytes);
    next = std::max(next, last + 1);
  }
}

bool Progress::on_accept(Index index) {
  inflight.release(index);
  if (index <= match) return false;
  match = index;
  next = std::max(next, index + 1);
  return true;
}

bool Progress::on_reject(Index rejected, Index next_hint, uint64_t in_round) {
  if (state == ProgressState::kReplicate) {
    // Entries that were sent ahead are lost. Acknowledged entries stay acknowledged.
    if (rejected <= match) return false;
    become_probe();
    return true;
  }
  if (state == ProgressState::kSnapshot) return false;
  const bool is_probe_lost = probe_last != Index() && rejected == probe_last && in_round > probe_round;
  if (rejected != next - 1 && !is_probe_lost) return false;
  if (!is_probe_lost) next = std::max(match + 1, std::min(next_hint, rejected));
  probe_sent = false;
  probe_last = Index();
  return true;
}

}  // namespace flux::raft
