// A command of Redis at a door that does not speak RESP.
#pragma once

#include "commands/tree_call.h"
#include "server/access/principal.h"
#include "server/audited_requests.h"
#include "server/find_keyspace.h"
#include "server/loop_services.h"

namespace flux::server {

// kPrecondition if the cluster lacks the version. A node that is starting does not know it yet, but its leader does.
inline Status check_version_of_command(api::AdminService& admin, api::KeyspaceRef keyspace, ClusterVersion version) {
  Status reached = check_version_reached(version, admin.cluster_version());
  return reached.ok() || admin.groups_of(keyspace).empty() ? Status() : std::move(reached);
}

class DoorCall : public commands::TreeCall {
 protected:
  // `name`: of the keyspace; it may be empty for the default one. All arguments must outlive the call.
  DoorCall(const LoopServices& services, access::Principal& principal, api::KeyspaceRef keyspace, std::string_view name)
      : TreeCall(keyspace, keyspace.is_default() ? api::kDefaultKeyspaceName : name),
        services_(services),
        principal_(principal) {}
  ~DoorCall() { line_.end_as("failed: not sent"); }

  // Wraps the callback of the command's request.
  auto audited(auto done) { return with_audit(std::move(line_), std::move(done)); }

  const LoopServices& services_;

 private:
  Status admit(const commands::Command& command, commands::Arguments words) final {
    FLUX_RETURN_IF_ERROR(principal_.check(use_in(keyspace_name(), command, words)));
    line_ = audit_command(principal_, command, words, keyspace_name());
    return {};
  }
  WallMillis wall_now() const final { return services_.loop->wall_now(); }
  bool may_select(std::string_view database) final {
    return principal_.account() != nullptr && commands::may_select(principal_.account()->user, database);
  }
  Result<api::KeyspaceRef> find_keyspace(std::string_view name) final {
    FLUX_RETURN_IF_ERROR(check_version(kVersion2));
    return server::find_keyspace(*services_.admin, name);
  }
  bool has_version_2() final { return services_.admin->cluster_version() >= kVersion2; }
  Status check_version(ClusterVersion version) final {
    return check_version_of_command(*services_.admin, keyspace(), version);
  }

  access::Principal& principal_;
  access::AuditLine line_;
};

}  // namespace flux::server
