#include "transfer/cut_over.h"

#include <fmt/format.h>

#include <ranges>
#include <set>

#include "base/log.h"
#include "base/text.h"
#include "tool/output.h"
#include "transfer/comparison.h"
#include "transfer/indexes.h"
#include "transfer/source_replicas.h"

namespace flux::transfer {
namespace {

// If the program dies, the source goes on after this time.
constexpr Millis kPauseMax{5'000};
// So many keys can be compared in a small part of a second.
constexpr size_t kSuspectsInPauseMax = 2'000;
constexpr int64_t kDumpedInPauseBytesMax = 2_MiB;
constexpr int kRoundsMax = 10;
// A key that still differs shows twice that it has stopped changing, is then fetched, and is compared once more.
constexpr int kRoundsInPause = 3;
constexpr Millis kCatchUpMax{30'000};

class CutOver {
 public:
  explicit CutOver(const CutOverSetting& setting)
      : setting_(setting), connection_(setting.destination.target().connection()) {}

  Result<std::string> run() {
    FLUX_RETURN_IF_ERROR(connect());
    for (Side& side : sides_) FLUX_RETURN_IF_ERROR(catch_up(side, Follower::Depth::kAll));
    uint64_t keys = 0;
    for (Side& side : sides_) {
      FLUX_TRY(const uint64_t compared, side.comparison->compare_all());
      keys += compared;
    }
    FLUX_RETURN_IF_ERROR(compare_surplus());
    FLUX_TRY(const std::string indexes, copy_all_indexes());
    FLUX_RETURN_IF_ERROR(narrow_suspects());
    if (!setting_.is_still_wanted()) return Status(ErrorCode::kCancelled, "the request was withdrawn");
    const MonoTime began = connection_.now();
    Status closed = close_source();
    if (!closed.ok() && !setting_.leaves_source && connection_.now() >= began + kPauseMax) {
      closed = {ErrorCode::kTimeout,
                "the pause of the source has run out before the last comparison had ended; try again"};
    }
    if (!closed.ok()) reopen_source();
    const Status opened = closed.ok() ? setting_.destination.end() : Status();
    const auto stopped_ms = (connection_.now() - began) / Millis(1);
    for (Side& side : sides_) {
      if (side.is_paused) std::ignore = ask(*side.master, {"CLIENT", "UNPAUSE"});
    }
    FLUX_RETURN_IF_ERROR(closed);
    // The keyspaces may be open, so the source stays closed.
    if (!opened.ok())
      return Status(opened.code(),
                    opened.message() + "; the source refuses writes, so cut over again when the cluster answers");
    const std::string text = report(keys) + indexes;
    if (setting_.leaves_source) return text;
    std::string replicas;
    for (Side& side : sides_) replicas += close_replicas(setting_.source, *side.master);
    const std::string& old_count = sides_.front().old_settings.back().second;
    return text +
           fmt::format("\nWrites were stopped for {} ms. The source refuses them now; CONFIG SET {} {} undoes that.",
                       stopped_ms, kReplicasWanted, old_count == kTooManyReplicas ? "0" : old_count) +
           replicas;
  }

 private:
  struct Side {
    Follower& follower;
    uint64_t copies;  // of the follower at the beginning
    env::Address address;
    std::string role;
    std::unique_ptr<tool::RespClient> master;
    std::unique_ptr<Comparison> comparison = {};
    int64_t changes = 0;  // at the master, as count_changes() had them at the beginning
    bool is_paused = false;
    std::vector<std::pair<std::string, std::string>> old_settings = {};
  };

  std::string report(uint64_t keys) const {
    std::string text = fmt::format("Cut over: FluxKV has the data of the source, and takes writes. Compared {}.",
                                   tool::counted(keys, "key"));
    size_t by_length = 0;
    for (const Side& side : sides_) by_length += side.comparison->by_length_count();
    if (by_length > 0)
      text += fmt::format("\nIt has compared only type and length of {}.", tool::counted(by_length, "key"));
    size_t surplus = 0;
    for (const Side& side : sides_) surplus += side.comparison->surplus_count();
    if (surplus > 0)
      text += fmt::format("\nFor a while, only the copy had {}. No such key is left.", tool::counted(surplus, "key"));
    if (has_skipped_) text += "\nIt lacks what --skip-unsupported has left out, which the log of the import names.";
    if (has_writers_)
      text += "\nThe source has changed meanwhile, so its writers still run. Their next writes do not come.";
    return text;
  }

  // Expiry does not raise this number. A save lowers it, and some services do not tell it.
  static int64_t count_changes(tool::RespClient& master) {
    auto facts = read_info(master, "persistence");
    return facts.ok() ? parse_integer((*facts)["rdb_changes_since_last_save"]).value_or(0) : 0;
  }

  Status look_for_writers() {
    for (const Side& side : sides_) {
      if (count_changes(*side.master) <= side.changes) continue;
      has_writers_ = true;
      if (!side.follower.state().may_miss_writes) continue;
      return {ErrorCode::kPrecondition, "the source has taken writes that the copy may lack; stop its writers"};
    }
    return {};
  }

  Status connect() {
    FLUX_TRY(node_, connect_to_node(setting_.common));
    std::ignore = ask(*node_, {"CLIENT", "CONSISTENCY", "linearizable"});
    sides_.reserve(setting_.followers.size());
    for (const auto& follower : setting_.followers) {
      FLUX_TRY(const env::Address address, setting_.source.locate(follower->master()));
      FLUX_TRY(auto master, setting_.source.connect(address));
      FLUX_TRY(auto facts, read_info(*master, "replication"));
      if (facts["role"] != "master" && !setting_.leaves_source) {
        return {ErrorCode::kPrecondition,
                "the source is a replica, so it cannot stop the writers; stop them, and add --leave-source"};
      }
      if (facts["role"] != "master" && facts["master_link_status"] != "up") {
        return {ErrorCode::kPrecondition,
                "the source is a replica without a link to its master, so it may lack writes"};
      }
      const Follower::State state = follower->state();
      if (state.may_miss_writes && !setting_.leaves_source) {
        return {ErrorCode::kPrecondition,
                "the source may not tell of every write, so the last ones could be lost; stop the writers, and add "
                "--leave-source"};
      }
      Side& side = sides_.emplace_back(Side{*follower, state.copies, address, facts["role"], std::move(master)});
      side.changes = count_changes(*side.master);
      side.comparison = std::make_unique<Comparison>(*side.master, *node_, setting_.destination.databases(), *follower,
                                                     [this, &side] { return catch_up(side, Follower::Depth::kTold); });
    }
    return setting_.copy_libraries(*sides_.front().master, *node_);
  }

  // Database 0 may have indexes without keys.
  Result<std::string> copy_all_indexes() {
    FLUX_TRY(const auto master, setting_.source.connect(sides_.front().address));
    FLUX_TRY(const auto node, connect_to_node(setting_.common));
    std::set<uint64_t> databases = {0};
    // RediSearch has indexes only there, but lists them in every database.
    FLUX_TRY(const auto facts, read_info(*master, "server"));
    if (facts.contains("valkey_version") || facts.contains("fluxkv_version"))
      databases.insert_range(setting_.destination.keyspaces() | std::views::keys);
    std::string lines;
    for (const uint64_t database : databases) {
      const std::optional<std::string> keyspace = setting_.destination.databases().keyspace_of(database);
      if (!keyspace) continue;
      if (database != 0) FLUX_RETURN_IF_ERROR(ask(*master, {"SELECT", std::to_string(database)}).status());
      FLUX_TRY(const std::string more, copy_indexes(*master, *node, *keyspace, setting_.skips_unsupported));
      lines += more;
    }
    return lines;
  }

  // A pass over all keys takes as long as it takes.
  Status catch_up(Side& side, Follower::Depth depth) {
    FLUX_TRY(const uint64_t position, side.follower.position(*side.master, depth));
    MonoTime until = connection_.now() + patience_;
    for (;; connection_.sleep(Micros(500))) {
      const Follower::State state = side.follower.state();
      FLUX_RETURN_IF_ERROR(state.failure);
      if (state.copies != side.copies) return {ErrorCode::kUnavailable, "the copy has begun anew"};
      has_skipped_ = has_skipped_ || state.has_skipped;
      if (state.applied >= position && !state.has_doubts) return {};
      if (depth == Follower::Depth::kAll && state.phase == Follower::State::Phase::kLoads) {
        until = connection_.now() + patience_;
      }
      if (connection_.now() >= until) return {ErrorCode::kTimeout, "the cluster does not catch up with the source"};
    }
  }

  Status catch_up(Follower::Depth depth = Follower::Depth::kTold) {
    for (Side& side : sides_) FLUX_RETURN_IF_ERROR(catch_up(side, depth));
    return {};
  }

  // A key that only the copy has becomes a suspect like any other, and its fetch deletes it.
  Status compare_surplus() {
    for (const auto& [database, keyspace] : setting_.destination.keyspaces()) {
      for (Side& side : sides_) FLUX_RETURN_IF_ERROR(side.comparison->compare_surplus(database));
    }
    return {};
  }

  Status narrow_suspects() {
    for (int round = 0; round < kRoundsMax; ++round) {
      size_t suspects = 0;
      for (Side& side : sides_) {
        FLUX_RETURN_IF_ERROR(side.comparison->compare_suspects());
        suspects += side.comparison->suspect_count();
      }
      if (suspects <= kSuspectsInPauseMax) return catch_up();
    }
    for (Side& side : sides_) {
      if (Status equal = side.comparison->check_equal(); !equal.ok())
        return {equal.code(), "too many keys change all the time, or " + equal.message()};
    }
    return {};
  }

  // Writers wait during the pause, so they notice nothing if the copy turns out to differ.
  Status close_source() {
    if (!setting_.leaves_source) patience_ = kPauseMax / 2;
    for (Side& side : sides_) {
      if (setting_.leaves_source) break;
      side.is_paused = ask(*side.master, {"CLIENT", "PAUSE", std::to_string(kPauseMax.count()), "WRITE"}).ok();
      // Redis has this pause since version 6.2.
      if (!side.is_paused) FLUX_RETURN_IF_ERROR(refuse_writes(side));
    }
    FLUX_RETURN_IF_ERROR(catch_up(Follower::Depth::kGroups));
    for (Side& side : sides_) {
      for (int round = 0; round < kRoundsInPause && side.comparison->suspect_count() > 0; ++round)
        FLUX_RETURN_IF_ERROR(side.comparison->compare_suspects(kDumpedInPauseBytesMax / std::ssize(sides_)));
      FLUX_RETURN_IF_ERROR(side.comparison->check_equal());
    }
    FLUX_RETURN_IF_ERROR(compare_counts());
    for (Side& side : sides_) {
      if (side.is_paused) FLUX_RETURN_IF_ERROR(refuse_writes(side));
    }
    FLUX_RETURN_IF_ERROR(setting_.copy_libraries(*sides_.front().master, *node_));
    for (Side& side : sides_) FLUX_RETURN_IF_ERROR(check_unchanged(side));
    if (setting_.leaves_source) FLUX_RETURN_IF_ERROR(look_for_writers());
    // The pause may have run out.
    return catch_up(Follower::Depth::kGroups);
  }

  // Another server would take writes that this one knows nothing of.
  Status check_unchanged(Side& side) {
    FLUX_TRY(const env::Address address, setting_.source.locate(side.follower.master()));
    FLUX_TRY(auto facts, read_info(*side.master, "replication"));
    if (address != side.address || facts["role"] != side.role) {
      return {ErrorCode::kUnavailable, "the source has failed over meanwhile; try again"};
    }
    if (side.follower.master().slots.empty()) return {};
    FLUX_TRY(const tool::RespReply nodes, ask(*side.master, {"CLUSTER", "NODES"}));
    const bool is_migrating =
        nodes.text.find("->-") != std::string::npos || nodes.text.find("-<-") != std::string::npos;
    return is_migrating ? slots_have_moved() : Status();
  }

  Status refuse_writes(Side& side) {
    for (const std::string name : {kReplicaLagMax, kReplicasWanted}) {
      Result<tool::RespReply> old = ask(*side.master, {"CONFIG", "GET", name});
      if (old.ok() && old->items.size() != 2)
        old = Status(ErrorCode::kUnsupported, "the source has no setting " + name);
      if (old.ok() && name == kReplicaLagMax && old->items[1].text != "0") continue;  // 0 turns the other one off
      if (old.ok()) side.old_settings.emplace_back(name, old->items[1].text);
      const Status set =
          old.ok() ? ask(*side.master, {"CONFIG", "SET", name, kTooManyReplicas}).status() : old.status();
      if (!set.ok()) return {set.code(), set.message() + "; stop the writers yourself, and add --leave-source"};
    }
    return {};
  }

  void reopen_source() {
    for (Side& side : sides_) {
      for (const auto& [name, value] : side.old_settings) {
        const Status set = ask(*side.master, {"CONFIG", "SET", name, value}).status();
        if (!set.ok())
          log::error("{} -> the source may refuse writes until CONFIG SET {} {}", set.message(), name, value);
      }
    }
  }

  // Finds keys that only the cluster has. A source that is not paused expires keys meanwhile, so it gets several tries.
  Status compare_counts() {
    Status equal;
    for (int round = 0; round < kRoundsMax; ++round) {
      std::map<uint64_t, uint64_t> theirs, may_lack;
      for (Side& side : sides_) {
        FLUX_TRY(const auto counts, read_key_counts(*side.master));
        for (const auto& [database, count] : counts) theirs[database] += count;
        if (!side.follower.state().lacks_expired_keys) continue;
        FLUX_TRY(const auto mortal, read_key_counts(*side.master, "expires"));
        for (const auto& [database, count] : mortal) may_lack[database] += count;
      }
      FLUX_RETURN_IF_ERROR(catch_up());
      equal = {};
      for (const auto& [database, keyspace] : setting_.destination.keyspaces()) {
        FLUX_TRY(const uint64_t ours, setting_.destination.target().count(keyspace));
        if (ours <= theirs[database] && (has_skipped_ || theirs[database] - ours <= may_lack[database])) continue;
        equal = {ErrorCode::kDataLoss, fmt::format("database {} has {}, and its copy has {}", database,
                                                   tool::counted(theirs[database], "key"), ours)};
      }
      if (equal.ok()) break;
    }
    return equal;
  }

  const CutOverSetting& setting_;
  backup::Connection& connection_;
  std::unique_ptr<tool::RespClient> node_;
  std::vector<Side> sides_;
  Millis patience_ = kCatchUpMax;
  bool has_skipped_ = false;
  bool has_writers_ = false;  // that --leave-source has not stopped
};

}  // namespace

Result<std::string> cut_over(const CutOverSetting& setting) { return CutOver(setting).run(); }

}  // namespace flux::transfer
