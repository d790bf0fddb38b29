// An operator who restores random moments: under faults some keys into the live cluster, and in the end all of them
// into a new one. A restore that succeeds must have the acknowledged writes up to its moment, and no later ones.
#include <absl/strings/str_join.h>

#include "actors/archive.h"
#include "actors/people.h"
#include "api/elements.h"
#include "api/key_text.h"
#include "kv/snapshot_store.h"

namespace flux::sim {
namespace {

struct Stored {
  Version version;
  std::string value;
  std::optional<WallMillis> due;  // of the key, or of its first field
  bool is_hash = false;
  bool operator==(const Stored&) const = default;
};
using Contents = std::map<std::string, Stored>;  // by the name of the keyspace, '/' and key

// The order of members and fields depends on how their table has grown.
std::string in_order(std::string_view pieces, size_t strings_of_element) {
  const api::Strings strings = api::read_strings(pieces).value();
  std::vector<std::string> elements((strings.size() + strings_of_element - 1) / strings_of_element);
  for (size_t i = 0; i < strings.size(); ++i) Encoder(elements[i / strings_of_element]).bytes(strings[i]);
  std::ranges::sort(elements);
  return absl::StrJoin(elements, "");
}

void add_keys(const engine::Snapshot& state, const api::KeyRange& range, const ctrl::Config& config,
              Contents& contents) {
  for (auto it = state.iterate(engine::Family::kData, range.start, range.end); it->valid(); it->next()) {
    const kv::Record record = kv::read_record(it->value()).value();
    const ctrl::Keyspace* const keyspace = config.keyspace(api::keyspace_at(it->key())->id);
    if (keyspace == nullptr) continue;
    const std::string name = keyspace->name + "/" + api::key_text(api::decoded_key(it->key()));
    auto& [version, value, due, is_hash] = contents[name];
    version = record.version;
    due = record.due();
    is_hash = record.type == api::ValueType::kHash;
    value = record.packed_string();
    const auto add_piece = [&bytes = value](std::string_view piece, bool) { return bytes += piece, true; };
    if (!record.is_packed_string()) FLUX_CHECK(kv::export_pieces(state, it->key(), record, 1_MiB, add_piece).ok());
    if (record.type == api::ValueType::kSet) value = in_order(value, 1);
    // The head of a store says whether it is loaded.
    if (record.type == api::ValueType::kEtcd) {
      const api::Strings strings = api::read_strings(value).value();
      value = api::write_strings(std::span(strings).subspan(2));
    }
    if (is_hash) value = due ? "" : in_order(value, 2);
    // A restore gives an unwritten store a head.
    if (record.type == api::ValueType::kEtcd && value.empty()) contents.erase(name);
  }
}

std::string describe(const Contents& contents, const std::string& key) {
  const auto found = contents.find(key);
  if (found == contents.end()) return "nothing";
  return fmt::format("version {}, due at {}", to_string(found->second.version),
                     found->second.due.value_or(WallMillis()));
}

// Returns a key that a restore has lost, changed or made up; empty if there is none.
std::string first_difference(const Contents& expected, const Contents& found, WallMillis now) {
  for (const auto& [key, stored] : expected) {
    const bool is_over = stored.due && *stored.due <= now;
    if (found.contains(key) ? found.at(key) != stored && !(is_over && stored.is_hash) : !is_over) return key;
  }
  for (const auto& [key, stored] : found) {
    if (!expected.contains(key)) return key;
  }
  return "";
}

// A cluster of one node in a world of its own.
struct NewCluster {
  NewCluster(uint64_t seed, MonoTime now) : world(seed) {
    world.run(now);
    Knobs knobs{.size = 1};
    knobs.node.groups = knobs.node.shards = 1 + seed % 2;
    knobs.node.wal_segment_bytes = 1_MiB;
    knobs.node.wal_prefill = false;
    cluster.emplace(world, knobs, invariants);
    world.run(now + Millis(30'000), [this] { return cluster->converged(); });
  }

  Contents contents() {
    Contents all;
    for (const GroupId group : cluster->all_groups()) {
      if (group != kControlGroup)
        add_keys(*cluster->replica(0, group)->engine().snapshot(), {}, *cluster->cluster_state(0)->config, all);
    }
    return all;
  }

  WallMillis newest_clock() {
    WallMillis newest = world.wall_now();
    for (const GroupId group : cluster->all_groups())
      newest = std::max(newest, cluster->replica(0, group)->state_machine().clock());
    return newest;
  }

  World world;
  Invariants invariants{{},
                        [this](std::string problem) { cluster->report(std::move(problem)); },
                        [this](NodeId, const Status& why) { cluster->report(why.to_string()); },
                        [this](NodeId) { return world.now(); }};
  std::optional<Cluster> cluster;
  ToolConnection<Cluster> connection() {
    return {world, *cluster, [] { return 1; },
            [this](Micros time, const auto& done) { world.run(world.now() + time, done); }, world.rng().fork()};
  }
};

class Restorer final : public Actor {
 public:
  Restorer(Stage& stage, Archive& archive, const Receipts* receipts, Rng rng)
      : Actor(stage, Role::kClient, rng), archive_(archive), receipts_(receipts) {}

 private:
  void prepare() override {
    // The whole hash may expire between a cut and its restore.
    readers_.emplace_back(*this, rng_.fork()).insist({"hsetex", "fleeting", "ex", "50", "fields", "1", "a", "v"});
    began_ = now();
  }

  void step() override {
    if (rest(Millis(5'000), Millis(40'000)) && receipts_ != nullptr) restore_receipts();
  }

  void audit() override {
    if (stage_.features.has(Feature::kIndexes)) restore_people();
    restore_whole();
  }

  MonoTime draw_moment() { return began_ + Micros(rng_.below(static_cast<uint64_t>((now() - began_).count()))); }
  WallMillis wall_at(MonoTime time) const {
    return WallMillis(stage_.world.wall_now().value() - static_cast<uint64_t>((now() - time) / Millis(1)));
  }

  bool has_succeeded(const Status& status) {
    stage_.world.say("a restore ends: {}", status.to_string());
    if (!status.ok() && !is_excused(status)) report("a restore fails: " + status.to_string());
    return status.ok();
  }

  void restore_receipts() {
    const MonoTime moment = draw_moment();
    const std::string copy = fmt::format("copy{}", readers_.size());
    RespConnection& reader = readers_.emplace_back(*this, rng_.fork(), std::vector<Words>{{"select", copy}});
    stage_.world.say("an operator restores {} us as {}", moment.since_start().count(), copy);
    const backup::RestoreOptions options{
        .at = wall_at(moment), .is_whole = false, .keyspace = "default", .as = copy, .prefix = kReceiptPrefix};
    if (!has_succeeded(archive_.restore(connection_, options).status())) return;
    RespReply keys = reader.ask({"keys", "*"});
    for (int tries = 0; tries < 20 && is_error(keys); ++tries) sleep(Millis(200)), keys = reader.ask({"keys", "*"});
    if (!is_error(keys)) check_receipts(moment, texts_of(keys));
  }

  void check_receipts(MonoTime moment, const std::set<std::string>& found) {
    FLUX_PROBE("check: a restore is compared with the acknowledged writes");
    const Micros clock_error = stage_.wall_error_max + Millis(2);
    const Millis cut_age(std::max(backup::kCutAgeMaxMs, backup::kGroupChangeMaxMs));
    for (const Receipt& each : *receipts_) {
      const bool is_due = each.status.ok() && each.answered + cut_age + clock_error < moment &&
                          !cluster_.flushes().may_follow(each.sent);
      const bool is_later = each.sent > moment + clock_error;
      if (found.contains(each.key) ? !is_later : !is_due) continue;
      return report(fmt::format("the restore of {} us {} {}, which was written from {} to {} us",
                                moment.since_start().count(), is_later ? "has" : "lacks", each.key,
                                each.sent.since_start().count(), each.answered.since_start().count()));
    }
  }

  // Keys that were deleted come back, and their unique values may be taken.
  void restore_people() {
    const auto restored = archive_.restore(connection_, {.at = wall_at(draw_moment()),
                                                         .is_whole = false,
                                                         .keyspace = "default",
                                                         .prefix = kPersonPrefix,
                                                         .replaces = rng_.chance(0.5)});
    if (restored.status().message().starts_with("the restore would break"))
      FLUX_PROBE("check: a restore is refused for a unique value");
    if (has_succeeded(restored.status())) check_unique_mails(*this, readers_.emplace_back(*this, rng_.fork()));
  }

  void restore_whole() {
    const bool takes_newest = rng_.chance(0.25);
    const MonoTime moment = takes_newest ? now() + Millis(60'000) : draw_moment();
    const std::optional<WallMillis> at = takes_newest ? std::nullopt : std::optional(wall_at(moment));
    NewCluster target(rng_.next(), now() + Millis(rng_.chance(0.5) ? 0 : 60'000));
    ToolConnection<Cluster> connection = target.connection();
    backup::RestorePlan plan;
    const Status status = archive_.restore(connection, {.at = at}, &plan).status();
    if (!target.cluster->problem().empty()) report("the cluster of a restore: " + target.cluster->problem());
    if (!has_succeeded(status)) {
      if (!may_refuse(status, at)) report("a whole restore is refused without faults: " + status.to_string());
      return;
    }
    FLUX_PROBE("check: a whole restore is compared with its cut");
    const auto replay =
        backup::Replay::run(*archive_.repository, plan.inventory, plan.replay, archive_.workspace).value();
    Contents expected;
    for (const backup::Slice& slice : replay->slices())
      add_keys(*slice.snapshot, slice.range, replay->state().config(), expected);
    const Contents found = target.contents();
    std::set<std::string> receipts;
    for (const auto& [key, stored] : found) {
      if (key.starts_with(fmt::format("default/{}", kReceiptPrefix))) receipts.insert(key.substr(key.find('/') + 1));
    }
    if (receipts_ != nullptr) check_receipts(moment, receipts);
    // The new logs go on from the clock of the old ones, which a fast clock has set.
    const WallMillis ahead = target.world.wall_now() + static_cast<uint64_t>(stage_.wall_error_max / Millis(1));
    const std::string key = first_difference(expected, found, std::min(target.newest_clock(), ahead));
    if (key.empty()) return;
    report(fmt::format("a whole restore has lost, changed or made up {}: {} instead of {}, at {}", key,
                       describe(found, key), describe(expected, key), target.world.wall_now()));
  }

  // Without faults a restore needs one of these reasons to refuse.
  bool may_refuse(const Status& status, std::optional<WallMillis> at) {
    const auto says = [&](std::string_view words) { return status.message().find(words) != std::string::npos; };
    if (says("has no keys") || says("--best-effort")) return stage_.features.has(Feature::kFlushes) || stage_.aftermath;
    const auto has_time = [&](const backup::Span& span) { return span.first.time <= at && at <= span.last.time; };
    return at && (says("a group has come or gone") ||
                  std::ranges::none_of(backup::read_inventory(*archive_.repository)->history.spans, has_time));
  }

  Archive& archive_;
  const Receipts* const receipts_;
  ToolConnection<Cluster> connection_ = connect_tool();
  std::deque<RespConnection> readers_;
  MonoTime began_;
};

}  // namespace

void add_restorer(Stage& stage, Archive& archive, const Receipts* receipts, Rng rng, Actors& actors) {
  actors.push_back(std::make_unique<Restorer>(stage, archive, receipts, rng));
}

}  // namespace flux::sim
