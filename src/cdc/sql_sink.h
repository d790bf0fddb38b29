// Archives a stream in an SQL database: each change as a row of kv_changelog, and the present keys in kv_latest and its
// views kv_current and kv_keys, with the elements of collections in kv_elements (docs/formats/stream.md).
//
// Rows and the stream's place are saved together, so nothing is missing and nothing comes twice. An older value never
// replaces a newer one, whoever sends it.
#pragma once

#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "cdc/sink.h"
#include "cdc/sql_tables.h"

namespace flux::cdc {

class SqlSink final : public Sink {
 public:
  SqlSink(std::unique_ptr<SqlDatabase> database, std::string stream, Version epoch)
      : database_(std::move(database)), stream_(std::move(stream)), epoch_(epoch) {}

  Result<std::optional<Place>> open() override;
  Status write(std::span<const std::string_view> lines) override;
  std::optional<Place> saved() const override { return saved_; }
  Status flush() override { return database_->rest(); }
  void interrupt() override { database_->interrupt(); }

 private:
  // A transaction without its beginning and end.
  Status add(std::span<const std::string_view> lines);
  // `before`: the place that the database must have.
  Status save_place(const Place& before);
  // Writes the rows of the changes that were collected.
  Status add_rows();
  Status add_log_rows(std::span<const Event* const> events);
  // The newest event of a key.
  struct Latest {
    const Event* event;
    Version seen;  // up to here there was no other
  };
  Status add_latest_rows(std::span<const Latest> latest);
  // Deletes the keys of a range, or all that were not found among those of the keyspace.
  Status clear(const Event& event);
  Status run(std::string_view sql, std::span<const SqlValue> values) { return database_->run(sql, values).status(); }

  const std::unique_ptr<SqlDatabase> database_;
  const std::string stream_;
  const Version epoch_;
  SqlLayout layout_;
  std::optional<Place> saved_;
  Place place_;  // with the transaction that is open
  std::vector<Event> events_;
};

}  // namespace flux::cdc
