// SLOWLOG: the newest slow requests of this node, from all of its doors.
#include <fmt/core.h>

#include "api/request_log.h"
#include "base/text.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

constexpr std::string_view kSlowlogHelp[] = {
    "SLOWLOG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "GET [<count>]",
    "    Return top <count> entries from the slowlog (default: 10, -1 mean all).",
    "    Entries are made of:",
    "    id, timestamp, time in microseconds, arguments array, client IP and port,",
    "    client name",
    "LEN",
    "    Return the length of the slowlog.",
    "RESET",
    "    Reset the slowlog.",
    "HELP",
    "    Prints this help.",
};

// The arguments of an entry are the command and its first key. fluxctl slow shows more.
void reply_entries(Session& session, const std::vector<api::SlowRequest>& slow) {
  session.reply([&](Reply& reply) {
    reply.array(slow.size());
    for (const api::SlowRequest& each : slow) {
      reply.array(6);
      reply.integer(static_cast<int64_t>(each.id));
      reply.integer(static_cast<int64_t>(each.at.value() / 1000));
      reply.integer(each.took.count());
      reply.array(each.key.empty() ? 1 : 2);
      reply.bulk(each.command);
      if (!each.key.empty()) reply.bulk(each.key);
      reply.bulk(each.client);
      reply.bulk("");
    }
  });
}

}  // namespace

void cmd_slowlog(Session& session, Arguments arguments) {
  api::RequestLog* const log = session.context().requests;
  const std::string sub = lower(arguments[1]);
  if (sub == "get" && arguments.size() <= 3) {
    constexpr int64_t kShownDefault = 10;
    const std::optional<int64_t> count = arguments.size() == 3 ? parse_integer(arguments[2]) : kShownDefault;
    if (!count || *count < -1) return session.reply_error("ERR count should be greater than or equal to -1");
    if (log == nullptr) return reply_entries(session, {});
    return reply_entries(session, log->slow(*count == -1 ? SIZE_MAX : static_cast<size_t>(*count)));
  }
  if (sub == "len" && arguments.size() == 2) {
    const size_t count = log == nullptr ? 0 : log->slow_count();
    return session.reply([&](Reply& reply) { reply.integer(static_cast<int64_t>(count)); });
  }
  if (sub == "reset" && arguments.size() == 2) {
    if (log != nullptr) log->forget_slow();
    return session.reply([](Reply& reply) { reply.ok(); });
  }
  if (sub == "help" && arguments.size() == 2) {
    return session.reply([](Reply& reply) {
      reply.array(std::size(kSlowlogHelp));
      for (const std::string_view line : kSlowlogHelp) reply.simple(line);
    });
  }
  session.reply_error(fmt::format("ERR unknown subcommand or wrong number of arguments for '{}'. Try SLOWLOG HELP.",
                                  shown(arguments[1])));
}

}  // namespace flux::server::resp
