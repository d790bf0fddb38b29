#include "backup/restore.h"

#include <fmt/format.h>

#include <algorithm>

#include "api/key_text.h"
#include "api/system_keys.h"
#include "backup/keyspace_settings.h"
#include "backup/loader.h"
#include "backup/meter.h"
#include "backup/unique_check.h"
#include "backup/user_keys.h"
#include "backup/whole_restore.h"
#include "base/log.h"
#include "base/planted.h"

namespace flux::backup {
namespace {

// A keyspace of the backup on its way into the cluster.
struct Transfer {
  const ctrl::Keyspace* source;
  std::string name;
  api::KeyspaceRef destination;
  uint64_t keys = 0;
  uint64_t lasting_keys = 0;  // those that cannot expire
};

Status leaves_closed(const Status& failure) {
  return {failure.code(), std::string(failure.message()) +
                              ". The cluster answers LOADING until the same command has come to its "
                              "end, or 'fluxkv restore --cancel'"};
}

class Restoration {
 public:
  Restoration(const Target& target, const RestorePlan& plan, const Replay& replay)
      : target_(target), plan_(plan), options_(plan.options), replay_(replay), source_(replay.state().config()) {}

  Result<Restored> run(api::RepositoryId repository) {
    slices_ = options_.until_flush ? replay_.flushed_slices() : replay_.slices();
    // Of several flushes, the newest one has the newest values.
    if (options_.until_flush && !options_.replaces) std::ranges::reverse(slices_);
    FLUX_TRY(const ctrl::State state, target_.state());
    FLUX_RETURN_IF_ERROR(choose_keyspaces(state));
    if (plan_.cut.is_torn && !options_.group) note_missing_ranges();
    if (options_.until_flush) judge_flushes(state);
    FLUX_RETURN_IF_ERROR(refuse_repeated_values());
    FLUX_RETURN_IF_ERROR(prepare_kept_keys());
    if (options_.is_whole) {
      FLUX_TRY(whole_, WholeRestore::begin(target_, repository, mark_of(plan_.replay)));
    }
    Status status = make_keyspaces();
    if (status.ok() && !whole_) status = give_settings(state);
    if (status.ok()) status = load_keys();
    if (status.ok() && whole_) status = end_whole();
    if (!status.ok()) return whole_ && status.code() != ErrorCode::kDataLoss ? leaves_closed(status) : status;
    // Clients may have taken a value since the check.
    if (!whole_) {
      FLUX_TRY(result_.repeated_values, repeated_values(Existing::kLoaded));
    }
    return std::move(result_);
  }

 private:
  Status choose_keyspaces(const ctrl::State& state) {
    const std::string& wanted = options_.keyspace;
    for (const auto& [id, keyspace] : source_.keyspaces) {
      const bool is_one_of_all = wanted.empty() && (options_.is_whole || !is_of_streams(keyspace));
      if (!is_one_of_all && keyspace.name != wanted) continue;
      const auto has_some = [&](const Slice& slice) { return !overlap(slice.range, range_of(keyspace)).empty(); };
      if (wanted.empty() && !options_.is_whole && std::ranges::none_of(slices_, has_some)) continue;
      if (api::is_reserved(keyspace.name) && wanted.empty() && !options_.is_whole) {
        log::warn(
            "the etcd store {0} is left out; restore it with --keyspace {0} --timeline {1:016x}{2} --existing replace",
            keyspace.name, plan_.cut.timeline.value(), options_.at ? " --at " + date_time_text(*options_.at) : "");
        continue;
      }
      transfers_.push_back({.source = &keyspace, .name = options_.as.empty() ? keyspace.name : options_.as});
      const ctrl::Keyspace* const present = state.config().keyspace(transfers_.back().name);
      FLUX_RETURN_IF_ERROR(check_store(transfers_.back(), present != nullptr));
      if (options_.is_whole && present != nullptr && present->kind != keyspace.kind) {
        return {ErrorCode::kPrecondition, fmt::format("the cluster has a keyspace {} of another kind than the backup; "
                                                      "drop it first",
                                                      keyspace.name)};
      }
    }
    for (const auto& [id, index] : replay_.state().indexes) {
      if (options_.is_whole) FLUX_RETURN_IF_ERROR(has_index(state, replay_.state(), index).status());
    }
    if (wanted.empty() || !transfers_.empty()) return {};
    std::string names;
    for (const auto& [id, keyspace] : source_.keyspaces) names += (names.empty() ? "" : ", ") + keyspace.name;
    return {ErrorCode::kNotFound, fmt::format("the backup has no keyspace {} in its cut of {}; it has {}. If the "
                                              "keyspace was dropped, give an earlier time with --at",
                                              api::key_text(wanted), date_time_text(plan_.cut.time), names)};
  }

