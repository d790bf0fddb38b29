#include "backup/flushes.h"

#include <algorithm>

#include "kv/entry_codec.h"
#include "kv/txn_step.h"

namespace flux::backup {
namespace {

// The last entries of a cut may not be committed yet.
constexpr int kEmptyAnswersMax = 100;
constexpr Micros kCommitPause = Millis(10);

bool may_flush(const api::LoggedEntry& entry) {
  if (entry.type != EntryType::kCommand) return false;
  api::DecodedRequest request;
  for (kv::EntryReader reader(entry.data); !reader.done();) {
    if (!reader.status().ok() || !reader.next(request).ok()) return true;
    const auto flushes = [](const api::Command& command) { return !flushed_by(command).empty(); };
    if (std::ranges::any_of(request.commands, flushes)) return true;
  }
  return false;
}

HasFlush reads_flush(Connection& connection, api::ReadLog read) {
  for (int empty_answers = 0; read.after.index < read.through;) {
    const Result<std::string> bytes = connection.call(api::Tool::kBackup, write_fields(api::BackupCall(read)));
    if (!bytes.ok()) return HasFlush::kUnknown;
    const Result<api::LoggedEntries> entries = read_fields<api::LoggedEntries>(*bytes, "the entries of a node");
    if (!entries.ok()) return HasFlush::kUnknown;
    if (std::ranges::any_of(*entries, may_flush)) return HasFlush::kYes;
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
