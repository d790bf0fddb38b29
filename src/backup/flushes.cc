#include "backup/flushes.h"

#include <algorithm>

#include "kv/entry_codec.h"
#include "kv/txn_step.h"

namespace flux::backup {
namespace {

// The last entries of a cut may not be committed yet.
constexpr int kEmptyAnswersMax = 100;
constexpr Micros kCommitPause = Millis(10);

// Adds what an entry of these times deletes. One that cannot be read may delete everything.
void add_flushed(const api::LoggedEntry& entry, WallMillis from, WallMillis until, std::vector<api::KeyRange>& ranges) {
  if (entry.type != EntryType::kCommand) return;
  api::DecodedRequest request;
  for (kv::EntryReader reader(entry.data); !reader.done();) {
    if (!reader.status().ok() || !reader.next(request).ok()) return ranges.push_back(bounded("", ""));
    if (wall_of(reader.stamp()) < from || wall_of(reader.stamp()) > until) return;
    for (const api::Command& command : request.commands)
      std::ranges::move(flushed_by(command), std::back_inserter(ranges));
  }
}

HasFlush reads_flush(Connection& connection, api::ReadLog read) {
  for (int empty_answers = 0; read.after.index < read.through;) {
    const Result<std::string> bytes = connection.call(api::Tool::kBackup, write_fields(api::BackupCall(read)));
    if (!bytes.ok()) return HasFlush::kUnknown;
    const Result<api::LoggedEntries> entries = read_fields<api::LoggedEntries>(*bytes, "the entries of a node");
    if (!entries.ok()) return HasFlush::kUnknown;
    std::vector<api::KeyRange> flushed;
    for (const api::LoggedEntry& entry : *entries) add_flushed(entry, {}, WallMillis(UINT64_MAX), flushed);
    if (!flushed.empty()) return HasFlush::kYes;
    if (entries->empty()) {
      if (++empty_answers > kEmptyAnswersMax) return HasFlush::kUnknown;
      connection.sleep(kCommitPause);
      continue;
    }
    read.after = {read.after.index + entries->size(), entries->back().term};
    read.after_crc.reset();
  }
  return HasFlush::kNo;
}

}  // namespace

std::vector<api::KeyRange> flushed_by(const api::Command& command) {
  if (const auto* const range = std::get_if<api::DeleteRange>(&command)) return {bounded(range->start, range->end)};
  if (std::holds_alternative<api::DeleteAll>(command)) return {bounded("", "")};
  const auto* const txn = std::get_if<api::TxnStep>(&command);
  if (txn == nullptr) return {};
  const Result<kv::Step> step = kv::decode_step(txn->bytes);
  return step.ok() ? kv::ranges_cleared_by(*step) : std::vector<api::KeyRange>();
}

Result<std::vector<api::KeyRange>> flushed_ranges(const Repository& repository, const Flush& flush) {
  std::vector<api::KeyRange> ranges;
  const auto look = [&](LinkNumber, const Result<Repository::StoredLink>& link) -> Status {
    if (!link.ok()) return link.status();
    for (const Run& run : link->runs) {
      if (run.life.group == kControlGroup) continue;
      FLUX_TRY(const api::LoggedEntries entries, read_fields<api::LoggedEntries>(run.entries, "stored entries"));
      for (const api::LoggedEntry& entry : entries) add_flushed(entry, flush.time, flush.until, ranges);
    }
    return {};
  };
  FLUX_RETURN_IF_ERROR(repository.for_each_link(flush.cut_before.link + 1, flush.last_link, look));
  return ranges;
}

HasFlush has_flush_after(const Progress& progress, Connection& connection) {
  const Result<api::Cut> cut = connection.ask<api::Cut>(api::Tool::kBackup, api::BackupCall(api::TakeCut{}));
  if (!cut.ok() || cut->last.size() != progress.tails.size()) return HasFlush::kUnknown;
  for (const auto& [life, tail] : progress.tails) {
    if (life.group == kControlGroup) continue;
    if (!cut->last.contains(life)) return HasFlush::kUnknown;
    const HasFlush found = reads_flush(connection, {.timeline = progress.timeline,
                                                    .life = life,
                                                    .after = tail.last,
                                                    .after_crc = tail.crc,
                                                    .through = cut->last.at(life).index});
    if (found != HasFlush::kNo) return found;
  }
  return HasFlush::kNo;
}

}  // namespace flux::backup
