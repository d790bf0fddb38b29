// An act for the audit stream, from its beginning until its outcome is known.
#pragma once

#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "base/status.h"
#include "base/types.h"
#include "server/access/audit_log.h"

namespace flux::server::access {

// A client, as the records of logins, refusals and changes name him.
struct Client {
  std::string user;            // as whom he is logged in
  std::string address;         // HOST:PORT
  std::string details;         // the line of CLIENT LIST, or a part of it
  std::string_view door = {};  // lives for ever
};

// A line that is destroyed before end() has an unknown outcome.
class AuditLine {
 public:
  AuditLine() = default;
  // `log` must outlive the line; null: it records nothing. `details` must have no secret and no value.
  AuditLine(AuditLog* log, WallMillis at, Client by, std::string action, std::string details = {},
            Repeats repeats = Repeats::kRecorded);
  AuditLine(AuditLine&&) noexcept = default;
  AuditLine& operator=(AuditLine&& other) noexcept { return act_.swap(other.act_), *this; }
  ~AuditLine() {
    if (act_ != nullptr) end_as("unknown: no answer");
  }

  explicit operator bool() const { return act_ != nullptr; }
  void add_details(std::string_view more) {
    if (act_ != nullptr) act_->details += more;
  }
  void set_user(std::string_view name) {
    if (act_ != nullptr) act_->by.user = name;
  }
  // Only the first of these calls counts. The message of an error stays out, because it may quote a secret.
  void end(const Status& status) {
    if (act_ != nullptr) end_as(outcome_of(status));
  }
  void end_with_reply(std::string_view resp);
  void end_as(std::string outcome);

 private:
  struct Act {
    AuditLog* log;
    WallMillis at;
    Client by;
    std::string action;
    std::string details;
    Repeats repeats;
  };
  static std::string outcome_of(const Status& status);

  std::unique_ptr<Act> act_;
};

// Returns a callback that ends the line by the status of its argument, and then calls `done`.
auto with_audit(AuditLine line, auto done) {
  return [line = std::move(line), done = std::move(done)]<typename Outcome>(Outcome&& outcome) mutable -> void {
    if constexpr (requires { outcome.status(); }) {
      line.end(outcome.status());
    } else if constexpr (requires { outcome.status.ok(); }) {
      line.end(outcome.status);
    } else {
      line.end(outcome);
    }
    done(std::forward<Outcome>(outcome));
  };
}

// "config|set" is "CONFIG SET".
std::string action_of(std::string_view command);
// The modifiers of ACL SETUSER, without passwords and hashes. REQUIRES: they are valid, so none is a mistyped password.
std::string without_secrets(std::span<const std::string> modifiers);

}  // namespace flux::server::access
