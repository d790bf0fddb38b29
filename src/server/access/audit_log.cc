#include "server/access/audit_log.h"

#include <fmt/core.h>

namespace flux::server::access {
namespace {

constexpr size_t kAuditEventsKept = 200;
constexpr size_t kAuditNameBytesMax = 256;
constexpr size_t kAuditDetailsBytesMax = 4_KiB;
constexpr size_t kOpenMinutesMax = 600;
constexpr uint64_t kMinuteMs = 60'000;

void make_printable(std::string& text, size_t bytes_max) {
  std::string out;
  size_t at = 0;
  for (; at < text.size() && out.size() < bytes_max; ++at) {
    const char c = text[at];
    c < ' ' || c > '~' || c == '\\' ? out += fmt::format("\\x{:02x}", static_cast<uint8_t>(c)) : out += c;
  }
  text = at == text.size() ? out : fmt::format("{}... ({} more bytes)", out, text.size() - at);
}

}  // namespace

void AuditLog::record(api::AuditEvent event, Repeats repeats) {
  for (std::string* const text : {&event.user, &event.address, &event.action, &event.outcome})
    make_printable(*text, kAuditNameBytesMax);
  make_printable(event.details, kAuditDetailsBytesMax);
  const std::lock_guard lock(mutex_);
  if (repeats == Repeats::kRecorded) return emit(std::move(event));
  std::map<std::string, Minute>& open = minutes_[repeats];
  const std::string kind = fmt::format("{}\n{}\n{}", event.door, event.action, event.outcome);
  std::string like = fmt::format("{}\n{}\n{}", kind, event.user, event.address.substr(0, event.address.rfind(':')));
  if (open.size() >= kOpenMinutesMax && !open.contains(like)) {
    if (repeats == Repeats::kCounted) return emit(std::move(event));
    like = kind, event.user = event.address = "(many)";
  }
  const auto [minute, is_first] = open.try_emplace(like, Minute{.began = event.at, .last = {}});
  if (is_first) emit(event);
  event.count = is_first ? 0 : minute->second.last.count + 1;
  if (event.count > 1 && event.details != minute->second.last.details) event.details = "(various)";
  minute->second.last = std::move(event);
}

void AuditLog::close_minutes(WallMillis now) {
  const std::lock_guard lock(mutex_);
  for (auto& [repeats, open] : minutes_) {
    std::erase_if(open, [&](const auto& each) {
      const Minute& minute = each.second;
      if (std::max(now, minute.began) - std::min(now, minute.began) < kMinuteMs) return false;
      if (minute.last.count != 0) emit(minute.last);
      return true;
    });
  }
}

std::vector<api::AuditEvent> AuditLog::newest() const {
  const std::lock_guard lock(mutex_);
  return {newest_.begin(), newest_.end()};
}

void AuditLog::emit(api::AuditEvent event) {
  if (sink_) sink_(event);
  newest_.push_front(std::move(event));
  if (newest_.size() > kAuditEventsKept) newest_.pop_back();
}

}  // namespace flux::server::access
