// The command `fluxkv backup list`.
#include <fmt/core.h>

#include <boost/json.hpp>

#include "base/table.h"
#include "main/backup.h"

namespace flux::main {
namespace {

std::string timeline_text(api::TimelineId id) { return fmt::format("{:016x}", id.value()); }

boost::json::object inventory_json(const backup::Repository& repository, const backup::Inventory& inventory) {
  boost::json::array spans, gaps, flushes, bases, damage;
  const backup::Span* before = nullptr;
  for (const backup::Span& span : inventory.history.spans) {
    if (before != nullptr && backup::is_gap_between(*before, span)) {
      gaps.push_back({{"from", date_time_text(before->until)}, {"until", date_time_text(span.first.time)}});
    }
    spans.push_back({{"timeline", timeline_text(span.timeline)},
                     {"from", date_time_text(span.first.time)},
                     {"until", date_time_text(span.until)},
                     {"newest_cut", date_time_text(span.last.time)}});
    before = &span;
  }
  for (const backup::Flush& flush : inventory.history.flushes) {
    flushes.push_back({{"time", date_time_text(flush.time)}, {"cut_before", date_time_text(flush.cut_before.time)}});
  }
  for (const backup::Base& base : inventory.history.bases) {
    bases.push_back({{"group", base.life.group.value()},
                     {"index", base.last.index.value()},
                     {"time", date_time_text(base.time)},
                     {"bytes", base.bytes}});
  }
  for (const Status& problem : inventory.damage) damage.emplace_back(problem.message());
  return {{"repository", fmt::format("{:016x}", repository.id().value())},
          {"encrypted", repository.sealer().encrypts()},
          {"spans", std::move(spans)},
          {"gaps", std::move(gaps)},
          {"flushes", std::move(flushes)},
          {"snapshots", std::move(bases)},
          {"damage", std::move(damage)}};
}

Rows inventory_rows(const backup::History& history) {
  Rows rows{{"WHAT", "FROM", "UNTIL", "TIMELINE"}};
  const backup::Span* before = nullptr;
  for (const backup::Span& span : history.spans) {
    if (before != nullptr && backup::is_gap_between(*before, span)) {
      rows.push_back({"gap", date_time_text(before->until), date_time_text(span.first.time)});
    }
    rows.push_back({span.until == span.first.time ? "backup" : "continuous", date_time_text(span.first.time),
                    date_time_text(span.until), timeline_text(span.timeline)});
    for (const backup::Flush& flush : history.flushes) {
      const backup::LinkNumber link = flush.cut_before.link;
      if (span.first.link <= link && link <= span.last.link) rows.push_back({"flush", date_time_text(flush.time)});
    }
    before = &span;
  }
  return rows;
}

}  // namespace

Status list_repository(const BackupFlags& flags) {
  FLUX_TRY(const auto repository, open_repository(flags));
  FLUX_TRY(const backup::Inventory inventory, backup::read_inventory(*repository));
  const backup::History& history = inventory.history;
  if (flags.is_json) {
    say(boost::json::serialize(inventory_json(*repository, inventory)));
  } else if (history.spans.empty()) {
    say("The repository has no complete backup yet.");
  } else {
    uint64_t bytes = 0;
    for (const backup::Base& base : history.bases) bytes += base.bytes;
    say(table_text(inventory_rows(history)) + fmt::format("The repository has {} with {} before compression.",
                                                          counted(history.bases.size(), "snapshot"),
                                                          human_bytes(static_cast<double>(bytes))));
  }
  return inventory.damage.empty() ? Status() : inventory.damage.front().with("newer cuts may be hidden");
}

}  // namespace flux::main
