// The table of all commands of this library, and the way from words to an api::Operation to its answer.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "types/row.h"

namespace flux::types {

// Sorted by name; the rows of one name from the oldest to the newest. The rows of an etcd store have no parser, and are
// found only by their numbers.
std::span<const Row> table();
// Null if there is no such row.
const Row* find_row(uint16_t number);
// Returns the oldest row of the name.
const Row* find_row(std::string_view name);

// A parsed command. It owns the bytes of its operation.
struct Parsed {
  std::string error;  // the text after "ERR "; if set, only `keys` has a meaning, as far as they were found
  uint16_t number = 0;
  uint8_t traits = 0;
  api::Strings keys;  // they point to the words
  std::string key_list;
  std::string arguments;
  std::optional<Blocking> blocking;  // it may point to the words

  api::Operation operation() const { return {number, traits, key_list, arguments}; }
  bool writes() const { return (traits & api::Operation::kWrites) != 0; }
};
// Parses with the oldest row, from `row` on, that takes the words, so that older nodes run all that they know. An error
// is that of the newest row. `words` begin with the name, and fit the arity of the newest row. `now` and `seed`: see
// Args.
Parsed parse(const Row& row, std::span<const std::string_view> words, WallMillis now, uint64_t seed);

// Checks an operation from outside: kInvalidArgument unless it has a row, and the traits of that row.
Result<const Row*> check(const api::Operation& operation);

// The arguments of api::Aspect::kOperation, and back.
std::string query_of(const api::Operation& operation);
Result<api::Operation> operation_of(std::string_view query, std::string_view key_list);

struct Outcome {
  bool has_changed = false;
  Version first_version;  // see Keys
};
// Runs an operation and writes its answer. After an error of the user, nothing has changed. kUnsupported: this build
// lacks the row.
Result<Outcome> run(const api::Operation& operation, Context& context, const Observer& observer,
                    api::KeyspaceRef keyspace, Version version, std::string& answer);

}  // namespace flux::types
