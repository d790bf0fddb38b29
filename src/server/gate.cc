#include "server/gate.h"

#include <fmt/core.h>

#include <charconv>

#include "api/request_codec.h"
#include "base/check.h"
#include "server/access/secret.h"

namespace flux::server {
namespace {

// A bound session has these bits. Its lowest one is 0, unlike that of the ids which nodes draw.
constexpr uint64_t kBoundMask = 0xFF00'0000'0000'0001;
constexpr uint64_t kBoundBits = 0xB000'0000'0000'0000;

access::Repeats repeats_of(const AuditRule& audit) {
  return audit.kind == AuditRule::Kind::kCounted ? access::Repeats::kCounted : access::Repeats::kRecorded;
}

bool is_left_to_door(const AuditRule& audit) {
  return audit.kind == AuditRule::Kind::kEach || audit.kind == AuditRule::Kind::kCounted;
}

}  // namespace

Right::Right(const char* command) : kind_(Kind::kCommand), command_(acl::find_command(command)) {
  FLUX_CHECK(command_ != acl::kNoCommand, "there is no command {}", command);
  FLUX_CHECK(!acl::has_subcommands(command_), "name a subcommand of {}", command);
}

Status check_right(const Policy& policy, access::Principal& principal, acl::Use use) {
  if (policy.right.kind() == kNoLogin) return {};
  if (principal.account() == nullptr) return principal.refusal_of_stranger();
  if (policy.right.kind() == kAnyUser || policy.right.kind() == kRightsOfRequest) return {};
  if (policy.right.kind() == kAnyWriter) return principal.check_session();
  FLUX_CHECK(policy.right.kind() == Right::Kind::kCommand);
  use.command = policy.right.command();
  return principal.check(use, policy.audit.action);
}

access::AuditLine begin_line(const AuditRule& audit, access::AuditLog* log, WallMillis now, access::Client by) {
  if (!is_left_to_door(audit)) return {};
  return {log, now, std::move(by), std::string(audit.action), {}, repeats_of(audit)};
}

access::AuditLine begin_line(const AuditRule& audit, const access::Principal& principal) {
  if (!is_left_to_door(audit)) return {};
  return principal.audit(std::string(audit.action), {}, repeats_of(audit));
}

Status admit_write(const Policy& policy, const access::Principal& principal, const LoopServices& services,
                   api::WriteRequest& request) {
  if (policy.growth == kAddsNothing && !api::erases_only(request.commands))
    return {ErrorCode::kPermissionDenied, "this method may not add data"};
  if (request.session.client == 0) return {};
  FLUX_TRY(request.session.client, bind_session(principal, services, request.session.client));
  return {};
}

Result<uint64_t> bind_session(const access::Principal& principal, const LoopServices& services, uint64_t id) {
  // A gateway leaves this to the node.
  if (id == 0 || services.access == nullptr || services.admin == nullptr) return id;
  // Clusters without users pay nothing, and their sessions outlive the upgrade.
  if (principal.name() == api::kDefaultUser && (id & kBoundMask) != kBoundBits) return id;
  if (services.admin->cluster_version() < kVersion4) {
    if (services.admin->keyspace(api::kDefaultKeyspaceName)) return id;
    return Status(ErrorCode::kUnavailable, "this node does not know the cluster yet");
  }
  const std::string digits = access::sha256_hex(fmt::format("{:016x}{}", id, principal.name()));
  uint64_t hash = 0;
  std::from_chars(digits.data(), digits.data() + 2 * sizeof(hash), hash, 16);
  return (hash & ~kBoundMask) | kBoundBits;
}

}  // namespace flux::server
