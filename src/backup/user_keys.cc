#include "backup/user_keys.h"

#include "api/system_keys.h"
#include "discovery/services.h"
#include "kv/snapshot_store.h"
#include "types/etcd/etcd_store.h"
#include "types/etcd/sending.h"

namespace flux::backup {
namespace {

namespace etcd = types::etcd;

Result<bool> store_has_user_keys(const Target& target, const ctrl::Keyspace& keyspace) {
  for (std::string from(etcd::Range::kNoEnd);;) {
    const etcd::Encoded read =
        etcd::Encoded::of({}, etcd::ReadKeys{.range = {from, etcd::Range::kNoEnd}, .values = false, .counts = false});
    FLUX_TRY(const std::string answer,
             target.ask_store({.keyspace = keyspace.id, .number = read.number, .arguments = read.arguments}));
    FLUX_TRY(const etcd::Reply reply, etcd::read_reply(answer));
    // A store that is being imported refuses.
    if (reply.refusal != etcd::Refusal::kNone) return true;
    FLUX_TRY(const etcd::KeyPage page, read_fields<etcd::KeyPage>(reply.body, "the keys of an etcd store"));
    bool has_one = false;
    etcd::for_each_record<etcd::Entry>(
        page.entries, [&](const etcd::Entry& entry) { has_one = has_one || !discovery::is_own_key(entry.key); });
    if (has_one || !page.resume) return has_one;
    from = *page.resume;
  }
}

Result<bool> store_has_user_keys(const engine::Snapshot& snapshot, std::string_view encoded_key,
                                 std::string_view stored) {
  FLUX_TRY(const kv::Record record, kv::read_record(stored));
  kv::SnapshotStore parts(snapshot);
  types::Context context{.store = parts, .now = {}};
  bool has_one = false;
  etcd::EtcdStore(context, encoded_key, &record)
      .history()
      .visit(etcd::Range::all(), [&](std::string_view key, const etcd::State&) {
        has_one = !discovery::is_own_key(key);
        return !has_one;
      });
  FLUX_RETURN_IF_ERROR(context.failure);
  return has_one;
}

}  // namespace

bool is_of_streams(const ctrl::Keyspace& keyspace) {
  return keyspace.name == api::kStreamsKeyspace && keyspace.shards.size() == 1;
}

Result<uint64_t> count_user_keys(const Target& target, const ctrl::Keyspace& keyspace) {
  if (is_of_streams(keyspace)) return uint64_t{0};
  FLUX_TRY(const uint64_t keys, target.count(keyspace.ref()));
  if (keys == 0 || !api::is_reserved(keyspace.name)) return keys;
  FLUX_TRY(const bool has_some, store_has_user_keys(target, keyspace));
  return uint64_t{has_some ? 1U : 0U};
}

Result<bool> has_user_keys(const Replay& replay, const ctrl::Keyspace& keyspace) {
  if (is_of_streams(keyspace)) return false;
  const api::KeyRange all = api::keyspace_range(keyspace.ref());
  for (const Slice& slice : replay.slices()) {
    const api::KeyRange range = overlap(slice.range, bounded(all.start, all.end));
    if (range.empty()) continue;
    const auto it = slice.snapshot->iterate(engine::Family::kData, range.start, range.end);
    FLUX_RETURN_IF_ERROR(it->status());
    if (!it->valid()) continue;
    return api::is_reserved(keyspace.name) ? store_has_user_keys(*slice.snapshot, it->key(), it->value()) : true;
  }
  return false;
}

Result<bool> has_user_keys(const Repository& repository, const Inventory& inventory, LinkNumber cut,
                           std::string_view keyspace) {
  constexpr uint64_t kSmallCutBytes = 16_MiB;
  const auto replay = Replay::run(repository, inventory, {.cut = cut}, {.memory_bytes = kSmallCutBytes});
  if (replay.status().code() == ErrorCode::kOutOfMemory) return true;
  if (!replay.ok()) return replay.status();
  for (const auto& [id, each] : (*replay)->state().config().keyspaces) {
    if (!keyspace.empty() && each.name != keyspace) continue;
    FLUX_TRY(const bool has_some, has_user_keys(**replay, each));
    if (has_some) return true;
  }
  return false;
}

}  // namespace flux::backup
