// Applications that fill a resource by drawn commands, and then delete what they have written: small disks, the memory,
// or a quota. When the faults have ended, the full cluster must serve their reads and their deletions, and then their
// writes again. Only then is the limit lifted.
#include <deque>

#include "actors/cast.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

constexpr size_t kHoardedValueBytes = 6'000;
constexpr uint64_t kHoardedKeysMax = 200;

// A command that makes a key, and one that ends it.
std::pair<Words, Words> draw_commands(Rng& rng, const std::string& key) {
  const std::string value(kHoardedValueBytes, 'v');
  const std::pair<Words, Words> pairs[] = {
      {{"set", key, value}, {"del", key}},
      {{"append", key, value}, {"unlink", key}},
      {{"setrange", key, "5", value}, {"getdel", key}},
      {{"rpush", key, value}, {"ltrim", key, "1", "0"}},
      {{"hset", key, "f", value}, {"hdel", key, "f"}},
      {{"sadd", key, value}, {"spop", key}},
      {{"zadd", key, "1", value.substr(value.size() / 2)}, {"zremrangebyrank", key, "0", "-1"}},
      {{"xadd", key, "*", "f", value}, {"del", key}},
      {{"eval", "return redis.call('set', KEYS[1], ARGV[1])", "1", key, value},
       {"eval", "return redis.call('del', KEYS[1])", "1", key}}};
  return pairs[rng.below(std::size(pairs))];
}

class Hoarder : public Actor {
 protected:
  Hoarder(Stage& stage, Rng rng, std::string keyspace, std::string resource)
      : Actor(stage, Role::kOperator, rng), keyspace_(std::move(keyspace)), resource_(std::move(resource)) {}

  virtual void set_limit() = 0;
  virtual void lift_limit() = 0;
  // Is called before each request.
  virtual void measure() {}
  // Whether the reply says that this resource is full.
  virtual bool notice_full(const RespReply& reply) = 0;
  virtual bool is_filled_by_others() { return false; }

  const std::string keyspace_;

 private:
  void prepare() override {
    insist("a keyspace to fill", [this] { return change(api::CreateKeyspace{.name = keyspace_, .shards = 2}).ok(); });
    set_limit();
  }

  void step() override {
    if (rest(Millis(0), pause_max_)) is_deleting_ ? void(delete_one()) : add_one();
    if (is_cancelled()) lift_limit();
  }

  void finish() override {
    const auto can_read = [this] { return !is_error(ask({"exists", "0"})); };
    // A damaged host may be waiting for a replacement that needs room.
    if (!stage_.hands.busy() && insist("a read from " + resource_, can_read)) {
      while (!deletions_.empty() && insist("a deletion from " + resource_, [this] { return delete_one(); }))
        sleep(Millis(10));
      insist("a write after the deletions",
             [this] { return !is_error(ask({"set", "after", "v"})) || is_filled_by_others(); });
    }
    lift_limit();
  }

  RespReply ask(const Words& command) { return measure(), client_.ask(command); }

  void add_one() {
    // Older releases refuse more of the deletions.
    const bool draws = cluster_.knobs().node.newest_version == kNewestVersion;
    const std::string key = std::to_string(keys_++);
    auto [addition, deletion] =
        draws ? draw_commands(rng_, key)
              : std::pair<Words, Words>({"set", key, std::string(kHoardedValueBytes, 'v')}, {"del", key});
    const RespReply reply = ask(addition);
    if (!is_error(reply) || is_unknown(reply)) deletions_.push_back(std::move(deletion));
    const bool is_full = notice_full(reply);
    is_deleting_ = deletions_.size() >= kHoardedKeysMax || (is_full && !deletions_.empty() && rng_.chance(0.02));
  }

  bool delete_one() {
    const Words command = deletions_.front();
    const RespReply reply = rng_.chance(0.5) ? ask(command) : client_.ask_all({{"multi"}, command, {"exec"}}).back();
    if (is_error(reply)) return stage_.world.say("{} of hoarded data: {}", command.front(), reply.text), false;
    deletions_.pop_front();
    is_deleting_ = !deletions_.empty();
    return true;
  }

  const std::string resource_;
  const Millis pause_max_{rng_.between(100, 600)};
  RespConnection client_{*this, rng_.fork(), {{"select", keyspace_}}};
  std::deque<Words> deletions_;  // of the keys that may exist
  uint64_t keys_ = 0;
  bool is_deleting_ = false;
};

class DiskHoarder final : public Hoarder {
 public:
  DiskHoarder(Stage& stage, Rng rng) : Hoarder(stage, rng, "hoard", "full disks") {}

 private:
  void set_limit() override {
    // Guarantees: a leader of cluster version 2 knows only its own disk.
    const double small_share = rng_.chance(0.7) || cluster_.knobs().node.newest_version < kVersion3 ? 1 : 0.5;
    for (size_t host = 0; host < cluster_.hosts(); ++host) {
      if (rng_.chance(small_share) && !is_installing(host))
        cluster_.fs(host).set_capacity(capacity_ + rng_.below(room_ / 10));
    }
  }

