#include "server/resp/admission.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/log.h"
#include "base/text.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

// The log has at most one line about HTTP requests in this time.
constexpr Micros kHttpWarningPause = std::chrono::minutes(1);

// CLIENT LIST shows subcommands up to this length.
constexpr size_t kSubcommandBytesMax = 32;

std::string unknown_command(Arguments arguments) {
  std::string words;
  for (size_t i = 1; i < arguments.size() && words.size() < kShownBytesMax; ++i) {
    words += fmt::format("'{}' ", shown(arguments[i], kShownBytesMax - words.size()));
  }
  return fmt::format("ERR unknown command '{}', with args beginning with: {}", shown(arguments.front()), words);
}

// In RESP2, a subscriber could not tell the replies of other commands from messages.
bool is_for_subscribers(const Command& command) {
  constexpr Handler kHandlers[] = {cmd_subscribe,    cmd_psubscribe, cmd_ssubscribe, cmd_unsubscribe, cmd_punsubscribe,
                                   cmd_sunsubscribe, cmd_ping,       cmd_quit,       cmd_reset};
  return std::find(std::begin(kHandlers), std::end(kHandlers), command.handler) != std::end(kHandlers);
}

// GET keeps the arity that it has in Redis, for COMMAND and for errors.
bool is_get_as_of(const Command& command, Arguments arguments) {
  return command.handler == cmd_get && arguments.size() == 5 && equals_ignoring_case(arguments[2], "as") &&
         equals_ignoring_case(arguments[3], "of");
}

void refuse_arity(Session& session) {
  const std::string_view kind =
      session.command().handler == cmd_exec ? "EXECABORT Transaction discarded because of:" : "ERR";
  session.reply_error(fmt::format("{} wrong number of arguments for '{}' command", kind, session.command().name));
}

bool check_proxy(Session& session, Arguments arguments) {
  if (session.command().handler == cmd_acl && !equals_ignoring_case(arguments[1], "whoami")) {
    session.reply_error(fmt::format("ERR a gateway does not pass '{}' on; send it to a node", session.command().name));
    return false;
  }
  // Commands of the connection are free: after a refused SELECT or AUTH, the next ones would do the wrong thing.
  if (session.command().effect == Effect::kNone) return true;
  if (session.context().proxy->admit().is_granted && session.principal().caller()->admit().is_granted) return true;
  if (session.command().handler == cmd_watch) session.transaction().is_dirty = true;  // see cmd_watch
  session.reply([](Reply& reply) { reply.error(too_many_requests()); });
  return false;
}

bool check_subscriber(Session& session, Arguments arguments) {
  if (session.settings().protocol != 2 || !session.is_subscriber() || is_for_subscribers(session.command()))
    return true;
  session.reply_error(
      fmt::format("ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in "
                  "this context",
                  acl::commands()[rule_name(session.command(), arguments)].name));
  return false;
}

bool check_rights(Session& session, Arguments arguments) {
  const access::AccountPtr& account = session.principal().account();
  if (account != nullptr && account->user.may_everything()) return true;
  const acl::Use use = use_of(session.command(), arguments);
  const acl::Command& rule = acl::commands()[use.command];
  if (rule.is_free) return true;
  if (account == nullptr) {
    session.reply_error("NOAUTH Authentication required.");
    return false;
  }
  const acl::Decision decision = account->user.check(use);
  if (decision.ok()) return true;
  using Reason = access::Refusal::Reason;
  Reason reason = Reason::kCommand;
  std::string_view object = rule.name;
  std::string error = fmt::format("NOPERM this user has no permissions to run the '{}' command", rule.name);
  if (decision.verdict == acl::Verdict::kDeniedKey) {
    reason = Reason::kKey;
    object = use.keys[decision.place];
    error = "NOPERM this user has no permissions to access one of the keys used as arguments";
  } else if (decision.verdict == acl::Verdict::kDeniedChannel) {
    reason = Reason::kChannel;
    object = use.channels[decision.place];
    error = "NOPERM this user has no permissions to access one of the channels used as arguments";
  }
  if (session.context().access != nullptr) {
    session.context().access->note_refusal({.reason = reason,
                                            .object = std::string(object),
                                            .user = session.principal().name(),
                                            .client = client_of(session).details,
                                            .when = session.context().loop.now()});
  }
  session.reply_error(error);
  return false;
}

// A web page can make a browser on this host send requests to the node, and their bodies may hold commands. Such a
// request has the word POST or Host: before its body.
bool refuse_http(Session& session, std::string_view word) {
  if (!equals_ignoring_case(word, "post") && !equals_ignoring_case(word, "host:")) return false;
  ++session.context().stats.protocol_errors;
  const MonoTime now = session.context().loop.now();
  if (!session.context().http_refused || now - *session.context().http_refused >= kHttpWarningPause) {
    session.context().http_refused = now;
    log::warn("{} sent an HTTP request to the RESP door, perhaps from a web page that attacks this node -> closed",
              session.info().address);
  }
  session.finish_and_close();
  return true;
}

}  // namespace

bool admit(Session& session, const Command* command, Arguments arguments) {
  if (command == nullptr) {
    if (!refuse_http(session, arguments.front())) session.reply_error(unknown_command(arguments));
    return false;
  }
  if (!command->takes(arguments) && !is_get_as_of(*command, arguments)) {
    refuse_arity(session);
    return false;
  }
  if (session.info().last_command != command->name) session.info().last_command = command->name;
  if (command->has_subcommands() && arguments.size() > 1 && arguments[1].size() <= kSubcommandBytesMax) {
    const std::string sub = lower(arguments[1]);
    const bool plain = std::all_of(sub.begin(), sub.end(), [](char c) { return (c >= 'a' && c <= 'z') || c == '-'; });
    if (plain) session.info().last_command += "|" + sub;
  }
  if (!check_rights(session, arguments) || !check_subscriber(session, arguments)) return false;
  if (session.context().proxy != nullptr && !check_proxy(session, arguments)) return false;
  if (!session.settings().unselected.empty() && command->effect != Effect::kNone) {
    session.reply_error(fmt::format("ERR no database is selected, because SELECT {} failed: select one",
                                    session.settings().unselected));
    return false;
  }
  if (session.owners() == nullptr) return true;
  const Served served = is_read(command->effect) ? session.settings().reads_served : Served::kByLeader;
  const std::string elsewhere = redirection(*session.owners(), *command, arguments, served);
  if (!elsewhere.empty()) session.reply_error(elsewhere);
  return elsewhere.empty();
}

access::Client client_of(Session& session) {
  return {.user = session.principal().name(),
          .address = session.info().address,
          .details = client_line(session.describe(), session.context().loop.now())};
}

void log_in(Session& session, access::Credentials credentials, std::function<void(Reply&)> welcome) {
  if (!session.principal().has_users()) return session.reply_error("ERR this server has no users");
  const std::string_view way = session.command().handler == cmd_hello ? "HELLO" : "AUTH";
  const uint64_t number = session.open_slot();
  session.pause_requests();
  session.principal().log_in(std::move(credentials), client_of(session), way,
                             [self = SessionPtr(&session), number, welcome = std::move(welcome)](const Status& status) {
                               self->resume_requests();
                               self->complete(number, [&](Reply& reply) {
                                 if (status.ok()) return welcome(reply);
                                 const bool is_wrong = status.code() == ErrorCode::kUnauthenticated;
                                 is_wrong ? reply.error("WRONGPASS " + status.message()) : reply.error(status);
                               });
                             });
}

}  // namespace flux::server::resp
