// An application that fills small disks, and then deletes what it has written. When the faults have ended, the full
// cluster must serve its reads and its deletions, and then its writes again. Only then do the disks grow.
#include "actors/cast.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

constexpr const char* kHoardKeyspace = "hoard";
constexpr size_t kHoardedValueBytes = 6'000;
constexpr uint64_t kHoardedKeysMax = 200;

class Hoarder final : public Actor {
 public:
  Hoarder(Stage& stage, Rng rng) : Actor(stage, Role::kOperator, rng) {}

 private:
  void prepare() override {
    insist("a keyspace to fill",
           [this] { return change(api::CreateKeyspace{.name = kHoardKeyspace, .shards = 2}).ok(); });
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

  void step() override {
    if (rest(Millis(0), pause_max_)) is_deleting_ ? void(delete_one()) : add_one();
    if (is_cancelled()) enlarge_disks();
  }

  void finish() override {
    const auto can_read = [this] { return !is_error(client_.ask({"strlen", std::to_string(first_)})); };
    // A damaged host may be waiting for a replacement that needs room.
    if (!stage_.hands.busy() && insist("a read from full disks", can_read)) {
      while (first_ < end_ && insist("a deletion from full disks", [this] { return delete_one(); })) sleep(Millis(10));
      insist("a write after the deletions",
             [this] { return !is_error(client_.ask({"set", "after", "v"})) || is_filled_by_others(); });
    }
    enlarge_disks();
  }

  void add_one() {
    const RespReply reply = client_.ask({"set", std::to_string(end_), std::string(kHoardedValueBytes, 'v')});
    if (!is_error(reply) || is_unknown(reply)) ++end_;
    const bool is_full = reply.text.starts_with("OOM") && !reply.text.starts_with("OOM command not allowed");
    if (is_full) FLUX_PROBE("check: an application has filled the disks");
    is_deleting_ = end_ - first_ >= kHoardedKeysMax || (is_full && first_ < end_ && rng_.chance(0.02));
  }

  bool delete_one() {
    const Words command = {"del", std::to_string(first_)};
    const RespReply reply =
        rng_.chance(0.5) ? client_.ask(command) : client_.ask_all({{"multi"}, command, {"exec"}}).back();
    if (is_error(reply)) return stage_.world.say("a deletion of hoarded data: {}", reply.text), false;
    is_deleting_ = ++first_ < end_;
    return true;
  }

  bool is_filled_by_others() {
    uint64_t bytes = 0;
    for (const GroupId group : cluster_.all_groups())
      bytes += stage_.truth.of(group).replay().machine().engine().data_bytes();
    return bytes > room_ / 3;
  }

  void enlarge_disks() {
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
  const Millis pause_max_{rng_.between(100, 600)};
  RespConnection client_{*this, rng_.fork(), {{"select", kHoardKeyspace}}};
  uint64_t first_ = 0;  // the keys from here to end_ may exist
  uint64_t end_ = 0;
  bool is_deleting_ = false;
};

}  // namespace

void add_hoarder(Stage& stage, Rng rng, Actors& actors) { actors.push_back(std::make_unique<Hoarder>(stage, rng)); }

}  // namespace flux::sim
