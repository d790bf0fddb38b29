#include "backup/keyspace_flushes.h"

#include <algorithm>

#include "backup/flushes.h"

namespace flux::backup {
namespace {

using Ranges = std::map<std::string, api::KeyRange>;  // by the name of the keyspace

Ranges ranges_in(const ctrl::State& state) {
  Ranges ranges;
  for (const auto& [id, keyspace] : state.config().keyspaces) {
    const api::KeyRange range = api::keyspace_range(keyspace.ref());
    ranges[keyspace.name] = bounded(range.start, range.end);
  }
  return ranges;
}

class FlushFinder {
 public:
  FlushFinder(const Repository& repository, const Inventory& inventory, const RestoreOptions& options,
              const ctrl::State& target)
      : repository_(repository), inventory_(inventory), options_(options), target_(target) {}

  Result<bool> has_hit(const Flush& flush, const Span& span) {
    FLUX_TRY(const std::vector<api::KeyRange> flushed, flushed_ranges(repository_, flush));
    if (newest_span_ != &span) {
      FLUX_TRY(newest_, span.timeline == target_.upkeep.timeline() ? ranges_in(target_) : ranges_at(span.last.link));
      newest_span_ = &span;
    }
    if (hits(flushed, newest_)) return true;
    const auto is_known = [&](const api::KeyRange& range) {
      return std::ranges::any_of(newest_, [&](const auto& each) { return !overlap(each.second, range).empty(); });
    };
    if (std::ranges::all_of(flushed, is_known) && newest_.contains(options_.keyspace)) return false;
    FLUX_TRY(const Ranges earlier, ranges_at(flush.cut_before.link));
    return hits(flushed, earlier);
  }

 private:
  bool hits(const std::vector<api::KeyRange>& flushed, const Ranges& ranges) const {
    const auto wanted = ranges.find(options_.keyspace);
    const auto overlaps = [&](const api::KeyRange& range) { return !overlap(range, wanted->second).empty(); };
    return wanted != ranges.end() && std::ranges::any_of(flushed, overlaps);
  }

  Result<Ranges> ranges_at(LinkNumber cut) const {
    FLUX_TRY(const auto replay,
             Replay::run(repository_, inventory_, {.cut = cut, .only_group = kControlGroup}, options_.workspace));
    return ranges_in(replay->state());
  }

  const Repository& repository_;
  const Inventory& inventory_;
  const RestoreOptions& options_;
  const ctrl::State& target_;
  const Span* newest_span_ = nullptr;
  Ranges newest_;  // at the end of that span
};

}  // namespace

Result<std::vector<Flush>> flushes_of(const Repository& repository, const Inventory& inventory,
                                      const RestoreOptions& options, const ctrl::State& target) {
  if (options.keyspace.empty()) return inventory.history.flushes;
  FlushFinder finder(repository, inventory, options, target);
  std::vector<Flush> wanted;
  for (const Flush& flush : inventory.history.flushes) {
    const Span* const span = inventory.span_of(flush.cut_before.link);
    if (span == nullptr) continue;
    const Result<bool> has_hit = finder.has_hit(flush, *span);
    if (!has_hit.ok() && !is_damage(has_hit.status())) return has_hit.status();
    if (!has_hit.ok() || *has_hit) wanted.push_back(flush);
  }
  return wanted;
}

}  // namespace flux::backup
