// Commands for the operator of this node: snapshots, shutdown, debugging.
#include <fmt/core.h>

#include <charconv>

#include "base/log.h"
#include "base/text.h"
#include "server/resp/session.h"
#include "server/resp/version.h"

namespace flux::server::resp {
namespace {

constexpr double kSleepSecondsMax = 3600;

// Answers with an error if no snapshots can be saved now. Otherwise the caller must call save_snapshots().
bool reserve_save(Session& session) {
  if (!session.context().controls.is_saving.exchange(true)) return true;
  session.reply_error("ERR Background save already in progress");
  return false;
}

void save_snapshots(SessionContext& context, api::AdminDone done) {
  context.controls.process.save(context.loop_number, [&context, done = std::move(done)](Status status) mutable {
    if (status.ok()) context.controls.last_save_millis = context.loop.wall_now().value();
    context.controls.has_save_failed = !status.ok();
    context.controls.is_saving = false;
    done(std::move(status));
  });
}

// Answers the current request after the snapshots: with an error, or as `write` does.
void save_and_reply(Session& session, std::function<void(Reply&)> write) {
  if (!reserve_save(session)) return;
  save_snapshots(session.context(), [pending = session.defer(Wait::kOperatorCommand), write = std::move(write)](
                                        const Status& status) mutable { pending.finish(status, write); });
}

void debug_sleep(Session& session, Arguments options) {
  const char* const end = options[0].data() + options[0].size();
  double seconds = -1;
  if (std::from_chars(options[0].data(), end, seconds).ptr != end || !(seconds >= 0 && seconds <= kSleepSecondsMax)) {
    return session.reply_error(fmt::format("ERR the time must be between 0 and {} seconds", kSleepSecondsMax));
  }
  session.reply_ok_after(Micros(static_cast<int64_t>(seconds * 1e6)));
}

}  // namespace

static void cmd_save(Session& session, Arguments) {
  save_and_reply(session, [](Reply& reply) { reply.ok(); });
}

static void cmd_bgsave(Session& session, Arguments arguments) {
  if (arguments.size() == 2 && equals_ignoring_case(arguments[1], "cancel")) {
    return session.reply_error(session.context().controls.is_saving
                                   ? "ERR snapshots cannot be cancelled; they block no client"
                                   : "ERR Background saving is currently not in progress or scheduled");
  }
  if (arguments.size() > 2 || (arguments.size() == 2 && !equals_ignoring_case(arguments[1], "schedule")))
    return session.reply_error(kSyntaxError);
  if (!reserve_save(session)) return;
  save_snapshots(session.context(), [](const Status&) {});
  session.reply([](Reply& reply) { reply.simple("Background saving started"); });
}

// A snapshot is what shortens the log.
static void cmd_bgrewriteaof(Session& session, Arguments) {
  if (!reserve_save(session)) return;
  save_snapshots(session.context(), [](const Status&) {});
  session.reply([](Reply& reply) { reply.simple("Background append only file rewriting started"); });
}

static void cmd_lolwut(Session& session, Arguments) {
  session.reply(
      [](Reply& reply) { reply.verbatim(fmt::format("FluxKV, speaking as Redis ver. {}\n", redis_version())); });
}

static void cmd_lastsave(Session& session, Arguments) {
  const uint64_t seconds = session.context().controls.last_save_millis / 1000;
  session.reply([&](Reply& reply) { reply.integer(static_cast<int64_t>(seconds)); });
}

// Success has no reply: the connection ends.
static void cmd_shutdown(Session& session, Arguments arguments) {
  const Arguments options = arguments.subspan(1);
  const auto count = [&](std::string_view name) {
    return std::ranges::count_if(options, [&](std::string_view each) { return equals_ignoring_case(each, name); });
  };
  if (options.size() == 1 && count("abort") == 1) return session.reply_error("ERR No shutdown in progress.");
  const int64_t modes = count("save") + count("nosave");
  if (modes > 1 || modes + count("now") + count("force") + count("safe") + count("failover") != std::ssize(options))
    return session.reply_error(kSyntaxError);
  const auto shut_down = [&session](Reply&) {
    log::info("user {} at {} sent SHUTDOWN -> stopping", session.principal().name(), session.info().address);
    session.close_after_reply();
    session.context().controls.process.shut_down();
  };
  count("save") != 0 ? save_and_reply(session, shut_down) : session.reply(shut_down);
}

static void cmd_monitor(Session& session, Arguments) { session.begin_monitor(); }

void add_process_commands(Rows& rows) {
  constexpr Rules kOfNode = kOfConnection.with(AtGateway::kRefused);
  constexpr Rules kAlone = kOfNode.with(InMulti::kForbidden);
  rows.group = "server";
  add_command<cmd_bgrewriteaof>(rows, "bgrewriteaof", "", 1, kNoKeys, kOfNode.with(Effect::kRead),
                                "The same as BGSAVE.");
  add_command<cmd_lolwut>(rows, "lolwut", "[VERSION version]", -1, kNoKeys, kOfConnection.with(InScript::kUnsupported),
                          "Names the server.");
  add_command<cmd_bgsave>(rows, "bgsave", "[SCHEDULE|CANCEL]", -1, kNoKeys, kOfNode.with(Effect::kRead),
                          "Begins to save snapshots of this node.");
  rows.add_container("debug", kNoKeys, kOfConnection, "Lets this connection sleep.");
  add_subcommand<debug_sleep>(rows, "debug|sleep", "seconds", 1, 1, kOfConnection,
                              "Lets this connection wait. Other connections are served.");
  add_command<cmd_lastsave>(rows, "lastsave", "", 1, kNoKeys, kOfNode.with(InScript::kUnsupported),
                            "Returns the time of the last SAVE or BGSAVE.");
  add_command<cmd_monitor>(rows, "monitor", "", 1, kNoKeys, kAlone, "Shows the commands that this node receives.");
  add_command<cmd_save>(rows, "save", "", 1, kNoKeys, kAlone.with(Effect::kRead), "Saves snapshots of this node.");
  add_command<cmd_shutdown>(rows, "shutdown", "[NOSAVE|SAVE] [NOW] [FORCE] [SAFE] [FAILOVER] [ABORT]", -1, kNoKeys,
                            kAlone, "Stops this node.");
}

}  // namespace flux::server::resp
