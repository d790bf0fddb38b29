#include "node/replica/quota_guard.h"

#include <algorithm>

#include "api/request_codec.h"
#include "kv/collection_format.h"

namespace flux::node {
namespace {

// All meters of a node together pause so many times as long as they work.
constexpr int64_t kMeterPauseFactor = 50;
constexpr Micros kMeterStep = Millis(1);
// With so many keys, their mean size tells enough about those that have come since.
constexpr uint64_t kKeysForMean = 10'000;

}  // namespace

QuotaGuard::QuotaGuard(ReplicaContext& replica) : replica_(replica), quotas_(replica.host().admission().quotas()) {}

Status QuotaGuard::check(std::string_view request) {
  api::DecodedRequest decoded;
  return api::decode_one_request(request, decoded).ok() ? check(decoded.view()) : Status();
}

Status QuotaGuard::check(const api::WriteRequest& request) {
  if (replica_.is_control()) return {};
  const QuotaAccounts& accounts = accounts_.get();
  if (const auto own = accounts.find(request.keyspace.id); own != accounts.end()) measure(*own->second);
  return check_quotas(accounts, request.keyspace, request.commands, [this](api::KeyspaceRef of, std::string_view key) {
    if (replica_.install) return false;
    engine::PinnedValue value;
    const Result<bool> found =
        replica_.state_machine().engine().get(engine::Family::kData, api::encoded_key(of, key), value);
    return found.ok() && *found;
  });
}

SpaceUse QuotaGuard::measure(QuotaAccount& account, Urgency urgency) {
  Meter& meter = meters_[account.keyspace.id];
  if (!replica_.running() || replica_.install) return meter.estimate();
  const Index applied = replica_.state_machine().applied().index;
  const bool is_due = urgency == Urgency::kNow || replica_.host().loop().now() >= meter.due;
  const bool steps = is_due && (!meter.left.empty() || meter.pass_began != applied);
  if (std::exchange(meter.counted_at, applied) == applied && !steps) return meter.estimate();
  // The next read or write meets an error of the engine, too, and reports it.
  if (const Result<uint64_t> keys = replica_.state_machine().count_served(account.keyspace); keys.ok())
    meter.keys = *keys;
  if (steps && meter.left.empty()) begin_pass(meter, account.keyspace);
  if (steps) continue_pass(meter);
  account.note(replica_.id(), meter.estimate());
  return meter.estimate();
}

void QuotaGuard::forget(bool all) {
  std::erase_if(meters_, [&](const auto& each) { return all || !accounts_.get().contains(each.first); });
}

SpaceUse QuotaGuard::Meter::estimate() const {
  const SpaceUse sample = seen.keys > passed.keys ? seen : passed;
  if (sample.keys == 0) return {.bytes = 0, .keys = keys};
  const double growth = static_cast<double>(keys) / static_cast<double>(sample.keys);
  const double factor = sample.keys >= kKeysForMean ? growth : std::min(growth, 1.0);
  return {.bytes = static_cast<uint64_t>(static_cast<double>(sample.bytes) * factor), .keys = keys};
}

void QuotaGuard::begin_pass(Meter& meter, api::KeyspaceRef keyspace) const {
  meter.pass_began = meter.counted_at;
  for (const kv::ShardInfo& shard : replica_.state_machine().shards()) {
    if (!shard.served() || api::keyspace_at(shard.start) != keyspace) continue;
    const api::KeyRange range = api::within(keyspace, shard.start, shard.end);
    meter.left.push_back({engine::Family::kData, range});
    meter.left.push_back({engine::Family::kParts, kv::parts_range(range.start, range.end)});
  }
}

// The sizes of RocksDB's files would count deleted records, and so keep a keyspace full.
void QuotaGuard::continue_pass(Meter& meter) {
  engine::Engine& engine = replica_.state_machine().engine();
  env::Loop& loop = replica_.host().loop();
  const MonoTime began = loop.precise_now();
  if (!engine.reads_disk()) meter.seen.keys = meter.keys;
  for (; !meter.left.empty(); meter.left.pop_front()) {
    auto& [family, range] = meter.left.front();
    if (!engine.reads_disk()) {
      meter.seen.bytes += engine.approximate_bytes(family, range.start, range.end);
      continue;
    }
    const auto records = engine.iterate(family, range.start, range.end);
    for (bool has_time = true; has_time && records->valid(); records->next()) {
      meter.seen += {records->key().size() + records->value().size(), family == engine::Family::kData};
      has_time = loop.precise_now() - began < kMeterStep;
    }
    if (!records->valid()) continue;
    range.start = records->key();
    break;
  }
  if (meter.left.empty()) meter.passed = std::exchange(meter.seen, {});
  // A pause of the thread is no work.
  meter.due = began + std::min(loop.precise_now() - began, 10 * kMeterStep) * (kMeterPauseFactor * quotas_.meters);
}

}  // namespace flux::node
