// The audit stream of a process: who has changed or exported what (docs/operations/audit.md).
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "api/survey.h"

namespace flux::server::access {

enum class Repeats : uint8_t {
  kRecorded,
  // The like acts of one user and host get a line for the first in a minute, and one with their number.
  kCounted,
  kCountedRefusals,  // apart from the others, because strangers can cause them
};

// Thread-safe.
class AuditLog {
 public:
  // Gets the events one at a time, on any thread.
  using Sink = std::function<void(const api::AuditEvent&)>;
  explicit AuditLog(Sink sink = nullptr) : sink_(std::move(sink)) {}

  // The texts may have any bytes and any length.
  void record(api::AuditEvent event, Repeats repeats);
  // Records the counts of the minutes that have ended at `now`. Call it at intervals.
  void close_minutes(WallMillis now);
  // At most 200, the newest first.
  std::vector<api::AuditEvent> newest() const;

 private:
  struct Minute {
    WallMillis began;
    api::AuditEvent last;  // its count is that of the events after the first
  };
  void emit(api::AuditEvent event);

  const Sink sink_;
  mutable std::mutex mutex_;
  std::deque<api::AuditEvent> newest_;
  std::map<Repeats, std::map<std::string, Minute>> minutes_;
};

}  // namespace flux::server::access
