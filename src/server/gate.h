// The gate through which every route of HTTP, method of gRPC and method of etcd passes. None can be registered without
// its policy: the right that it needs, its line in the audit stream, and whether it adds data. The doors apply the
// policy, so a handler cannot forget them.
#pragma once

#include <string_view>

#include "acl/commands.h"
#include "server/access/principal.h"
#include "server/loop_services.h"

namespace flux::server {

class Right {
 public:
  enum class Kind : uint8_t {
    kNone,       // not even a login
    kLogin,      // every user has it
    kSession,    // see Principal::check_session()
    kOfRequest,  // a login, and the handler judges the commands and keys that the request names
    kEtcdRoot,   // the role root of an etcd store
    kCommand,
  };
  // NOLINTBEGIN(google-explicit-constructor)
  Right(Kind kind) : kind_(kind) {}
  // REQUIRES: acl/commands.h has the command, and it has no subcommands. Rules that take a category away leave such a
  // parent allowed.
  Right(const char* command);
  // NOLINTEND(google-explicit-constructor)

  Kind kind() const { return kind_; }
  // kNoCommand unless the kind is kCommand.
  acl::CommandId command() const { return command_; }
  bool is(std::string_view name) const { return kind_ == Kind::kCommand && acl::commands()[command_].name == name; }

 private:
  Kind kind_;
  acl::CommandId command_ = acl::kNoCommand;
};
inline constexpr Right::Kind kNoLogin = Right::Kind::kNone, kAnyUser = Right::Kind::kLogin,
                             kAnyWriter = Right::Kind::kSession, kRightsOfRequest = Right::Kind::kOfRequest,
                             kEtcdRoot = Right::Kind::kEtcdRoot;
// For changes of the cluster.
inline constexpr const char* kAdministration = "flux.cluster";

struct AuditRule {
  enum class Kind : uint8_t { kNone, kEach, kCounted, kOfRequest };
  Kind kind;
  // The act, in the words of an operator's command. A refusal has it, too; empty: that names the right.
  std::string_view action;
};
// An ordinary read or write, or a description of the server.
inline constexpr AuditRule kNoLine{AuditRule::Kind::kNone, {}};
// The action must live forever.
constexpr AuditRule line_for_each(std::string_view action) { return {AuditRule::Kind::kEach, action}; }
// For acts that programs repeat; see access::Repeats.
constexpr AuditRule counted_line(std::string_view action) { return {AuditRule::Kind::kCounted, action}; }
// The request decides about the line, so the handler writes it.
constexpr AuditRule line_of_request(std::string_view action = {}) { return {AuditRule::Kind::kOfRequest, action}; }

enum class Growth : uint8_t { kAddsNothing, kAddsData };
using enum Growth;

struct Policy {
  Policy(Right needed, AuditRule line, Growth effect) : right(needed), audit(line), growth(effect) {}
  Right right;
  AuditRule audit;
  Growth growth;
};

// As Principal::check(). `use` has the keys that the call names outside its body; its command is ignored.
// REQUIRES: the right is not kEtcdRoot.
Status check_right(const Policy& policy, access::Principal& principal, acl::Use use = {});

// Begins the line of a call that has its right. The line is empty if the policy leaves none to the door.
access::AuditLine begin_line(const AuditRule& audit, access::AuditLog* log, WallMillis now, access::Client by);
access::AuditLine begin_line(const AuditRule& audit, const access::Principal& principal);

// The last step before a handler sends a write. It refuses data that the policy does not announce, and binds the
// session.
Status admit_write(const Policy& policy, const access::Principal& principal, const LoopServices& services,
                   api::WriteRequest& request);

// Returns the number under which the groups keep a user's session. Since cluster version 4 no two users reach the same
// session, so an id that leaks gives away no replies (docs/design/0015-users.md).
Result<uint64_t> bind_session(const access::Principal& principal, const LoopServices& services, uint64_t id);

}  // namespace flux::server
