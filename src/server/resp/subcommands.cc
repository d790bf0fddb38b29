#include "server/resp/subcommands.h"

#include <absl/strings/ascii.h>
#include <fmt/core.h>

#include "base/text.h"
#include "server/resp/session.h"

namespace flux::server::resp {

void run_subcommand(Session& session, Arguments arguments, std::span<const Subcommand> table) {
  const Arguments rest = arguments.subspan(2);
  const auto found = std::ranges::find_if(table, [&](const Subcommand& each) {
    return equals_ignoring_case(arguments[1], each.usage.substr(0, each.usage.find(' ')));
  });
  const bool is_known = found != table.end();
  if (is_known && rest.size() >= found->arguments_min && rest.size() <= found->arguments_max)
    return found->run(session, rest);
  const std::string name = absl::AsciiStrToUpper(std::string(session.command().name));
  if (!is_known && !equals_ignoring_case(arguments[1], "help")) {
    return session.reply_error(fmt::format("ERR unknown subcommand '{}'. Try {} HELP.", shown(arguments[1]), name));
  }
  if (is_known || !rest.empty()) {
    return session.reply_error(
        fmt::format("ERR wrong number of arguments for '{}|{}' command", lower(name), lower(arguments[1])));
  }
  session.reply([&](Reply& reply) {
    reply.array(2 * table.size() + 3);
    reply.simple(name + " <subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
    for (const Subcommand& each : table) {
      reply.simple(each.usage);
      reply.simple(fmt::format("    {}", each.summary));
    }
    reply.simple("HELP");
    reply.simple("    Prints this help.");
  });
}

}  // namespace flux::server::resp