  static api::KeyRange range_of(const ctrl::Keyspace& keyspace) {
    const api::KeyRange range = api::keyspace_range(keyspace.ref());
    return bounded(range.start, range.end);
  }

  // An etcd store is one key, so it comes back whole or not at all.
  Status check_store(const Transfer& transfer, bool is_present) const {
    if (api::is_reserved(transfer.source->name) != api::is_reserved(transfer.name))
      return invalid_argument("--as must begin with 'etcd:' for an etcd store, and only for that");
    if (!api::is_reserved(transfer.name) || options_.is_whole) return {};
    if (!options_.prefix.empty() || !options_.beside.empty() || options_.until_flush)
      return invalid_argument("an etcd store is restored whole, without --prefix, --beside and --until-flush");
    FLUX_TRY(const bool has_keys, has_user_keys(replay_, *transfer.source));
    if (!has_keys && !options_.at) {
      return {
          ErrorCode::kNotFound,
          fmt::format(
              "the store {} has no keys in the cut of {}, so no store was replaced; choose an earlier time with --at",
              transfer.source->name, date_time_text(plan_.cut.time))};
    }
    if (!is_present || options_.replaces) return {};
    return {ErrorCode::kPrecondition,
            fmt::format("the cluster has the store {}; '--existing replace' replaces all of it, and '--as etcd:NAME' "
                        "makes another",
                        transfer.name)};
  }

  bool is_wanted(const ctrl::Keyspace& keyspace) const {
    return options_.keyspace.empty() ? !is_of_streams(keyspace) && !api::is_reserved(keyspace.name)
                                     : keyspace.name == transfers_[0].source->name;
  }

  // The stored log lacks the first entries of a new group and the last ones of a removed one. So a FLUSHDB has left a
  // trace for sure only if its keyspace has had a shard in a group that has lasted. Returns a keyspace that has not.
  const ctrl::Keyspace* untraced_keyspace(const ctrl::State& state) const {
    const Progress& progress = plan_.inventory.progress;
    if (options_.at || progress.timeline != plan_.cut.timeline) return nullptr;
    std::set<GroupId> lasting;
    for (const auto& [life, last] : plan_.cut.last) {
      if (progress.tails.contains(life)) lasting.insert(life.group);
    }
    const auto has_lasted = [&](const auto& shard) { return lasting.contains(shard.group); };
    const bool is_same_cluster = state.upkeep.timeline() == progress.timeline;
    for (const ctrl::Config* const config : {&source_, is_same_cluster ? &state.config() : &source_}) {
      for (const auto& [id, keyspace] : config->keyspaces) {
        if (is_wanted(keyspace) && std::ranges::none_of(keyspace.shards, has_lasted)) return &keyspace;
      }
    }
    return nullptr;
  }

  void judge_flushes(const ctrl::State& state) {
    result_.is_partial = plan_.may_lack_flush || may_lack_keys();
    const ctrl::Keyspace* const untraced = result_.is_partial ? nullptr : untraced_keyspace(state);
    if (untraced == nullptr) return;
    result_.is_partial = true;
    result_.notes.push_back(
        fmt::format("The groups of the keyspace {} have come or gone since this flush, so the log may lack a later "
                    "FLUSHDB of it. If there was none, no key is missing.",
                    untraced->name));
  }

  bool may_lack_keys() const {
    const bool has_end = plan_.has_whole_flush && replay_.has_kept_its_groups();
    if (has_end && !plan_.may_lack_start) return false;
    // The keys of one flush do not stand in for those of another.
    const std::vector<Flush>& flushes = plan_.flushes;
    std::vector<KeyRanges> present(flushes.size());
    for (const Slice& slice : slices_) {
      size_t number = flushes.size() - 1;
      while (number > 0 && slice.flushed_at < flushes[number].time) --number;
      present[number].add(slice.range);
    }
    if (!plan_.replay.undoes_all) present.resize(1);
    if (has_end) return !has_all_keys(present.front(), Keyspaces::kFlushed);
    return !std::ranges::all_of(present, [this](const KeyRanges& each) { return has_all_keys(each, Keyspaces::kAll); });
  }

