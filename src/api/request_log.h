// Remembers slow requests, and passes on the traces of those that have one. Doors report to it.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/kv_service.h"

namespace flux::api {

// A request that was answered, as the door saw it. Views are valid only during the call that they are passed to.
struct FinishedRequest {
  std::string_view door;     // resp, http, grpc, wire or peer
  std::string_view command;  // what was called: "SET", "PUT /kv/{key}", "fluxkv.v1.KV/Put"
  std::string_view key;      // the first one; empty if there is none, or the door does not know it. Never a value
  std::string_view client;   // its address
  ErrorCode outcome = ErrorCode::kOk;
  int http_status = 0;  // 0 at other doors
  MonoTime began;
  MonoTime ended;
  WallMillis at;  // the same moment as `ended`
  Stages stages;
  std::optional<TraceContext> parent;  // the span of the client
  uint64_t span = 0;                   // the span of this request; 0 if it has no trace
};

struct SlowRequest {
  uint64_t id = 0;  // ascends
  WallMillis at;    // when it ended
  std::string door;
  std::string command;
  std::string key;  // its first part, if it is long
  std::string client;
  ErrorCode outcome = ErrorCode::kOk;
  Micros took{0};
  // Parts of `took`; zero if not known. The parts of a write overlap: its log entry is synced and replicated at the
  // same time.
  Micros queued{0};      // until the write was in the log, or the read was sent to the leader
  Micros synced{0};      // from then until the write was on this node's disk
  Micros replicated{0};  // from then until the write was committed, or the read confirmed
  Micros answered{0};    // from then to the end
  Waited wait = {};      // its longest one. That of a connection may lie before `took`
};

// Thread-safe.
class RequestLog {
 public:
  virtual ~RequestLog() = default;
  // Requests that take at least this long should be reported, and all that have a trace.
  virtual Micros slow_after() const = 0;
  virtual void set_slow_after(Micros time) = 0;
  // Whether traces are passed on. If not, doors need not look for them.
  virtual bool has_traces() const = 0;
  virtual void finished(const FinishedRequest& request) = 0;

  // The newest slow requests, newest first.
  virtual std::vector<SlowRequest> slow(size_t count_max) const = 0;
  virtual size_t slow_count() const = 0;
  virtual void forget_slow() = 0;
  virtual size_t slow_count_max() const = 0;
  virtual void set_slow_count_max(size_t count) = 0;
};

}  // namespace flux::api
