#include "cdc/sql_sink.h"

#include <absl/container/flat_hash_map.h>
#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <utility>

#include "api/key_text.h"
#include "api/slot.h"
#include "base/codec.h"
#include "base/log.h"
#include "base/text.h"
#include "cdc/sql_elements.h"
#include "cdc/sql_plain_tables.h"

namespace flux::cdc {
namespace {

// The width of the column `cause`. A longer cause, such as xgroup-createconsumer, is whole in `causes`.
constexpr size_t kCauseBytesMax = 16;

SqlValue number(uint64_t value) { return value; }
SqlValue text(std::string_view value) { return value; }
SqlValue null_if_empty(std::string_view value) { return value.empty() ? SqlValue() : SqlValue(value); }
SqlValue text_or_null(const std::optional<std::string>& value) {
  return value ? SqlValue(std::string_view(*value)) : SqlValue();
}

// Makes the rows of events without a key different from each other.
std::string hash_of(const Event& event) {
  if (!event.key_hash.empty()) return event.key_hash;
  std::string hash;
  Encoder encoder(hash);
  encoder.u64(fnv1a(event.op + event.start));
  encoder.u64(event.first_slot);
  return hash;
}

}  // namespace

Result<std::optional<Place>> SqlSink::open() {
  saved_.reset();
  FLUX_RETURN_IF_ERROR(database_->connect());
  FLUX_TRY(SqlLayout layout, prepare_tables(*database_));
  if (!layout.refusal.empty() && layout.refusal != layout_.refusal) {
    log::warn(
        "{} -> the archive gets all strings, but may lack hashes; for them, grant CREATE, ALTER, CREATE VIEW, "
        "DROP and DELETE, and start the consumer again",
        layout.refusal);
  }
  layout_ = std::move(layout);
  const std::array<SqlValue, 1> name = {text(stream_)};
  FLUX_TRY(const auto row, database_->first_row("SELECT place FROM kv_streams WHERE name=?", name));
  if (!row) FLUX_RETURN_IF_ERROR(run(database_->dialect().insert_stream, name));
  place_ = row ? (*row)[0] : Place();
  saved_ = place_;
  return saved_;
}

Status SqlSink::write(std::span<const std::string_view> lines) {
  const Place before = place_;
  Status status = database_->begin();
  if (status.ok()) status = add(lines);
  if (status.ok()) status = save_place(before);
  if (status.ok()) status = database_->end("COMMIT");
  if (status.ok()) {
    saved_ = place_;
    return {};
  }
  place_ = before;
  // After a lost connection this fails, and there is nothing to undo.
  [[maybe_unused]] const Status undone = database_->end("ROLLBACK");
  return status;
}

Status SqlSink::add(std::span<const std::string_view> lines) {
  events_.clear();
  for (const std::string_view line : lines) {
    FLUX_TRY(Event event, parse_event(line));
    if (event.op == "gap") continue;  // the keys that follow mend it
    if (event.op == "resolved" || event.op == "progress") {
      place_ = event.place;
      continue;
    }
    const bool has_key = !event.key_hash.empty();
    if (!has_key && event.op != "clear" && event.op != "complete") {
      return Status(ErrorCode::kCorruption,
                    fmt::format("'{}' is no change that is known here", api::key_text(event.op.substr(0, 60))));
    }
    events_.push_back(std::move(event));
    if (!has_key) FLUX_RETURN_IF_ERROR(add_rows());
  }
  return add_rows();
}

Status SqlSink::save_place(const Place& before) {
  const std::array<SqlValue, 6> values = {
      number(epoch_.value()), text(place_),           number(version_of(place_).value()),
      text(stream_),          number(epoch_.value()), text(before)};
  FLUX_TRY(const uint64_t found,
           database_->run("UPDATE kv_streams SET epoch=?, place=?, resolved=? WHERE name=? AND epoch<=? AND place=?",
                          values));
  if (found == 1) return {};
  FLUX_TRY(const auto newer, database_->first_row("SELECT 1 FROM kv_streams WHERE name=? AND epoch>?",
                                                  std::array{text(stream_), number(epoch_.value())}));
  if (newer) return {ErrorCode::kPrecondition, "another consumer has taken over the stream"};
  // A restore, or a failover behind a proxy, does not end the connection.
  return {ErrorCode::kUnavailable, "the archive is not where this consumer has left it; it may have been restored"};
}

Status SqlSink::add_rows() {
  std::vector<const Event*> all;
  absl::flat_hash_map<std::string_view, size_t> newest;  // by key
  std::vector<Latest> latest;
  for (const Event& event : events_) {
    all.push_back(&event);
    if (event.key_hash.empty()) continue;
    const auto [found, is_new] = newest.try_emplace(event.key_hash, latest.size());
    if (is_new) latest.push_back({.event = &event, .seen = {}});
    Latest& known = latest[found->second];
    if (event.version > known.event->version) known.event = &event;
    known.seen = std::max({known.seen, event.version, event.as_of});
  }
  FLUX_RETURN_IF_ERROR(add_plain_log_rows(*database_, layout_, events_));
  FLUX_RETURN_IF_ERROR(add_log_rows(all));
  FLUX_RETURN_IF_ERROR(add_latest_rows(latest));
  if (layout_.has_elements) FLUX_RETURN_IF_ERROR(update_elements(*database_, events_));
  for (const Latest& key : latest) FLUX_RETURN_IF_ERROR(update_plain_current(*database_, layout_, *key.event));
  // An event without a key is the last one.
  if (!events_.empty() && events_.back().key_hash.empty()) FLUX_RETURN_IF_ERROR(clear(events_.back()));
  events_.clear();
  return {};
}

Status SqlSink::add_log_rows(std::span<const Event* const> events) {
  std::vector<SqlValue> values;
  std::vector<std::string> texts;  // into which the values point
  texts.reserve(events.size() * 2);
  for (const Event* const event : events) {
    texts.push_back(hash_of(*event));
    texts.push_back(sql_time(event->time));
    const SqlValue previous = event->previous == Version() ? SqlValue() : number(event->previous.value());
    const std::string_view cause = std::string_view(event->cause).substr(0, kCauseBytesMax);
    values.insert(values.end(),
                  {number(event->version.value()), text(texts[texts.size() - 2]), text(event->op), text(cause),
                   text(event->keyspace), text(event->key), text_or_null(event->value), previous, text(texts.back())});
    if (!layout_.has_types) continue;
    // A collection that is read may have several lines, but has one row.
    const SqlValue edits = event->op == "read" ? SqlValue() : null_if_empty(event->edits);
    const std::string& causes = event->causes.empty() && cause != event->cause ? event->cause : event->causes;
    values.insert(values.end(), {null_if_empty(event->type), edits, null_if_empty(causes)});
  }
  const std::string begin = fmt::format(
      "INSERT INTO {} (version,key_hash,event_type,cause,keyspace,kv_key,kv_value,prev_version,event_time{}) VALUES",
      layout_.log(), layout_.has_types ? ",kv_type,edits,causes" : "");
  const SqlDialect& dialect = database_->dialect();
  const std::string end = fmt::format("{}{}", dialect.complete_known, layout_.has_types ? dialect.complete_edits : "");
  return run_for_rows(*database_, begin, end, layout_.has_types ? 12 : 9, values);
}

Status SqlSink::add_latest_rows(std::span<const Latest> latest) {
  std::vector<SqlValue> values;
  std::vector<std::string> times;
  times.reserve(latest.size());
  for (const auto& [event, seen] : latest) {
    times.push_back(sql_time(event->time));
    values.insert(values.end(), {text(event->key_hash), text(event->keyspace), number(api::slot_of(event->key).value()),
                                 text(event->key), text_or_null(event->value), number(seen.value()), text(times.back()),
                                 number(event->version.value())});
    if (layout_.has_types) values.push_back(event->value ? SqlValue() : null_if_empty(event->type));
  }
  const std::string begin =
      fmt::format("INSERT INTO kv_latest (key_hash,keyspace,slot,kv_key,kv_value,seen,updated_at,version{}) VALUES",
                  layout_.has_types ? ",kv_type" : "");
  const SqlDialect& dialect = database_->dialect();
  const std::string end =
      fmt::format(fmt::runtime(dialect.keep_newest), layout_.has_types ? dialect.keep_newest_type : "");
  return run_for_rows(*database_, begin, end, layout_.has_types ? 9 : 8, values);
}

Status SqlSink::clear(const Event& event) {
  const SqlValue version = number(event.version.value());
  std::string condition = fmt::format("keyspace=? AND version<=? AND seen<? AND (kv_value IS NOT NULL{})",
                                      layout_.has_types ? " OR kv_type IS NOT NULL" : "");
  std::vector<SqlValue> values = {text(event.keyspace), version, version};
  const SqlDialect& dialect = database_->dialect();
  if (event.op == "clear" && event.has_slots) {
    condition += " AND slot BETWEEN ? AND ?";
    values.insert(values.end(), {number(event.first_slot), number(event.last_slot)});
  } else if (event.op == "clear") {
    condition += fmt::format(" AND {}>={}", dialect.key_bytes, dialect.value_bytes);
    values.push_back(text(event.start));
    if (!event.end.empty()) {
      condition += fmt::format(" AND {}<{}", dialect.key_bytes, dialect.value_bytes);
      values.push_back(text(event.end));
    }
  }
  const std::string time = sql_time(event.time);
  FLUX_RETURN_IF_ERROR(clear_plain_tables(*database_, layout_, condition, values, time));
  if (layout_.has_elements) {
    FLUX_RETURN_IF_ERROR(run(
        "DELETE FROM kv_elements WHERE key_hash IN (SELECT key_hash FROM kv_latest WHERE " + condition + ")", values));
  }
  values.insert(values.begin(), {text(time), version});
  return run(fmt::format("UPDATE kv_latest SET kv_value=NULL, {}updated_at=?, version=? WHERE {}",
                         layout_.has_types ? "kv_type=NULL, fields_version=NULL, " : "", condition),
             values);
}

}  // namespace flux::cdc
