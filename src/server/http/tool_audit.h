// The lines of the audit stream for the calls of backups, restores, imports and recoveries.
#pragma once

#include "api/admin_service.h"
#include "server/access/principal.h"

namespace flux::server::http {

access::AuditLine audit_tool_call(const access::Principal& principal, api::Tool tool, std::string_view call);

}  // namespace flux::server::http
