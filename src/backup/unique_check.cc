#include "backup/unique_check.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/key_text.h"
#include "index/row.h"
#include "index/terms.h"
#include "kv/snapshot_store.h"

namespace flux::backup {
namespace {

constexpr size_t kFindingsMax = 10;
// For an index that is being built, or a shard that is being handed over.
constexpr Micros kIndexWaitMax = Millis(60'000);

// A unique value of a key that arrives.
struct Claim {
  std::string term;
  std::string key;
  auto operator<=>(const Claim&) const = default;
};

// The keys of the cluster that have the terms before `end`; empty: all further terms.
struct Holders {
  std::multimap<std::string, std::string> keys;  // by term
  std::string end;
};

bool covers_once(std::vector<api::KeyRange> ranges, api::KeyRange whole) {
  std::ranges::sort(ranges, {}, &api::KeyRange::start);
  for (const api::KeyRange& range : ranges) {
    if (std::exchange(whole.start, range.end) != range.start) return false;
  }
  return whole.start == whole.end;
}

class UniqueCheck {
 public:
  UniqueCheck(const Target& target, const api::IndexDefinition& index, const Arrivals& arrivals, Existing existing)
      : target_(target), index_(index), arrivals_(arrivals), existing_(existing) {}

  Result<std::vector<std::string>> run() {
    for (const Slice* const slice : arrivals_.slices) FLUX_RETURN_IF_ERROR(gather_claims(*slice));
    if (!claims_.empty() && existing_ != Existing::kNone) FLUX_RETURN_IF_ERROR(check_nodes());
    std::ranges::sort(claims_);
    std::optional<Holders> holders;
    for (auto claim = claims_.begin(); claim != claims_.end() && findings_.size() < kFindingsMax;) {
      const std::string& term = claim->term;
      if (!holders || (!holders->end.empty() && term >= holders->end)) {
        FLUX_TRY(holders, existing_ == Existing::kNone ? Holders() : holders_from(term));
      }
      std::set<std::string> arriving, present;
      for (; claim != claims_.end() && claim->term == term; ++claim) arriving.insert(claim->key);
      for (auto [each, end] = holders->keys.equal_range(term); each != end; ++each) present.insert(each->second);
      FLUX_RETURN_IF_ERROR(judge(term, arriving, present));
    }
    return std::move(findings_);
  }

 private:
  Status check_nodes() const {
    FLUX_TRY(const bool can_read, target_.can_read_keys());
    if (can_read) return {};
    return {ErrorCode::kUnsupported, fmt::format("the nodes are too old to check keys against the unique index {}; "
                                                 "upgrade them, or restore into another keyspace with --as",
                                                 index_.name)};
  }

  // The slice from which a key arrives; null if it does not.
  Result<const Slice*> origin_of(std::string_view key) const {
    if (!key.starts_with(arrivals_.prefix)) return nullptr;
    const std::string encoded = api::encoded_key(arrivals_.source, key);
    std::string bytes;
    for (const Slice* const slice : arrivals_.slices) {
      if (encoded < slice->range.start || encoded >= slice->range.end) continue;
      FLUX_TRY(const bool is_there, slice->snapshot->get(engine::Family::kData, encoded, bytes));
      if (!is_there) continue;
      FLUX_TRY(const kv::Record record, kv::read_record(bytes));
      if (!record.expired_at(now_)) return slice;
    }
    return nullptr;
  }

  Status gather_claims(const Slice& slice) {
    kv::SnapshotStore store(*slice.snapshot);
    api::IndexDefinition of_source = index_;
    of_source.keyspace = arrivals_.source;
    const auto it = slice.snapshot->iterate(engine::Family::kData, slice.range.start, slice.range.end);
    for (; it->valid(); it->next()) {
      const std::string key(api::decoded_key(it->key()));
      if (!index_.has_prefix_of(key)) continue;
      FLUX_TRY(const Slice* const origin, origin_of(key));
      if (origin != &slice) continue;
      FLUX_TRY(const kv::Record record, kv::read_record(it->value()));
      FLUX_TRY(const std::optional<index::Row> row, index::row_of(of_source, store, it->key(), record));
      if (!row) continue;
      if (row->lacks_unique_terms) FLUX_RETURN_IF_ERROR(note_too_large(key));
      std::vector<std::string> claims;
      index::append_claims(index_, *row, now_, claims);
      for (const std::string& claim : claims) claims_.push_back({std::string(index::term_of(claim)), key});
    }
    return it->status();
  }

  Status note_too_large(const std::string& key) {
    FLUX_TRY(const bool is_written, will_be_written(key));
    if (!is_written || findings_.size() == kFindingsMax) return {};
    findings_.push_back(fmt::format("'{}' is too large for the index {}", api::key_text(key), index_.name));
    return {};
  }

  Result<bool> will_be_written(const std::string& key) const {
    if (existing_ != Existing::kKeep) return existing_ != Existing::kLoaded;
    FLUX_TRY(const bool exists, target_.has_key(index_.keyspace, key));
    return !exists;
  }

  Result<Holders> holders_from(const std::string& term) const {
    Connection& connection = target_.connection();
    for (const MonoTime until = connection.now() + kIndexWaitMax; connection.now() < until;
         connection.sleep(Millis(100))) {
      FLUX_TRY(std::optional<Holders> holders, ask_groups(term));
      if (holders) return std::move(*holders);
    }
    return Status(ErrorCode::kUnavailable,
                  fmt::format("the index {} is being built, or a shard is being handed over", index_.name));
  }

  // None: the answers do not cover each key once.
  Result<std::optional<Holders>> ask_groups(const std::string& term) const {
    FLUX_TRY(const ctrl::State state, target_.state());
    const ctrl::Keyspace* const keyspace = state.config().keyspace(index_.keyspace.id);
    if (keyspace == nullptr || !state.indexes.contains(index_.id)) return std::optional(Holders());
    std::set<GroupId> groups;
    for (const ctrl::Shard& shard : keyspace->shards) groups.insert(shard.group);
    Holders holders;
    std::vector<api::KeyRange> served;
    for (const GroupId group : groups) {
      const Result<index::GroupAnswer> answer =
          target_.ask_index(index_.keyspace, group, {.index = index_.id, .what = index::ListUnique{term}});
      if (!answer.ok() && answer.status().code() != ErrorCode::kNotFound) return answer.status();
      if (!answer.ok() || !answer->is_built) return std::optional<Holders>();
      served.insert(served.end(), answer->served.begin(), answer->served.end());
      for (const index::Match& match : answer->matches) holders.keys.emplace(match.rank, match.key);
      const std::string& end = answer->cursor;
      if (!end.empty() && (holders.end.empty() || end < holders.end)) holders.end = end;
    }
    if (!covers_once(std::move(served), api::keyspace_range(index_.keyspace))) return std::optional<Holders>();
    return std::optional(std::move(holders));
  }

  // `arriving` have the term in the backup, and `present` in the cluster.
  Status judge(const std::string& term, const std::set<std::string>& arriving, const std::set<std::string>& present) {
    if (arriving.size() == 1 && (present.empty() || present == arriving)) return {};
    std::set<std::string> afterwards;
    for (auto key = arriving.begin(); key != arriving.end() && afterwards.size() < 2; ++key) {
      FLUX_TRY(const bool is_written, will_be_written(*key));
      if (is_written) afterwards.insert(*key);
    }
    if (afterwards.empty() && existing_ != Existing::kLoaded) return {};
    for (const std::string& key : present) {
      FLUX_TRY(const Slice* const origin, origin_of(key));
      if (existing_ != Existing::kReplace || origin == nullptr) afterwards.insert(key);
    }
    if (afterwards.size() < 2) return {};
    findings_.push_back(fmt::format("'{}' and '{}' have the same {} in the index {}",
                                    api::key_text(*afterwards.begin()), api::key_text(*std::next(afterwards.begin())),
                                    index_.schema[index::place_of(term)].name, index_.name));
    return {};
  }

  const Target& target_;
  const api::IndexDefinition& index_;
  const Arrivals& arrivals_;
  const Existing existing_;
  const WallMillis now_ = target_.connection().wall_now();
  std::vector<Claim> claims_;
  std::vector<std::string> findings_;
};

}  // namespace

Result<std::vector<std::string>> find_repeated_values(const Target& target, const api::IndexDefinition& index,
                                                      const Arrivals& arrivals, Existing existing) {
  return UniqueCheck(target, index, arrivals, existing).run();
}

}  // namespace flux::backup
