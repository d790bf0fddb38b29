#include "node/replica/quota_guard.h"

#include <absl/container/inlined_vector.h>

#include <algorithm>
#include <functional>

#include "api/command_scope.h"
#include "api/request_codec.h"
#include "api/request_memory.h"
#include "base/text.h"
#include "kv/collection_format.h"

namespace flux::node {
namespace {

// All meters of a node together pause so many times as long as they work.
constexpr int64_t kMeterPauseFactor = 50;
constexpr Micros kMeterStep = Millis(1);
// The same for a meter whose last result may be far off.
constexpr int64_t kHurriedPauseFactor = 3;
constexpr Micros kHurriedStep = Millis(8);
// Writes wait for so many of those steps at most, because a scan of large collections could take minutes.
constexpr int kAwaitedSlicesMax = 8;
// With so many keys, their mean size tells enough about those that have come since.
constexpr uint64_t kKeysForMean = 10'000;
// With room for more keys, each key of a write counts as a new one, which spares a read.
constexpr uint64_t kKeysLookedUpMax = 65'536;

bool keeps_size(const api::Command& command) {
  return std::holds_alternative<api::SetExpiry>(command) || std::holds_alternative<api::Look>(command);
}

// The accounts of the keyspaces to which the request may add: its own, and those that it selects or copies to.
absl::InlinedVector<QuotaAccount*, 2> accounts_of(const QuotaAccounts& all, const api::WriteRequest& request) {
  absl::InlinedVector<QuotaAccount*, 2> found;
  const auto add = [&](api::KeyspaceRef keyspace) {
    const auto account = all.find(keyspace.id);
    if (account != all.end() && std::ranges::count(found, account->second.get()) == 0)
      found.push_back(account->second.get());
  };
  add(request.keyspace);
  for (const api::Command& command : request.commands) {
    if (const auto* const use = std::get_if<api::UseKeyspace>(&command)) add(use->keyspace);
  }
  return found;
}

}  // namespace

QuotaGuard::QuotaGuard(ReplicaContext& replica) : replica_(replica), quotas_(replica.host().admission().quotas()) {}

Status QuotaGuard::check(const api::WriteRequest& request) {
  if (replica_.is_control()) return {};
  const QuotaAccounts& accounts = accounts_.get();
  const auto touched = accounts_of(accounts, request);
  for (QuotaAccount* const account : touched) measure(*account);
  FLUX_RETURN_IF_ERROR(
      check_quotas(accounts, request.keyspace, request.commands, std::bind_front(&QuotaGuard::exists, this)));
  for (const QuotaAccount* const account : touched) {
    FLUX_RETURN_IF_ERROR(note_growth(*account, request));
    if (!is_scanned(*account) || std::ranges::all_of(request.commands, keeps_size)) continue;
    if (std::string bytes; api::append_request(bytes, request).ok())
      meters_[account->keyspace.id].written += bytes.size();
  }
  return {};
}

// The source of a copy may be in another group, so its size is not known. It counts as a large one.
Status QuotaGuard::check_transaction(const api::WriteRequest& request) {
  FLUX_RETURN_IF_ERROR(check(request));
  api::KeyspaceCursor cursor(request.keyspace);
  for (const api::Command& command : request.commands) {
    cursor.advance(command);
    const auto* const copy = std::get_if<api::Copy>(&command);
    if (copy != nullptr && (!copy->remove_source || cursor.of_key(1) != cursor.present()))
      note_copies(cursor.of_key(1).id, api::kValueBytesMax);
  }
  return {};
}

bool QuotaGuard::exists(api::KeyspaceRef keyspace, std::string_view key) const {
  if (replica_.install) return false;
  engine::PinnedValue value;
  const Result<bool> found =
      replica_.state_machine().engine().get(engine::Family::kData, api::encoded_key(keyspace, key), value);
  return found.ok() && *found;
}

Status QuotaGuard::note_growth(const QuotaAccount& account, const api::WriteRequest& request) {
  const auto* const script = request.commands.empty() ? nullptr : std::get_if<api::Script>(&request.commands.back());
  Growth& growth = growths_.try_emplace(account.keyspace.id, Growth{.step = account.step()}).first->second;
  SpaceUse more{.bytes = script != nullptr ? script->bytes.size() : 0};
  api::KeyspaceCursor cursor(request.keyspace);
  for (const api::Command& command : request.commands) {
    cursor.advance(command);
    if (cursor.of_key(1).id != account.keyspace.id) continue;
    const bool comes_from_elsewhere =
        std::holds_alternative<api::Copy>(command) && cursor.of_key(1) != cursor.present();
    // A script may make the keys that it declares.
    const bool is_declared = script != nullptr && std::holds_alternative<api::Compare>(command);
    if (!is_declared && !comes_from_elsewhere && api::erases_only({&command, 1})) continue;
    more.bytes += api::carried_bytes(command);
    const api::CommandScope scope = api::scope_of(command);
    for (const api::KeyAccess& each : scope.keys().subspan(comes_from_elsewhere ? 1 : 0)) {
      more.bytes += each.key.size();
      more.keys += growth.step.keys > kKeysLookedUpMax ||
                   (!exists(account.keyspace, each.key) && growth.new_keys.insert(fnv1a(each.key)).second);
    }
  }
  if (script != nullptr) more.keys = std::max<uint64_t>(more.keys, 1);  // it need not declare them
  if (request.mixed_run && request.commands.size() > 1 &&
      (more.bytes > growth.step.bytes || more.keys > growth.step.keys)) {
    growth.new_keys.clear();  // they will come again
    return {ErrorCode::kTooLarge, "the mixed run may pass a quota by far; send fewer commands at once"};
  }
  add(growth, more);
  return {};
}

void QuotaGuard::note_copies(KeyspaceId keyspace, uint64_t bytes) {
  if (const auto found = growths_.find(keyspace); found != growths_.end()) add(found->second, {.bytes = bytes});
}

void QuotaGuard::add(Growth& growth, SpaceUse more) {
  growth.amount += more;
  is_ahead_ = is_ahead_ || growth.amount.bytes >= growth.step.bytes || growth.amount.keys >= growth.step.keys;
}

bool QuotaGuard::is_near_step() const {
  return std::ranges::any_of(growths_, [](const auto& each) {
    const Growth& growth = each.second;
    return growth.amount.bytes >= growth.step.bytes / 8 || growth.amount.keys >= growth.step.keys / 8;
  });
}

// Until its scan has ended, a keyspace with few keys seems to have room for a whole step once more.
bool QuotaGuard::measure_growth() {
  bool is_measured = true;
  for (auto& [id, growth] : growths_) {
    const auto account = accounts_.get().find(id);
    const Meter& meter = meters_[id];
    if (account == accounts_.get().end() || !is_scanned(*account->second) || meter.keys >= kKeysForMean) continue;
    if (growth.amount.bytes < growth.step.bytes || growth.slices == kAwaitedSlicesMax) continue;
    if (growth.slices++ == 0) growth.applied = replica_.state_machine().applied().index;
    measure(*account->second, Urgency::kNow);
    is_measured = is_measured && meter.left.empty() && meter.pass_began >= growth.applied;
  }
  return is_measured;
}

void QuotaGuard::forget_growth() {
  const bool is_in_memory = !replica_.install && !replica_.state_machine().engine().reads_disk();
  for (const auto& [id, growth] : std::exchange(growths_, {})) {
    Meter& meter = meters_[id];
    // Batches that each stay below a step would add up for as long as the meter pauses. A scan has pause_factor().
    if (is_in_memory) meter.written += growth.amount.bytes;
    if (is_ahead_ || (is_in_memory && meter.written >= growth.step.bytes / 8)) meter.stepped_at = {};
  }
  is_ahead_ = false;
}

SpaceUse QuotaGuard::measure(QuotaAccount& account, Urgency urgency) {
  Meter& meter = meters_[account.keyspace.id];
  if (!replica_.running() || replica_.install) return meter.estimate();
  const Index applied = replica_.state_machine().applied().index;
  const int64_t pause = pause_factor(meter, account);
  const bool is_due =
      urgency == Urgency::kNow || replica_.host().loop().now() >= meter.stepped_at + meter.step_time * pause;
  const bool steps = is_due && (!meter.left.empty() || meter.pass_began != applied);
  if (std::exchange(meter.counted_at, applied) == applied && !steps) return meter.estimate();
  // The next read or write meets an error of the engine, too, and reports it.
  if (const Result<uint64_t> keys = replica_.state_machine().count_served(account.keyspace); keys.ok())
    meter.keys = *keys;
  if (steps && meter.left.empty()) begin_pass(meter, account.keyspace);
  if (steps) continue_pass(meter, pause < kMeterPauseFactor ? kHurriedStep : kMeterStep);
  account.note(replica_.id(), replica_.state_machine().config_num(), meter.estimate());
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

bool QuotaGuard::is_scanned(const QuotaAccount& account) const {
  return account.quota.bytes != 0 && !replica_.install && replica_.state_machine().engine().reads_disk();
}

// The estimate between two scans knows only the mean size of the keys. So the scans get faster as writes come near to
// the quota, and when a full keyspace may have got room.
int64_t QuotaGuard::pause_factor(const Meter& meter, const QuotaAccount& account) const {
  const auto calm = static_cast<uint64_t>(kMeterPauseFactor * quotas_.meters);
  if (!is_scanned(account)) return static_cast<int64_t>(calm);
  if (!meter.has_passed || (account.lacks_bytes() && meter.written != 0)) return kHurriedPauseFactor;
  return static_cast<int64_t>(
      std::clamp<uint64_t>(account.quota.bytes / 4 / (meter.written + 1), kHurriedPauseFactor, calm));
}

void QuotaGuard::begin_pass(Meter& meter, api::KeyspaceRef keyspace) const {
  meter.written_before = meter.written;
  meter.pass_began = meter.counted_at;
  for (const kv::ShardInfo& shard : replica_.state_machine().shards()) {
    if (!shard.served() || api::keyspace_at(shard.start) != keyspace) continue;
    const api::KeyRange range = api::within(keyspace, shard.start, shard.end);
    meter.left.push_back({engine::Family::kData, range});
    meter.left.push_back({engine::Family::kParts, kv::parts_range(range.start, range.end)});
  }
}

// The sizes of RocksDB's files would count deleted records, and so keep a keyspace full.
void QuotaGuard::continue_pass(Meter& meter, Micros time) {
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
      has_time = loop.precise_now() - began < time;
    }
    if (!records->valid()) continue;
    range.start = records->key();
    break;
  }
  if (meter.left.empty()) {
    meter.passed = std::exchange(meter.seen, {});
    meter.written -= meter.written_before;
    meter.has_passed = true;
  }
  // A pause of the thread is no work.
  meter.stepped_at = began, meter.step_time = std::min(loop.precise_now() - began, 10 * kMeterStep);
}

}  // namespace flux::node
