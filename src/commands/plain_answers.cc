// The commands that need neither keys nor a connection.
#include "commands/call.h"
#include "commands/table.h"

namespace flux::commands {
namespace {

void cmd_ping(Call& call, Arguments arguments) {
  if (arguments.size() > 2) return call.reply_error("ERR wrong number of arguments for 'ping' command");
  call.answer([&](Reply& reply) {
    // A client that reads messages expects nothing else.
    if (reply.protocol() == 2 && !call.is_in_program() && call.connection()->is_subscriber()) {
      reply.array(2);
      reply.bulk("pong");
      return reply.bulk(arguments.size() == 2 ? arguments[1] : "");
    }
    arguments.size() == 2 ? reply.bulk(arguments[1]) : reply.simple("PONG");
  });
}

void cmd_echo(Call& call, Arguments arguments) {
  call.answer([&](Reply& reply) { reply.bulk(arguments[1]); });
}

void cmd_time(Call& call, Arguments) {
  const uint64_t millis = call.wall_now().value();
  call.answer([&](Reply& reply) {
    reply.array(2);
    reply.bulk(std::to_string(millis / 1000));
    reply.bulk(std::to_string(millis % 1000 * 1000));
  });
}

}  // namespace

void add_plain_answers(Rows& rows) {
  rows.group = "connection";
  rows.add("echo", "message", 2, kNoKeys, kAnswers, cmd_echo, "Returns its argument.");
  rows.add("ping", "[message]", -1, kNoKeys, kAnswers.with(ForSubscriber::kRuns), cmd_ping,
           "Returns PONG, or its argument.");
  rows.group = "server";
  rows.add("time", "", 1, kNoKeys, kAnswers, cmd_time, "Returns the time of day.");
}

}  // namespace flux::commands