  // A disk that shrinks may be full at once, and RocksDB does not outlive that while it takes in a snapshot.
  bool is_installing(size_t host) {
    return std::ranges::any_of(cluster_.all_groups(), [&](GroupId group) {
      const node::Replica* const replica = cluster_.replica(host, group);
      const auto files = cluster_.fs(host).list(fmt::format("/data/snapshots/group-{}", group));
      const auto is_incoming = [](const std::string& name) { return name.ends_with(".incoming"); };
      return (replica != nullptr && replica->install()) || (files.ok() && std::ranges::any_of(*files, is_incoming));
    });
  }

  bool notice_full(const RespReply& reply) override {
    const bool is_full = reply.text.starts_with("OOM") && !reply.text.starts_with("OOM command not allowed");
    if (is_full) FLUX_PROBE("check: an application has filled the disks");
    return is_full;
  }

  bool is_filled_by_others() override {
    uint64_t bytes = 0;
    for (const GroupId group : cluster_.all_groups())
      bytes += stage_.truth.of(group).replay().machine().engine().data_bytes();
    return bytes > room_ / 3;
  }

  void lift_limit() override {
    for (size_t host = 0; host < cluster_.hosts(); ++host) {
      env::testing::FakeFs& fs = cluster_.fs(host);
      std::string files;
      for (const std::string& path : fs.files()) files += fmt::format(", {} {}", path, fs.contents(path).size());
      stage_.world.say("the disk of n{} grows; it had {} bytes free{}", host + 1, *fs.free_bytes(""), files);
      fs.set_capacity(std::nullopt);
    }
  }

  const uint64_t room_ = rng_.between(300_KiB, 1_MiB);  // for the data and its copy
  const uint64_t capacity_ = cluster_.knobs().node.wal_segment_bytes * 9 / 4 + room_;
};

// The memory of a node counts only what its engines have of this keyspace, so that no other client can keep it full.
class MemoryHoarder final : public Hoarder {
 public:
  MemoryHoarder(Stage& stage, Rng rng) : Hoarder(stage, rng, "heap", "a full memory") {}

 private:
  void set_limit() override {}
  void lift_limit() override {
    for (size_t host = 0; host < cluster_.hosts(); ++host) {
      cluster_.set_filled_memory(host, 0);
      if (cluster_.up(host) && cluster_.node(host).memory_bytes_max() == limit_)
        cluster_.node(host).set_memory_bytes_max(0);
    }
  }

  // A node forgets the limit when it restarts.
  void measure() override {
    for (size_t host = 0; host < cluster_.hosts(); ++host) {
      if (!cluster_.up(host)) continue;
      if (cluster_.node(host).memory_bytes_max() == 0) cluster_.node(host).set_memory_bytes_max(limit_);
      cluster_.set_filled_memory(host, bytes_at(host));
    }
  }

  uint64_t bytes_at(size_t host) {
    const auto* const keyspace = cluster_.cluster_state(host)->config->keyspace(keyspace_);
    if (keyspace == nullptr) return 0;
    const api::KeyRange keys = api::keyspace_range(keyspace->ref());
    uint64_t count = 0;
    for (const GroupId group : cluster_.all_groups()) {
      node::Replica* const replica = cluster_.replica(host, group);
      if (replica == nullptr) continue;
      const Result<uint64_t> of_group = replica->engine().count_range(engine::Family::kData, keys.start, keys.end);
      count += of_group.ok() ? *of_group : 0;
    }
    return count * kHoardedValueBytes;
  }

  bool notice_full(const RespReply& reply) override {
    const bool is_full = reply.text.find(fmt::format("'max-memory' ({} bytes)", limit_)) != std::string::npos;
    if (is_full) FLUX_PROBE("check: an application has filled the memory");
    return is_full;
  }

  const uint64_t limit_ = rng_.between(30_KiB, 150_KiB);
};

class QuotaHoarder final : public Hoarder {
 public:
  QuotaHoarder(Stage& stage, Rng rng) : Hoarder(stage, rng, "share", "a full quota") {}

 private:
  void set_limit() override {
    const api::SetQuota quota{.keyspace = keyspace_, .bytes = rng_.between(30_KiB, 150_KiB)};
    insist("a quota to fill", [&] { return change(quota).ok(); });
  }
  void lift_limit() override {}
  bool notice_full(const RespReply& reply) override {
    const bool is_full = reply.text.find("has reached its quota") != std::string::npos;
    if (is_full) FLUX_PROBE("check: an application has filled a quota of bytes");
    return is_full;
  }
};

}  // namespace

void add_hoarder(Stage& stage, Rng rng, Actors& actors) { actors.push_back(std::make_unique<DiskHoarder>(stage, rng)); }

void add_hoarder_of_memory_or_quota(Stage& stage, Rng rng, Actors& actors) {
  // Its keys would fill small disks, and an older cluster has no quotas.
  if (stage.features.has(Feature::kSmallDisks) || stage.features.has(Feature::kUpgrade)) return;
  if (stage.features.has(Feature::kEviction) || rng.chance(0.5))
    return actors.push_back(std::make_unique<QuotaHoarder>(stage, rng));
  actors.push_back(std::make_unique<MemoryHoarder>(stage, rng));
}

}  // namespace flux::sim
