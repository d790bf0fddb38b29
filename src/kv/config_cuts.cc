#include "kv/config_cuts.h"

#include <fmt/core.h>

#include <algorithm>

namespace flux::kv {
namespace {

using CutKind = ShardCut::Kind;

template <typename A, typename B>
bool overlap(const A& a, const B& b) {
  return before_end(a.start, b.end) && before_end(b.start, a.end);
}

// Returns the ranges that overlap `range`. REQUIRES: `ranges` are in order and do not overlap each other. O(log n).
template <typename T, typename Range>
std::span<const T> touching(std::span<const T> ranges, const Range& range) {
  const auto first = std::partition_point(ranges.begin(), ranges.end(),
                                          [&](const T& each) { return !before_end(range.start, each.end); });
  const auto last =
      std::partition_point(first, ranges.end(), [&](const T& each) { return before_end(each.start, range.end); });
  return {first, last};
}

// Whether the ranges for which `of` is true cover all of `range`. `touched` are the ranges that overlap it.
template <typename T, typename Range, typename Of>
bool covered(std::span<const T> touched, const Range& range, Of of) {
  std::string_view low = range.start;
  for (const T& each : touched) {
    if (!of(each)) continue;
    if (low < each.start) return false;
    if (each.end.empty() || (!range.end.empty() && range.end <= each.end)) return true;
    low = each.end;
  }
  return false;
}

bool served(const ShardInfo& info) { return info.served(); }

Status refused(std::string why) { return Status(ErrorCode::kPrecondition, std::move(why)); }

// Checks the cuts and returns them in the order of their starts.
Result<std::vector<ShardCut>> checked_cuts(GroupId own, const ApplyConfig& config) {
  std::vector<ShardCut> cuts = config.cuts;
  std::sort(cuts.begin(), cuts.end(), [](const ShardCut& a, const ShardCut& b) { return a.start < b.start; });
  std::vector<ShardId> ids;
  for (size_t i = 0; i < cuts.size(); ++i) {
    const ShardCut& cut = cuts[i];
    const bool to_nobody = cut.kind == CutKind::kGive && (cut.peer == own || cut.peer == kNoGroup);
    if (cut.shard == ShardId(0) || !before_end(cut.start, cut.end) || to_nobody) {
      return Status(ErrorCode::kInvalidArgument, fmt::format("the cut of shard {} is malformed", cut.shard));
    }
    if (i > 0 && overlap(cuts[i - 1], cut)) {
      return Status(ErrorCode::kInvalidArgument,
                    fmt::format("the cuts of shards {} and {} overlap", cuts[i - 1].shard, cut.shard));
    }
    ids.push_back(cut.shard);
  }
  std::sort(ids.begin(), ids.end());
  if (const auto twice = std::adjacent_find(ids.begin(), ids.end()); twice != ids.end()) {
    return Status(ErrorCode::kInvalidArgument, fmt::format("there are two cuts for shard {}", *twice));
  }
  return cuts;
}

// Returns the new record of a range that is served. `touched` are the shards that the range was a part of.
Result<ShardInfo> cut_served(std::span<const ShardInfo> touched, GroupId own, const ShardCut& cut, ConfigNum num) {
  if (cut.kind == CutKind::kOwn && cut.peer != own && cut.peer != kNoGroup) {
    return refused(fmt::format("shard {} is served here, not by group {}", cut.shard, cut.peer));
  }
  const ShardInfo& first = touched.front();
  const bool same = first.shard == cut.shard && first.start == cut.start && first.end == cut.end;
  ShardInfo info = first;
  if (!same) {
    for (const ShardInfo& each : touched) {
      if (each.migration_log)
        return refused(fmt::format("shard {} is being copied and cannot be split or merged", each.shard));
    }
    info = {.shard = cut.shard, .start = cut.start, .end = cut.end, .since = num, .cursor = {}};
  }
  if (cut.kind == CutKind::kOwn) return info;
  info.since = num;
  info.peer = cut.peer;
  info.state = cut.kind == CutKind::kGive ? ShardState::kBePulling : ShardState::kErasing;
  if (cut.kind == CutKind::kDrop) {
    info.migration_log.reset();
  }
  return info;
}

// Returns the new record of a range of which nothing is served. `touched` are the shards that overlap it.
Result<ShardInfo> cut_new(std::span<const ShardInfo> touched, GroupId own, const ShardCut& cut, ConfigNum num) {
  if (cut.peer == own) return refused(fmt::format("shard {} should be served here, but is missing", cut.shard));
  ShardInfo info{.shard = cut.shard, .start = cut.start, .end = cut.end, .since = num, .peer = cut.peer, .cursor = {}};
  info.state = cut.peer == kNoGroup ? ShardState::kServing : ShardState::kPulling;
  if (touched.empty()) return info;
  const ShardInfo& first = touched.front();
  const bool same = first.shard == cut.shard && first.start == cut.start && first.end == cut.end;
  if (!same || first.state != ShardState::kStaged || cut.peer == kNoGroup) {
    return refused(fmt::format("shard {} cannot be added while shard {} is {} here", cut.shard, first.shard,
                               to_string(first.state)));
  }
  info.cursor = first.cursor;
  // The copy was staged from another group. No migration log of the new source fits, so the copy starts over.
  if (first.peer != cut.peer) return info;
  info.plan = first.plan;
  info.step = first.step;
  return info;
}

}  // namespace

Result<std::vector<ShardInfo>> cut_table(std::span<const ShardInfo> table, GroupId own, const ApplyConfig& config) {
  FLUX_TRY(const std::vector<ShardCut> cuts, checked_cuts(own, config));
  std::vector<ShardInfo> out;
  std::vector<ShardCut> of_served;
  for (const ShardCut& cut : cuts) {
    const std::span<const ShardInfo> touched = touching(table, cut);
    if (covered(touched, cut, served)) {
      FLUX_TRY(ShardInfo info, cut_served(touched, own, cut, config.num));
      out.push_back(std::move(info));
      of_served.push_back(cut);
      continue;
    }
    const bool some_served = std::any_of(touched.begin(), touched.end(), served);
    if (some_served || cut.kind == CutKind::kGive) {
      return refused(fmt::format("not all of shard {} is served here", cut.shard));
    }
    if (cut.kind == CutKind::kDrop) continue;  // nothing of the range is here
    FLUX_TRY(ShardInfo info, cut_new(touched, own, cut, config.num));
    out.push_back(std::move(info));
  }
  const auto any = [](const ShardCut&) { return true; };
  std::vector<ShardInfo> left;
  for (const ShardInfo& info : table) {
    if (info.served() && !covered(touching(std::span<const ShardCut>(of_served), info), info, any)) {
      return refused(
          fmt::format("configuration {} leaves out a part of shard {}, which is served here", config.num, info.shard));
    }
    if (touching(std::span<const ShardInfo>(out), info).empty()) left.push_back(info);
  }
  out.insert(out.end(), left.begin(), left.end());
  std::vector<ShardId> ids;
  for (const ShardInfo& info : out) ids.push_back(info.shard);
  std::sort(ids.begin(), ids.end());
  if (const auto twice = std::adjacent_find(ids.begin(), ids.end()); twice != ids.end()) {
    return refused(fmt::format("shard {} is here with another range", *twice));
  }
  return out;
}

Result<std::vector<ShardInfo>> new_shards(std::span<const ShardInfo> table, const AddShards& command) {
  ApplyConfig config{.num = command.num, .cuts = {}};
  std::vector<ShardId> ids;
  for (const auto& [shard, range] : command.shards) {
    if (!touching(table, range).empty()) return refused(fmt::format("keys of shard {} are here already", shard));
    config.cuts.push_back({.shard = shard, .start = range.start, .end = range.end});
    ids.push_back(shard);
  }
  std::ranges::sort(ids);
  for (const ShardInfo& info : table) {
    if (std::ranges::binary_search(ids, info.shard))
      return refused(fmt::format("shard {} is here with another range", info.shard));
  }
  return cut_table({}, kControlGroup, config);  // no cut names a group
}

}  // namespace flux::kv
