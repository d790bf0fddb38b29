// A value as pieces of its contents (types/value.h).
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <string>
#include <string_view>

#include "api/query.h"

namespace flux::rdb {

struct Piece {
  api::ValueType type = api::ValueType::kString;
  std::string_view contents;  // valid only during the call
  bool is_last = true;
  bool is_document = false;  // of a string: it was a value of the module for JSON
};
// Returns whether to go on.
using PieceVisitor = absl::FunctionRef<bool(const Piece&)>;

// A piece ends before it would exceed one of these. It has at least one element.
struct PieceLimits {
  size_t bytes = SIZE_MAX;
  size_t elements = SIZE_MAX;
  bool has_contents = true;  // false: the pieces of a collection are empty, which is enough to check it
};

// Collects the elements of one value, and passes them on.
class PieceMaker {
 public:
  PieceMaker(PieceLimits limits, PieceVisitor visit) : limits_(limits), visit_(visit) {}

  void begin(api::ValueType type) { type_ = type; }
  void add(std::string_view element);
  // A member with its score, or a field. A deadline of 0 is none.
  void add(std::string_view name, std::string_view value, uint64_t deadline = 0);
  // Passes on the last piece of a collection, unless it has no element.
  void finish();
  // Passes on all pieces of a string.
  void pass_string(std::string_view text, bool is_document = false);

  bool is_stopped() const { return is_stopped_; }
  // The bytes of the largest element or value, and of the longest name of a field.
  size_t element_bytes_max() const { return element_bytes_max_; }
  size_t name_bytes_max() const { return name_bytes_max_; }

 private:
  void make_room(size_t bytes);
  void pass(bool is_last);

  const PieceLimits limits_;
  const PieceVisitor visit_;
  api::ValueType type_ = api::ValueType::kString;
  std::string contents_;
  std::string deadlines_;
  size_t elements_ = 0;
  size_t dropped_bytes_ = 0;  // that contents_ would have
  size_t element_bytes_max_ = 0;
  size_t name_bytes_max_ = 0;
  bool is_stopped_ = false;
};

// The part of a value that FluxKV has no place for.
struct Loss {
  std::string what;       // such as "an array"; empty: nothing is lost
  bool is_whole = false;  // false: the pieces have the value without that part
};

// The loss of a JSON document in another encoding than its text.
inline constexpr std::string_view kUnreadDocument =
    "a JSON document that only its module can read (--follow asks a running server for it)";

// A value that is to be written.
struct Value {
  api::ValueType type = api::ValueType::kString;
  // Passes on all pieces. It is called twice, because RDB has the size of a value before its elements.
  absl::FunctionRef<Status(PieceVisitor)> for_each_piece;
  bool is_document = false;  // of a string: it is written as a value of the module for JSON
};

struct Output {
  std::string& bytes;
  // Is called after each piece, and may take the bytes away.
  absl::FunctionRef<void()> drain;
};

// Calls `visit` with the contents of each piece, until one fails.
Status for_each_contents(const Value& value, absl::FunctionRef<Status(std::string_view)> visit);

// Calls `visit` with each field in a piece of a hash. A deadline of 0 is none.
using FieldVisitor = absl::FunctionRef<void(std::string_view name, std::string_view value, uint64_t deadline)>;
Status for_each_field(std::string_view contents, FieldVisitor visit);

}  // namespace flux::rdb
