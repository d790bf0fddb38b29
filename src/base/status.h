// Errors as values. A Status that is OK is one null word. A Result<T> is a value, or a Status that is not OK.
//
// A code exists only if some caller reacts to it. Codes are sent between nodes, so their numbers are never reused.
// Every error is either definite (the request did not and will not take effect) or indeterminate (it may have, or still
// may): see is_indeterminate().
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/check.h"

namespace flux {

enum class ErrorCode : uint8_t {
  kOk = 0,
  kInvalidArgument = 1,  // the request is wrong and can never succeed
  kNotFound = 2,         // the named thing does not exist
  kAlreadyExists = 3,    // the thing to create already exists
  kPrecondition = 4,     // the state of the system forbids it now; the caller must change something first
  kOverloaded = 5,       // a bounded queue is full; definite; retry later
  kOutOfMemory = 6,      // the memory ceiling is reached; definite; free something first
  kNotLeader = 7,        // this replica does not lead the group; definite; ask the leader
  kUnavailable = 8,      // no leader or no quorum can be reached; definite; retry later
  kTimeout = 9,          // the time was over before the request was proposed; definite
  kOutcomeUnknown = 10,  // proposed, but the result is not known; the only indeterminate code
  kCorruption = 11,      // stored or received bytes fail their checks
  kIo = 12,              // the operating system reported an error
  kNoSpace = 13,         // the disk is full
  kUnsupported = 14,     // this build does not know the version or feature
  kSessionExpired = 15,  // the session no longer exists; the command was not run again
  kStaleRequest = 16,    // older than the requests that the session remembers; not run
  kCancelled = 17,       // withdrawn by the caller or a shutdown before it was proposed; definite
  kNotInteger = 18,      // the stored value is not an integer, or the result would not fit 64 bits
  kNotFloat = 19,        // the stored value is not a finite number, or the result would not be finite
  kTooLarge = 20,        // a key, value or request exceeds its limit
  kWrongShard = 21,      // the group does not own the key's shard; definite; refresh the shard map
  kDataLoss = 22,        // no good copy of the data exists here; an operator must act
  kCrossShard = 23,      // the request must be atomic, but its keys are in several groups; definite
  // The client must log in first, or its secret is wrong; definite.
  kUnauthenticated = 24,
  // The user may not do this; definite.
  kPermissionDenied = 25,
  // The key holds another type of value than the command needs; definite.
  kWrongType = 26,
  // A failover has lost the write at a position that the request names. Only positions with a timeline get this code.
  kLost = 27,
};
inline constexpr ErrorCode kLastErrorCode = ErrorCode::kLost;

// The snake_case name of a code, as logs and JSON spell it.
std::string_view to_string(ErrorCode code);

// True if the command may have taken effect, or still may, although an error was returned.
constexpr bool is_indeterminate(ErrorCode code) { return code == ErrorCode::kOutcomeUnknown; }

class [[nodiscard]] Status {
 public:
  Status() = default;
  Status(ErrorCode code, std::string message);

  Status(const Status& other) : error_(other.error_ ? std::make_unique<Error>(*other.error_) : nullptr) {}
  Status& operator=(const Status& other) {
    if (this != &other) error_ = other.error_ ? std::make_unique<Error>(*other.error_) : nullptr;
    return *this;
  }
  Status(Status&&) = default;
  Status& operator=(Status&&) = default;

  bool ok() const { return error_ == nullptr; }
  ErrorCode code() const { return error_ ? error_->code : ErrorCode::kOk; }
  const std::string& message() const;
  // "corruption: wal segment 7: record checksum differs", or "ok".
  std::string to_string() const;

  // Adds context in front of the message: status.with("wal segment 7"). REQUIRES: !ok().
  Status with(std::string_view context) &&;
  Status with(std::string_view context) const&;

  bool operator==(const Status& other) const { return code() == other.code(); }

 private:
  struct Error {
    ErrorCode code;
    std::string message;
  };
  std::unique_ptr<Error> error_;
};

inline Status invalid_argument(std::string why) { return {ErrorCode::kInvalidArgument, std::move(why)}; }

template <typename T>
class [[nodiscard]] Result {
 public:
  Result(T value) : value_(std::move(value)) {}  // NOLINT(google-explicit-constructor)
  Result(Status status) : status_(std::move(status)) { FLUX_CHECK(!status_.ok()); }  // NOLINT

  bool ok() const { return value_.has_value(); }
  const Status& status() const& { return status_; }
  Status status() && { return std::move(status_); }

  // REQUIRES: ok().
  T& value() & { return checked(), *value_; }
  const T& value() const& { return checked(), *value_; }
  T&& value() && { return checked(), std::move(*value_); }
  T& operator*() & { return value(); }
  const T& operator*() const& { return value(); }
  T&& operator*() && { return std::move(*this).value(); }
  T* operator->() { return &value(); }
  const T* operator->() const { return &value(); }

 private:
  void checked() const {
    if (!value_.has_value()) [[unlikely]]
      lacks_value();
  }
  // Not inlined, so that checked() is.
  [[noreturn, gnu::noinline]] void lacks_value() const {
    FLUX_CHECK(value_.has_value(), "{}", status_.to_string());
    __builtin_unreachable();
  }

  std::optional<T> value_;
  Status status_;
};

}  // namespace flux

#define FLUX_CONCAT_INNER(a, b) a##b
#define FLUX_CONCAT(a, b) FLUX_CONCAT_INNER(a, b)

// Returns the Status of the expression to the caller unless it is OK.
#define FLUX_RETURN_IF_ERROR(expression)                                                  \
  do {                                                                                    \
    if (::flux::Status flux_status = (expression); !flux_status.ok()) return flux_status; \
  } while (false)

// FLUX_TRY(auto value, function()): binds the value of a Result, or returns its Status to the caller.
#define FLUX_TRY(declaration, expression) FLUX_TRY_INNER(FLUX_CONCAT(flux_result_, __LINE__), declaration, expression)
#define FLUX_TRY_INNER(result, declaration, expression) \
  auto result = (expression);                           \
  if (!result.ok()) return std::move(result).status();  \
  declaration = std::move(result).value()
