#include "main/ctl/snapshot_diff.h"

#include <fmt/core.h>

#include <map>
#include <optional>

#include "api/key_text.h"
#include "engine/snapshot_file.h"
#include "kv/collection_format.h"

namespace flux::main::ctl {
namespace {

using engine::Family;

class SnapshotCursor {
 public:
  // The first pass verifies the file, and finds the applied entry, which comes after the users' keys.
  Status open(env::Fs& fs, const std::string& path) {
    FLUX_TRY(reader_, engine::SnapshotReader::open_unverified(fs, path));
    do {
      FLUX_RETURN_IF_ERROR(next());
      if (!valid || record.family != Family::kMeta || record.key != kv::kAppliedKey) continue;
      FLUX_TRY(applied, kv::decode_applied(record.value));
    } while (valid);
    reader_->rewind();
    return next();
  }
  Status next() {
    FLUX_TRY(valid, reader_->next(record));
    return {};
  }
  bool is_not_after(const SnapshotCursor& other) const {
    return valid &&
           (!other.valid || std::tie(record.family, record.key) <= std::tie(other.record.family, other.record.key));
  }

  bool valid = false;
  engine::SnapshotReader::Record record{};
  kv::Applied applied;

 private:
  std::unique_ptr<engine::SnapshotReader> reader_;
};

class SnapshotComparer {
 public:
  using Value = std::optional<std::string_view>;

  SnapshotComparer(const kv::Applied& a, const kv::Applied& b, size_t shown_max)
      : diff{.index_a = a.id.index, .index_b = b.id.index},
        older_version_(a.id.index < b.id.index ? a.last_version : b.last_version),
        shown_max_(shown_max) {}

  void compare(Family family, std::string_view key, Value a, Value b) {
    if (family == Family::kData) return compare_keys(key, a, b);
    if (a == b || (family == Family::kParts && blame_collection(key))) return;
    if (diff.index_a == diff.index_b) add(kind_of(a, b), std::string(engine::to_string(family)), key);
  }

  SnapshotDiff diff;

 private:
  std::string_view kind_of(Value a, Value b) const {
    if (a && b) return "differs";
    if (a) return diff.index_a < diff.index_b ? "only in A, or deleted since" : "only in A";
    return diff.index_b < diff.index_a ? "only in B, or deleted since" : "only in B";
  }

  void compare_keys(std::string_view key, Value a, Value b) {
    const Value newer = diff.index_a < diff.index_b ? b : a;
    const Result<kv::Record> record = kv::read_record(newer.value_or(""));
    if (a != b && diff.index_a != diff.index_b && record.ok() && record->version > older_version_) {
      ++diff.written_since;
    } else if (a != b) {
      add_key(kind_of(a, b), key);
    } else if (record.ok() && record->is_spread && api::keyspace_at(key) && key.size() >= 2) {
      equal_heads_.emplace(kv::parts_prefix(key, *record), key);
    }
  }

  // Names the collection of a part that differs, once. Returns false if the part belongs to none with equal heads.
  bool blame_collection(std::string_view part) {
    auto owner = equal_heads_.upper_bound(part);
    if (owner == equal_heads_.begin() || !part.starts_with((--owner)->first)) return false;
    if (!owner->second.empty()) add_key("elements differ", std::exchange(owner->second, {}));
    return true;
  }

  void add_key(std::string_view what, std::string_view encoded) {
    const std::optional<api::KeyspaceRef> keyspace = api::keyspace_at(encoded);
    if (!keyspace) return add(what, "data", encoded);
    add(what, fmt::format("keyspace {}", keyspace->id), api::decoded_key(encoded));
  }

  void add(std::string_view what, std::string where, std::string_view key) {
    if (++diff.count <= shown_max_) diff.first.push_back({what, std::move(where), api::key_text(key)});
  }

  const Version older_version_;
  const size_t shown_max_;
  // The encoded key of each collection, by the prefix of its parts. Empty once the collection is named.
  std::map<std::string, std::string, std::less<>> equal_heads_;
};

}  // namespace

Result<SnapshotDiff> diff_snapshots(env::Fs& fs, const std::string& path_a, const std::string& path_b,
                                    size_t shown_max) {
  SnapshotCursor a, b;
  FLUX_RETURN_IF_ERROR(a.open(fs, path_a));
  FLUX_RETURN_IF_ERROR(b.open(fs, path_b));
  SnapshotComparer comparer(a.applied, b.applied, shown_max);
  while (a.valid || b.valid) {
    const bool takes_a = a.is_not_after(b), takes_b = b.is_not_after(a);
    const engine::SnapshotReader::Record& first = takes_a ? a.record : b.record;
    comparer.compare(first.family, first.key, takes_a ? std::optional(a.record.value) : std::nullopt,
                     takes_b ? std::optional(b.record.value) : std::nullopt);
    if (takes_a) FLUX_RETURN_IF_ERROR(a.next());
    if (takes_b) FLUX_RETURN_IF_ERROR(b.next());
  }
  return std::move(comparer.diff);
}

}  // namespace flux::main::ctl
