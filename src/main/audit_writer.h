// Writes the audit stream of a process to its log at any level, and to a file (docs/operations/audit.md). Thread-safe.
#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <string>
#include <thread>

#include "server/access/audit_log.h"

namespace flux::main {

class AuditWriter {
 public:
  // `path` empty: there is no file. An error if it cannot be opened for another reason than a full disk.
  static Result<std::unique_ptr<AuditWriter>> open(std::string process, std::string path);
  // Writes what is left.
  ~AuditWriter();

  server::access::AuditLog& log() { return log_; }
  // Why lines wait for the file; empty if they do not.
  std::string problem() const;

 private:
  AuditWriter(std::string process, std::string path);
  void take(const api::AuditEvent& event);
  std::string json_line(const api::AuditEvent& event) const;
  void run();
  void write_waiting();

  const std::string process_;
  const std::string path_;
  server::access::AuditLog log_;
  mutable std::mutex mutex_;  // guards the members below; locked after that of log_
  std::condition_variable changed_;
  std::string waiting_;
  uint64_t dropped_ = 0;  // lines that had no room behind those
  std::string problem_;
  bool stops_ = false;
  std::thread thread_;
};

}  // namespace flux::main