  enum class Keyspaces : uint8_t { kAll, kFlushed };
  bool has_all_keys(KeyRanges present, Keyspaces which) const {
    for (const auto& [id, keyspace] : source_.keyspaces) {
      const api::KeyRange range = api::keyspace_range(keyspace.ref());
      const api::KeyRange whole = bounded(range.start, range.end);
      const bool is_spared = KeyRanges(present).add(whole) == std::vector{whole};
      if (!is_wanted(keyspace) || (which == Keyspaces::kFlushed && is_spared)) continue;
      for (size_t at = 0; at < keyspace.shards.size(); ++at) {
        if (options_.group && keyspace.shards[at].group != *options_.group) continue;
        const api::KeyRange shard = keyspace.encoded_range(at);
        if (!present.add(bounded(shard.start, shard.end)).empty()) return false;
      }
    }
    return true;
  }

  void note_missing_ranges() {
    KeyRanges present;
    for (const Slice& slice : slices_) present.add(slice.range);
    for (const Transfer& transfer : transfers_) {
      const ctrl::Keyspace& keyspace = *transfer.source;
      for (size_t at = 0; at < keyspace.shards.size(); ++at) {
        const api::KeyRange shard = keyspace.encoded_range(at);
        if (present.add(bounded(shard.start, shard.end)).empty()) continue;
        result_.notes.push_back(fmt::format("MISSING: no group has all of shard {} of keyspace {}, which begins at {}.",
                                            keyspace.shards[at].id, keyspace.name, start_text(keyspace, at)));
      }
    }
  }

  static std::string start_text(const ctrl::Keyspace& keyspace, size_t at) {
    const std::string& start = keyspace.shards[at].start;
    if (keyspace.kind == api::KeyspaceKind::kRange) return fmt::format("'{}'", api::key_text(start));
    return fmt::format("slot {}", start.size() < 2 ? 0 : __builtin_bswap16(get_fixed_at<uint16_t>(start.data())));
  }

  Status refuse_repeated_values() const {
    const Existing existing = options_.is_whole   ? Existing::kNone
                              : options_.replaces ? Existing::kReplace
                                                  : Existing::kKeep;
    FLUX_TRY(const std::vector<std::string> repeated, repeated_values(existing));
    if (repeated.empty()) return {};
    return {ErrorCode::kPrecondition,
            fmt::format("the restore would break a unique index: {}. Nothing is changed; {}", fmt::join(repeated, "; "),
                        options_.is_whole ? "drop the index first"
                                          : "change such keys first, or restore into another keyspace with --as")};
  }

  Result<std::vector<std::string>> repeated_values(Existing existing) const {
    FLUX_TRY(const ctrl::State state, target_.state());
    for (const auto& [id, index] : state.indexes) {
      const Transfer* const transfer = transfer_into(state, index);
      if (transfer == nullptr || !index.has_unique_field()) continue;
      // An earlier run of this restore has created the index.
      if (options_.is_whole && replay_.state().indexes.contains(id)) continue;
      Arrivals arrivals{.source = transfer->source->ref(), .prefix = options_.prefix};
      for (const Slice& slice : slices_) {
        if (!overlap(slice.range, range_of(*transfer->source)).empty()) arrivals.slices.push_back(&slice);
      }
      if (options_.replaces) std::ranges::reverse(arrivals.slices);
      FLUX_TRY(std::vector<std::string> repeated, find_repeated_values(target_, index, arrivals, existing));
      if (!repeated.empty()) return repeated;
    }
    return std::vector<std::string>();
  }

  Status prepare_kept_keys() {
    const std::string& beside = options_.beside;
    if (options_.replaces || (!options_.until_flush && beside.empty()) || is_planted("undo_keeps_keys_in_silence"))
      return {};
    FLUX_TRY(const bool can_read, target_.can_read_keys());
    if (!can_read && !beside.empty()) return {ErrorCode::kUnsupported, "--beside needs newer nodes; use -k with --as"};
    if (!can_read)
      result_.notes.emplace_back("The nodes are too old to name kept keys; -k with --as has their values.");
    if (can_read) kept_.emplace(target_, beside);
    FLUX_TRY(const ctrl::State state, target_.state());
    const auto may_cover = [&](const std::string& each) {
      return each.starts_with(beside) || beside.starts_with(each);
    };
    for (const auto& [id, index] : state.indexes) {
      if (beside.empty() || !index.has_unique_field() || std::ranges::none_of(index.prefixes, may_cover)) continue;
      if (transfer_into(state, index) == nullptr) continue;
      return {ErrorCode::kPrecondition, fmt::format("the unique index {} covers the keys of --beside. Nothing is "
                                                    "changed; give it another text, or use -k with --as",
                                                    index.name)};
    }
    return {};
  }

