// What transactions over groups mean for the other requests of a replica (docs/design/0033-transactions.md).
#include <algorithm>

#include "base/probe.h"
#include "node/replica/replica.h"

namespace flux::node {
namespace {

// Whether a transaction may have prolonged the life of a key that a search or a scan would take for expired.
bool has_due_locked_key(kv::StateMachine& machine, api::KeyspaceRef keyspace, WallMillis wall) {
  const api::KeyRange range = api::keyspace_range(keyspace);
  bool has_range = false;
  std::vector<std::string_view> keys;
  machine.locks().for_each_holder(range.start, range.end, [&](const kv::HeldLock& lock) {
    has_range = has_range || !lock.ranges.empty();
    for (const std::string& key : lock.keys) {
      if (engine::is_within(key, range.start, range.end)) keys.push_back(api::decoded_key(key));
    }
  });
  return has_range ||
         machine.locks_met_by({.what = api::GetRequest{.keys = keys}, .keyspace = keyspace}, wall).has_due_key;
}

}  // namespace

bool Replica::take_step(WaitingWrite& write) {
  const kv::Step step = kv::step_of(write.request).value();  // check_proposal() has decoded it
  if (const auto* const run = std::get_if<kv::Run>(&step)) {
    std::string request(run->request);
    scripts_.expect_locks();
    coordinator_.add(std::move(write), std::move(request));
    return true;
  }
  api::WriteReply reply;
  if (const auto* const push = std::get_if<kv::Push>(&step)) {
    reply.results.push_back({.applied = coordinator_.is_aborted(*push)});
  } else if (const auto* const fetch = std::get_if<kv::Fetch>(&step)) {
    reply.status = state_machine_.answer(*fetch, reply.results.emplace_back());
  } else {
    return false;
  }
  write.waiter.slot.free();
  answer_later(host_.loop(), std::move(write.waiter.done), std::move(reply));
  return true;
}

void Replica::stop_transactions() {
  resolver_.stop();
  for (WaitingWrite& write : coordinator_.take_all()) keep_pending(std::move(write));
  if (system_ == nullptr) scripts_.expect_locks();
}

// A lock that was taken after the read had begun belongs to a transaction that commits later, so the read may take its
// place before it. That does not hold for keys that are read together: one of them may have changed since.
void Replica::serve_under_locks(WaitingRead read, Version met_at) {
  const api::ReadRequest request = read.view(read_keys_);
  const kv::StateMachine::LocksMet met = state_machine_.locks_met_by(request, host_.wall_now());
  if (met.oldest != Version(UINT64_MAX) && read.consistency != api::Consistency::kStale) {
    const auto* const get = std::get_if<api::GetRequest>(&request.what);
    const bool is_joint =
        get != nullptr && get->keys.size() > 1 && get->run.empty() && get->query.aspect != api::Aspect::kVersionSince;
    if (!read.awaits() && (is_joint || met.has_due_key)) return read_as_program(std::move(read));
    if (get == nullptr && met.oldest > met_at && has_due_locked_key(state_machine_, request.keyspace, host_.wall_now()))
      met_at = state_machine_.last_version();
    if (met.oldest <= met_at && read.deadline <= host_.loop().now() + host_.replica_options().request_timeout / 10) {
      read.slot.free();
      return read.done({.status = locked_for_too_long()});
    }
    if (met.oldest <= met_at) {
      FLUX_PROBE("a read waits for a lock");
      return reads_.add_locked({.met_at = met_at, .read = std::move(read)});
    }
  }
  // The transaction may write with a version below that of the group, which a WATCH or a second round must notice.
  read_version_max_ = met.oldest;
  serve(std::move(read));
  read_version_max_ = Version(UINT64_MAX);
}

void Replica::read_as_program(WaitingRead read) {
  read.slot.free();
  if (read.may_reroute) return host_.read_as_program(std::move(read));
  read.done({.status = {ErrorCode::kCrossShard, "the read needs the locks of its keys"}});
}

api::GroupTransactions Replica::transactions() const {
  constexpr size_t kListedMax = 100;
  constexpr size_t kKeyBytesListed = 128;
  api::GroupTransactions shown{.counts = coordinator_.counts(),
                               .waiting = coordinator_.count(),
                               .locks = state_machine_.locks().all().size(),
                               .decisions = state_machine_.decisions().size()};
  const WallMillis now = std::max(host_.wall_now(), wall_of(state_machine_.last_version()));
  for (const auto& [id, lock] : state_machine_.locks().all()) {
    shown.oldest.push_back({.group = id_,
                            .id = kv::to_string(id),
                            .coordinator = id.group,
                            .age_ms = now - wall_of(lock.version),
                            .keys = lock.keys.size(),
                            .ranges = lock.ranges.size(),
                            .first_key = lock.keys.empty() ? "" : lock.keys.front().substr(0, kKeyBytesListed)});
  }
  std::ranges::sort(shown.oldest, std::greater(), &api::ShownLock::age_ms);
  shown.oldest.resize(std::min(shown.oldest.size(), kListedMax));
  return shown;
}

}  // namespace flux::node
