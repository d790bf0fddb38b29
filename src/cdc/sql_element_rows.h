// Changes the rows of one key in the table kv_elements (docs/formats/stream.md).
//
// The rows of a stream and of a list are in the order of name_hash. A stream has the entry's id there. A list numbers
// its rows without gaps, from a first number that may fall or rise, so that a push or pop changes only one row.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "cdc/event.h"
#include "cdc/sql_database.h"

namespace flux::cdc {

// REQUIRES: a transaction is open. The arguments and the applied events outlive the object.
class ElementRows {
 public:
  ElementRows(SqlDatabase& database, std::string_view key_hash) : database_(database), key_hash_(key_hash) {}

  Status clear();
  // Applies the fields or elements of an event. Returns false if they do not fit the rows, or would move too many rows
  // of a list. The caller must then clear the rows.
  Result<bool> apply(const Event& event);
  // Writes the rows that are still held back.
  Status flush();

 private:
  struct Row {
    std::string name;
    std::optional<std::string_view> value;  // nullopt: the row is deleted
  };
  // The numbers of a list's rows; `end` is excluded.
  struct Numbers {
    uint64_t first;
    uint64_t end;
  };

  Result<bool> apply_to_stream(const Element& element);
  Result<bool> apply_to_list(const Element& element, bool is_read);
  Status load_numbers();
  void put_numbered(uint64_t number, std::string_view value);
  // Copies the rows from `first` up to `end`, so that they begin at `target`. False: too many rows.
  Result<bool> copy_numbered(uint64_t first, uint64_t end, uint64_t target);
  Status delete_numbered(uint64_t first, uint64_t end);

  SqlDatabase& database_;
  const std::string_view key_hash_;
  std::map<std::string, Row> held_;  // by name_hash
  std::optional<Numbers> numbers_;
  uint64_t moved_ = 0;  // rows, for the present event
};

}  // namespace flux::cdc
