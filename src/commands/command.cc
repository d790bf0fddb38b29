#include "commands/command.h"

#include <absl/strings/ascii.h>
#include <fmt/core.h>

#include "base/text.h"
#include "types/table.h"

namespace flux::commands {

bool Command::is_in(std::string_view category) const {
  return (acl::commands()[rule].categories & acl::find_category(category)) != 0;
}

std::string Command::mistake_in(Arguments arguments) const {
  if (!lacks_subcommand(arguments)) return fmt::format("wrong number of arguments for '{}' command", name);
  return fmt::format("unknown subcommand '{}'. Try {} HELP.", shown(arguments[1]),
                     absl::AsciiStrToUpper(std::string(name)));
}

acl::Use use_of(const Command& command, Arguments arguments) {
  acl::Use use{.command = command.rule};
  if (arguments.size() > 1) use.first_argument = arguments[1];
  if (command.names_channels()) {
    if (command.channels != Channels::kUnsubscribes) use.channels = arguments.subspan(1);
    if (command.publishes()) use.channels = use.channels.first(1);
    use.are_patterns = command.channels == Channels::kSubscribesToPatterns;
    return use;
  }
  if (command.runs_script()) {
    if (const Result<Arguments> keys = declared_keys(arguments); keys.ok()) use.keys = *keys;
  }
  if (command.has_movable_keys) {
    const types::Parsed parsed = types::parse(*command.row, arguments, {}, 0);
    use.memory = std::make_shared<const std::vector<std::string_view>>(parsed.keys.begin(), parsed.keys.end());
    use.reads_any_key = parsed.operation().has(api::Operation::kReadsAnyKey);
    use.keys = *use.memory;
    return use;
  }
  if (command.first_key == 0 || command.first_key >= std::ssize(arguments)) return use;
  const size_t end = command.last_key < 0 ? arguments.size() + 1 - static_cast<size_t>(-command.last_key)
                                          : static_cast<size_t>(command.last_key) + 1;
  const auto first = static_cast<size_t>(command.first_key);
  use.keys = arguments.subspan(first, end - first);
  use.key_step = static_cast<size_t>(command.key_step);
  if (command.access != nullptr) use.access = command.access(arguments);
  return use;
}

acl::Use use_in(std::string_view keyspace, const Command& command, Arguments arguments) {
  acl::Use use = use_of(command, arguments);
  use.database = command.name == "swapdb" ? arguments[2] : keyspace;
  if (!command.selects) use.other_database = database_named_by(command, arguments);
  return use;
}

bool may_select(const acl::User& user, std::string_view database) {
  static const acl::CommandId kSelect = acl::find_command("select");
  return keyspace_name(database) == api::kDefaultKeyspaceName ||
         user.may({.command = kSelect, .first_argument = database});
}

Result<Arguments> declared_keys(Arguments arguments) {
  const std::optional<int64_t> count = parse_integer(arguments[2]);
  if (!count) return invalid_argument("value is not an integer or out of range");
  if (*count < 0) return invalid_argument("Number of keys can't be negative");
  if (*count > std::ssize(arguments) - 3)
    return invalid_argument("Number of keys can't be greater than number of args");
  return arguments.subspan(3, static_cast<size_t>(*count));
}

}  // namespace flux::commands
