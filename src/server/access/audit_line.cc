#include "server/access/audit_line.h"

#include <absl/strings/ascii.h>
#include <absl/strings/str_replace.h>
#include <fmt/core.h>

namespace flux::server::access {

AuditLine::AuditLine(AuditLog* log, WallMillis at, Client by, std::string action, std::string details,
                     Repeats repeats) {
  if (log != nullptr)
    act_ = std::make_unique<Act>(Act{log, at, std::move(by), std::move(action), std::move(details), repeats});
}

std::string AuditLine::outcome_of(const Status& status) {
  if (status.ok()) return "ok";
  return fmt::format("{}: {}", is_indeterminate(status.code()) ? "unknown" : "failed", to_string(status.code()));
}

void AuditLine::end_with_reply(std::string_view resp) {
  if (!resp.starts_with('-')) return end({});
  const std::string_view word = resp.substr(1, resp.find_first_of(" \r") - 1);
  end_as(fmt::format("{}: {}", word == "UNKNOWN" || word == "TIMEOUT" ? "unknown" : "failed", word));
}

void AuditLine::end_as(std::string outcome) {
  const std::unique_ptr<Act> act = std::move(act_);
  if (act == nullptr) return;
  act->log->record({act->at, std::move(act->by.user), std::move(act->by.address), std::string(act->by.door),
                    std::move(act->action), std::move(act->details), std::move(outcome)},
                   act->repeats);
}

std::string action_of(std::string_view command) {
  return absl::StrReplaceAll(absl::AsciiStrToUpper(std::string(command)), {{"|", " "}});
}

std::string without_secrets(std::span<const std::string> modifiers) {
  std::string text;
  for (const std::string& each : modifiers) {
    const bool is_secret = each.find_first_of("><#!") == 0;
    text += ' ' + (is_secret ? each.substr(0, 1) + "(secret)" : each);
  }
  return text;
}

}  // namespace flux::server::access
