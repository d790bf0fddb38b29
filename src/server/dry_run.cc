#include "server/dry_run.h"

#include <fmt/core.h>

namespace flux::server {

Result<std::string> dry_run(const commands::Table& table, const access::UserTable& users, std::string_view user,
                            commands::Arguments words, std::string_view keyspace) {
  const access::AccountPtr account = users.find(user);
  if (account == nullptr)
    return Status(ErrorCode::kNotFound, fmt::format("User '{}' not found", commands::shown(user)));
  const commands::Command* const command = table.find(words);
  if (command == nullptr || command->lacks_subcommand(words))
    return invalid_argument(fmt::format("Command '{}' not found", commands::shown(words[0])));
  if (!command->takes(words)) return invalid_argument(command->mistake_in(words));
  const acl::Use use = use_in(keyspace, *command, words);
  const acl::Command& rule = acl::commands()[use.command];
  const acl::Decision decision = account->user.check(use);
  if (decision.ok() || rule.is_free) return std::string();
  if (decision.verdict == acl::Verdict::kDeniedDatabase)
    return fmt::format("This user has no permissions to access database {}", decision.database_of(use));
  if (decision.verdict == acl::Verdict::kDeniedKey)
    return fmt::format("This user has no permissions to access the '{}' key", use.keys[decision.place]);
  if (decision.verdict == acl::Verdict::kDeniedChannel)
    return fmt::format("This user has no permissions to access the '{}' channel", use.channels[decision.place]);
  return fmt::format("This user has no permissions to run the '{}' command", rule.name);
}

}  // namespace flux::server
