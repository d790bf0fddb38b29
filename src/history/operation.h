// The operations of clients and the answers that they got: the input of every consistency check.
//
// A history is written by one observer with one clock: when each operation was sent, when its answer came, and what the
// answer said. It contains nothing that only a server knows.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace flux::history {

enum class Kind : uint8_t {
  kGet,     // result: the value, or nothing
  kSet,     // argument: the new value
  kSetNx,   // argument: the value if there is none; result: whether it was set
  kGetSet,  // argument: the new value; result: the value before, or nothing
  kDelete,  // result: whether there was a value
  kAdd,     // argument: a decimal number; result: the sum
  kAppend,  // argument: bytes; result: the length after
  kExpire,  // argument: an expired value; deletes it if the key still has it. The outcome is always unknown
  kLock,    // argument: the new holder if there is none; result: the holder after
  kUnlock,  // argument: a holder; result: whether it held the lock, which is free then
  kTake,    // argument: the number of tokens of a limiter; result: the next token, from 1, or 0 if none is left
};
inline constexpr size_t kKinds = 11;
std::string_view to_string(Kind kind);

enum class Outcome : uint8_t {
  kOk,       // took effect once, between call and return, with this result
  kFailed,   // definitely took no effect
  kUnknown,  // took effect at most once, at any time after the call, even long after the client gave up
};
std::string_view to_string(Outcome outcome);

struct Operation {
  uint64_t client = 0;
  uint64_t number = 0;  // counts the client's operations: 1, 2, 3 ...
  std::string key;
  Kind kind = Kind::kGet;
  std::string argument;
  Outcome outcome = Outcome::kUnknown;
  // kGet, kGetSet: the value. kSetNx, kDelete: "1" or "0". kAdd, kAppend: a number. nullopt for a kDelete whose answer
  // did not say whether there was a value.
  std::optional<std::string> result;
  int64_t called_us = 0;
  int64_t returned_us = 0;  // meaningless for kUnknown
};

using History = std::vector<Operation>;

// One line of JSON without the line end. Bytes that are not printable ASCII are written as \u00XX.
std::string to_json(const Operation& operation);
Result<Operation> operation_from_json(std::string_view line);

// The same for people: client 3 #17  1.204512..1.205001  get "k1" -> "a"
std::string to_text(const Operation& operation);

}  // namespace flux::history
