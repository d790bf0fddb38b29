// The lines of the audit stream for commands and writes. Those of most requests are empty.
#pragma once

#include <vector>

#include "api/kv_service.h"
#include "commands/command.h"
#include "server/access/principal.h"

namespace flux::server {

// `keyspace`: the name of the selected one. REQUIRES: the command takes the words.
std::string audit_details(const commands::Command& command, commands::Arguments words, std::string_view keyspace);
access::AuditLine audit_command(const access::Principal& principal, const commands::Command& command,
                                commands::Arguments words, std::string_view keyspace);
// For the wire protocol, which has no names of commands. One line stands for all deletions of ranges in a request.
access::AuditLine audit_write(const access::Principal& principal, const api::WriteRequest& request,
                              std::string_view keyspace);
// Ends the line of a change of the cluster, whose request has this JSON.
void end_change(access::AuditLine& line, std::string_view request, const Status& status);
// The name and the SHA-256 of a library of functions.
std::string library_details(std::string_view code);
void end_write(access::AuditLine& line, api::Branches branches, const api::WriteReply& reply);

}  // namespace flux::server
