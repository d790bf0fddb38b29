// Judges a command without running it.
#pragma once

#include "commands/table.h"
#include "server/access/user_table.h"

namespace flux::server {

// ACL DRYRUN: why the user may not run the command; empty if they may. REQUIRES: there is a word.
Result<std::string> dry_run(const commands::Table& table, const access::UserTable& users, std::string_view user,
                            commands::Arguments words, std::string_view keyspace = api::kDefaultKeyspaceName);

}  // namespace flux::server
