// The interface through which the doors of a gateway reach its users and its limits. A node knows all users and judges
// them itself (access/access.h). A gateway knows none: it passes each login on to the cluster.
//
// All of these objects belong to one loop.
#pragma once

#include <absl/functional/any_invocable.h>

#include <memory>
#include <string>
#include <string_view>

#include "base/types.h"
#include "server/access/audit_line.h"
#include "server/access/authorization.h"
#include "server/access/user_table.h"

namespace flux::server {

struct LoopServices;

// The answer of a rate limit to one request.
struct Quota {
  bool is_granted = true;
  uint64_t burst = 0;      // the most requests at once; 0: there is no limit
  uint64_t remaining = 0;  // requests that may follow at once
  Micros window{0};        // the time in which `burst` requests are earned
  Micros wait{0};          // until the next request is earned
};

// All clients of a gateway that have shown the same credentials, or none.
class Caller {
 public:
  virtual ~Caller() = default;
  // The user, as the cluster has described him last. Null: the cluster does not accept the credentials any more.
  virtual const access::AccountPtr& account() const = 0;
  // Services whose requests the nodes judge as this user's.
  virtual const LoopServices& services() const = 0;
  // Counts a request against the limit of the user.
  virtual Quota admit() = 0;
};
using CallerPtr = std::shared_ptr<Caller>;

class Proxy {
 public:
  virtual ~Proxy() = default;
  virtual access::AuditLog* audit_log() { return nullptr; }
  virtual CallerPtr anonymous() = 0;
  // As access::Access::log_in(); also kUnavailable. The account of the caller is not null.
  using LoggedIn = absl::AnyInvocable<void(Result<CallerPtr>)>;
  virtual void log_in(access::Credentials credentials, const std::string& address, LoggedIn done) = 0;
  // Counts a request against the limit of all users together.
  virtual Quota admit() = 0;
  // Decides whether a request that belongs to no trace begins one.
  virtual bool begins_trace() = 0;
  // Counts an answer of the HTTP door. `route` lives forever.
  virtual void answered(std::string_view route, int status, Micros took) = 0;
};

inline Status too_many_requests() { return {ErrorCode::kOverloaded, "too many requests; try again later"}; }

}  // namespace flux::server