  // Null: no key goes into the keyspace of the index.
  const Transfer* transfer_into(const ctrl::State& state, const api::IndexDefinition& index) const {
    const auto found = std::ranges::find(transfers_, state.config().keyspace(index.keyspace.id)->name, &Transfer::name);
    return found != transfers_.end() ? &*found : nullptr;
  }

  Status make_keyspaces() {
    const ctrl::Keyspace* const usual = source_.keyspace(api::kDefaultKeyspaceId);
    for (Transfer& transfer : transfers_) {
      // A keyspace that had the usual number of copies gets the usual number here.
      const uint32_t copies = transfer.source->replication;
      const uint32_t replication = usual != nullptr && copies == usual->replication ? 0 : copies;
      FLUX_TRY(const ctrl::Keyspace made, target_.find_or_make(transfer.name, *transfer.source, replication));
      transfer.destination = made.ref();
      result_.keyspaces.push_back(transfer.name);
    }
    return {};
  }

  // A keyspace that has been dropped, or is of another cluster, gets its settings back while it has no keys. Any other
  // one may lack them on purpose. `before`: the state of the cluster before the restore.
  Status give_settings(const ctrl::State& before) {
    FLUX_TRY(const ctrl::State state, target_.state());
    const bool is_same_cluster =
        std::ranges::count(before.upkeep.timelines, plan_.cut.timeline, &api::Timeline::id) > 0;
    for (const Transfer& transfer : transfers_) {
      if (state.config().keyspace(transfer.name) == nullptr) continue;
      std::vector<KeyspaceSetting> lacking =
          settings_of(replay_.state(), transfer.source->id, state, transfer.name, target_.connection());
      std::erase_if(lacking, [](const KeyspaceSetting& each) { return each.is_present; });
      if (lacking.empty()) continue;
      FLUX_TRY(const uint64_t keys, target_.count(transfer.destination));
      const bool has_lasted = is_same_cluster && transfer.destination == transfer.source->ref();
      const bool is_part =
          (!options_.prefix.empty() || options_.group) && before.config().keyspace(transfer.name) != nullptr;
      const bool gets_them = keys == 0 && !has_lasted && !is_part && options_.as.empty();
      std::vector<std::string> names;
      for (KeyspaceSetting& setting : lacking) {
        if (gets_them) FLUX_RETURN_IF_ERROR(target_.submit(std::move(setting.command)));
        if (!setting.name.empty()) names.push_back(setting.name);
      }
      if (names.empty()) continue;
      result_.notes.push_back(fmt::format("The keyspace {} {} what the backup has for these keys: {}.", transfer.name,
                                          gets_them ? "has got" : "lacks", fmt::join(names, ", ")));
    }
    return {};
  }

  Status load_keys() {
    std::vector<std::pair<const Slice*, Transfer*>> work;
    uint64_t bytes = 0;
    for (const Slice& slice : slices_) {
      const auto has_slice = [&](const Transfer& each) {
        return !overlap(slice.range, range_of(*each.source)).empty();
      };
      const auto transfer = std::ranges::find_if(transfers_, has_slice);
      if (transfer != transfers_.end()) work.emplace_back(&slice, &*transfer), bytes += slice.bytes;
    }
    using enum api::Load::Mode;
    Meter meter("loading keys", options_.prefix.empty() && !plan_.goes_on ? bytes : 0);
    Loader loader(target_,
                  whole_              ? kExact
                  : options_.replaces ? kReplace
                                      : kKeep,
                  [&meter](size_t sent) { meter.add(sent); });
    if (kept_) loader.tell_kept([this](std::string_view key) { kept_->add(key); });
    KeyRanges sent;
    for (const auto& [slice, transfer] : work) {
      // Batches overtake each other, and these may have the same keys.
      const bool is_store = std::ranges::count(plan_.stores, transfer->name) > 0;
      if (sent.add(slice->range) != std::vector{slice->range} || is_store) FLUX_RETURN_IF_ERROR(loader.drain());
      FLUX_RETURN_IF_ERROR(is_store ? replace_store(*slice, *transfer) : load_slice(*slice, *transfer, loader));
    }
    FLUX_RETURN_IF_ERROR(loader.drain());
    result_.stored += loader.count(api::Load::Outcome::kStored);
    (whole_ ? result_.stored : result_.kept) += loader.count(api::Load::Outcome::kKept);
    if (kept_) result_.differences = kept_->differences();
    result_.expired = loader.count(api::Load::Outcome::kExpired);
    return {};
  }

  // A cluster without data may have a store already, in which its nodes have registered.
  // REQUIRES: the earlier keys are loaded, because the progress may pass them.
  Status replace_store(const Slice& slice, Transfer& transfer) {
    Loader loader(target_, api::Load::Mode::kReplace, [](size_t) {});
    FLUX_RETURN_IF_ERROR(load_slice(slice, transfer, loader));
    FLUX_RETURN_IF_ERROR(loader.drain());
    result_.stored += loader.count(api::Load::Outcome::kStored);
    return {};
  }

  Status load_slice(const Slice& slice, Transfer& transfer, Loader& loader) {
    const auto settle = [&] { return kept_->settle(*slice.snapshot, transfer.destination, transfer.name); };
    const auto it = slice.snapshot->iterate(engine::Family::kData, slice.range.start, slice.range.end);
    for (; it->valid(); it->next()) {
      if (!api::decoded_key(it->key()).starts_with(options_.prefix)) continue;
      FLUX_TRY(const kv::Record record, kv::read_record(it->value()));
      ++transfer.keys;
      if (!record.deadline && record.last_field_deadline == types::kNever) ++transfer.lasting_keys;
      if (whole_ && !whole_->loaded_before().empty() && it->key() <= whole_->loaded_before()) {
        ++result_.stored;
        continue;
      }
      FLUX_RETURN_IF_ERROR(loader.add(transfer.destination, *slice.snapshot, it->key(), record));
      if (whole_) FLUX_RETURN_IF_ERROR(whole_->note_progress(loader.loaded_through()));
      if (kept_ && kept_->pending() > 0) FLUX_RETURN_IF_ERROR(settle());
    }
    FLUX_RETURN_IF_ERROR(it->status());
    if (!kept_) return {};
    FLUX_RETURN_IF_ERROR(loader.drain());
    return settle();
  }

  Status end_whole() {
    for (const Transfer& transfer : transfers_) {
      if (is_of_streams(*transfer.source)) continue;
      FLUX_TRY(const uint64_t keys, target_.count(transfer.destination));
      // An earlier run may have loaded an empty store.
      const uint64_t keys_max = api::is_reserved(transfer.name) ? 1 : transfer.keys;
      if (transfer.lasting_keys <= keys && keys <= keys_max) continue;
      return {ErrorCode::kDataLoss, fmt::format("keyspace {} has {} keys, and the backup has {}; the cluster stays "
                                                "closed until 'fluxkv restore --cancel'",
                                                transfer.name, keys, transfer.keys)};
    }
    FLUX_TRY(const auto scripts, replay_.scripts());
    FLUX_RETURN_IF_ERROR(target_.add_scripts(scripts));
    result_.scripts = scripts.size();
    FLUX_TRY(std::string libraries, replay_.libraries());
    if (!libraries.empty()) FLUX_RETURN_IF_ERROR(target_.set_libraries(std::move(libraries)));
    const std::vector<api::Timeline>& timelines = replay_.state().upkeep.timelines;
    for (size_t i = 1; i < timelines.size(); ++i) {
      for (const GroupId group : timelines[i].dropped) {
        result_.notes.push_back(
            fmt::format("A recovery had dropped group {0}. If nobody has refilled it, its keys are missing: restore "
                        "them with --group {0} --timeline {1:016x}.",
                        group, timelines[i - 1].id.value()));
      }
    }
    result_.users = replay_.state().users.records.size();
    return whole_->end(replay_.state(), result_.notes);
  }

  const Target& target_;
  const RestorePlan& plan_;
  const RestoreOptions& options_;
  const Replay& replay_;
  const ctrl::Config& source_;
  std::vector<Slice> slices_;
  std::vector<Transfer> transfers_;
  std::optional<WholeRestore> whole_;
  std::optional<KeptKeys> kept_;
  Restored result_;
};

}  // namespace

Result<Restored> restore(const Repository& repository, const Target& target, const RestorePlan& plan) {
  const auto replay = Replay::run(repository, plan.inventory, plan.replay, plan.options.workspace);
  if (replay.ok()) return Restoration(target, plan, **replay).run(repository.id());
  const Result<Inventory> now = read_inventory(repository);
  if (now.ok() && now->start.cut.link > plan.replay.cut && now->span_of(plan.replay.cut) == nullptr) {
    return Status(ErrorCode::kNotFound, "the cut was pruned while it was read; nothing is changed");
  }
  if (!is_damage(replay.status())) return replay.status();
  return Status(ErrorCode::kCorruption,
                fmt::format("{}; nothing is changed. A cut before the damage, or one after the next snapshots, does "
                            "not need it; 'fluxkv backup verify' names all damage",
                            replay.status().message()));
}

}  // namespace flux::backup
