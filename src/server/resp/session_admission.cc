#include "server/resp/admission.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/limits.h"
#include "api/slot.h"
#include "base/log.h"
#include "base/text.h"
#include "server/audited_requests.h"
#include "server/paced_kv.h"
#include "server/resp/operators/refused_commands.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

// The log has at most one line about HTTP requests in this time.
constexpr Micros kHttpWarningPause = std::chrono::minutes(1);

std::string unknown_command(Arguments arguments) {
  if (const std::string refusal = refusal_by_name(arguments); !refusal.empty()) return "ERR " + refusal;
  std::string words;
  for (size_t i = 1; i < arguments.size() && words.size() < kShownBytesMax; ++i) {
    words += fmt::format("'{}' ", shown(arguments[i], kShownBytesMax - words.size()));
  }
  return fmt::format("ERR unknown command '{}', with args beginning with: {}", shown(arguments.front()), words);
}

void refuse_words(Session& session, Arguments arguments) {
  if (const std::string refusal = refusal_by_name(arguments); !refusal.empty())
    return session.reply_error("ERR " + refusal);
  const bool is_exec = session.command().in_multi == InMulti::kCommits;
  session.reply_error((is_exec ? "EXECABORT Transaction discarded because of: " : "ERR ") +
                      session.command().mistake_in(arguments));
}

bool is_served_by_sentinel(const Command& command) {
  constexpr std::string_view kNames[] = {"auth", "client",     "command",      "hello",      "info",
                                         "ping", "psubscribe", "punsubscribe", "quit",       "reset",
                                         "role", "sentinel",   "subscribe",    "unsubscribe"};
  return std::ranges::count(kNames, command.top().name) != 0;
}

bool check_proxy(Session& session) {
  const bool is_refused_as_in_redis = session.is_queuing() && session.command().in_multi == InMulti::kForbidden;
  if (session.command().at_gateway == AtGateway::kRefused && !is_refused_as_in_redis) {
    session.reply_error(
        fmt::format("ERR a gateway does not pass '{}' on; send it to a node", session.command().top().name));
    return false;
  }
  // Commands of the connection are free: after a refused SELECT or AUTH, the next ones would do the wrong thing.
  if (session.command().effect == Effect::kNone) return true;
  if (session.context().proxy->admit().is_granted && session.principal().caller()->admit().is_granted) return true;
  if (session.command().watches) session.transaction().is_dirty = true;  // see cmd_watch
  session.reply([](Reply& reply) { reply.error(too_many_requests()); });
  return false;
}

// Only a string, an element or a message may be larger than one record. The store names the exact limit of each
// argument.
bool check_sizes(Session& session, Arguments arguments) {
  const Command& command = session.command();
  if (command.group == "string" || command.runs_script() || command.name == "restore") return true;
  if (command.publishes() && session.has_version(kVersion3)) return true;
  constexpr std::string_view kCollections[] = {"hash", "list", "set", "sorted-set", "stream"};
  if (std::ranges::count(kCollections, command.group) != 0 && session.has_version(kVersion4)) return true;
  const size_t largest = std::ranges::max(arguments, {}, &std::string_view::size).size();
  if (largest <= api::kValueBytesMax + 64_KiB) return true;
  session.reply_error(fmt::format("ERR value of {} bytes is over the limit of {}", largest, api::kValueBytesMax));
  return false;
}

bool check_subscriber(Session& session) {
  if (session.settings().protocol != 2 || !session.is_subscriber() ||
      session.command().for_subscriber == ForSubscriber::kRuns)
    return true;
  session.reply_error(
      fmt::format("ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in "
                  "this context",
                  acl::commands()[session.command().rule].name));
  return false;
}

bool check_rights(Session& session, Arguments arguments) {
  const access::AccountPtr& account = session.principal().account();
  if (account != nullptr && account->user.may_everything()) return true;
  const std::string_view queued = session.is_queuing() ? session.transaction().selected() : std::string_view();
  const acl::Use use = use_in(queued.empty() ? session.keyspace_name() : queued, session.command(), arguments);
  const acl::Command& rule = acl::commands()[use.command];
  if (rule.is_free) return true;
  if (account == nullptr) {
    const Status refusal = session.principal().refusal_of_stranger();
    session.reply_error(refusal.code() == ErrorCode::kUnauthenticated ? "NOAUTH Authentication required."
                                                                      : "LOADING " + refusal.message());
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
  } else if (decision.verdict == acl::Verdict::kDeniedDatabase) {
    reason = Reason::kDatabase;
    object = decision.database_of(use);
    error = "NOPERM No permissions to access database";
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
  session.principal().audit_refusal(rule.name);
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

// HOST:PORT as MOVED needs it: clients split at the last colon, and an IPv6 address has no brackets.
std::string bare_address(std::string_view address) {
  std::string out;
  for (const char c : address) {
    if (c != '[' && c != ']') out += c;
  }
  return out;
}

// The error that redirects a client of Redis Cluster, or refuses keys of several slots. Empty if this node may serve
// the command: it leads the group of the keys, or `served` is kAnywhere.
std::string redirection(const api::SlotOwners& owners, const Command& command, Arguments arguments, Served served) {
  const acl::Use use = use_of(command, arguments);
  std::optional<Slot> slot;
  for (size_t i = 0; i < use.keys.size(); i += use.key_step) {
    const Slot found = api::slot_of(use.keys[i]);
    if (slot && *slot != found) return "CROSSSLOT Keys in request don't hash to the same slot";
    slot = found;
  }
  if (!slot || served == Served::kAnywhere) return "";
  const std::string address = owners.redirect(*slot);
  if (address.empty() || owners.is_in_transition(*slot)) return "";
  return fmt::format("MOVED {} {}", *slot, bare_address(address));
}

}  // namespace

bool admit(Session& session, const Command* command, Arguments arguments, size_t bytes) {
  if (command == nullptr || (session.info().is_of_sentinel && !is_served_by_sentinel(*command))) {
    if (!refuse_http(session, arguments.front())) session.reply_error(unknown_command(arguments));
    return false;
  }
  if (!command->takes(arguments)) {
    refuse_words(session, arguments);
    return false;
  }
  session.info().last_command = command->name;
  if (!check_rights(session, arguments) || !check_subscriber(session)) return false;
  if (bytes > api::kValueBytesMax && !check_sizes(session, arguments)) return false;
  if (session.context().proxy != nullptr && !check_proxy(session)) return false;
  if (!session.settings().unselected.empty() && command->effect != Effect::kNone) {
    session.reply_error(fmt::format("ERR no database is selected, because SELECT {} failed: select one",
                                    session.settings().unselected));
    return false;
  }
  if (owners_for(session) == nullptr) return true;
  const Served served = is_read(command->effect) ? session.settings().reads_served : Served::kByLeader;
  const std::string elsewhere = redirection(*owners_for(session), *command, arguments, served);
  if (!elsewhere.empty()) session.reply_error(elsewhere);
  return elsewhere.empty();
}

Pace pace_request(Session& session, Arguments arguments) {
  // A node holds the requests of a gateway back only for a few seconds.
  constexpr size_t kUnderWayAtGatewayMax = 16;
  const Command& command = session.command();
  SessionContext& context = session.context();
  if (!context.traffic || command.effect == Effect::kNone || session.account() == nullptr) return Pace::kNow;
  api::RateLimit* const limit = context.traffic->limit_of(session.keyspace().id);
  if (limit != nullptr && context.proxy != nullptr && session.replies().size() >= kUnderWayAtGatewayMax)
    return Pace::kAskAgain;
  const auto key = static_cast<size_t>(command.first_key);
  if (context.traffic->busy_keys().is_on() && key > 0 && key < arguments.size() && !command.names_channels())
    context.traffic->busy_keys().note(session.keyspace().id, arguments[key], context.loop.now());
  const Micros wait = limit != nullptr ? limit->reserve(1, context.loop.now(), PacedKv::kWaitMax) : Micros(0);
  if (wait == Micros(0)) return Pace::kNow;
  context.loop.call_after(api::whole_beats(context.loop.now(), std::min(wait, PacedKv::kWaitMax)),
                          [pause = Pause(session, Wait::kRate)]() mutable { pause.end(); });
  return wait > PacedKv::kWaitMax ? Pace::kAskAgain : Pace::kPaused;
}

void audit_request(Session& session, Arguments arguments) {
  session.replies().audit_next(
      audit_command(session.principal(), session.command(), arguments, session.keyspace_name()));
}

access::Client client_of(Session& session) {
  return {.user = session.principal().name(),
          .address = session.info().address,
          .details = client_line(session.describe(), session.context().loop.now()),
          .door = "resp"};
}

void log_in(Session& session, access::Credentials credentials, std::string_view way,
            std::function<void(Reply&)> welcome) {
  if (!session.principal().has_users()) return session.reply_error("ERR this server has no users");
  session.principal().log_in(
      std::move(credentials), client_of(session), way,
      [self = session.defer(Wait::kUsers), welcome = std::move(welcome)](const Status& status) mutable {
        if (status.ok() && !self->closed()) self->context().on_user(*self);
        self.finish([&](Reply& reply) {
          if (status.ok()) return welcome(reply);
          const bool is_wrong = status.code() == ErrorCode::kUnauthenticated;
          is_wrong ? reply.error("WRONGPASS " + status.message()) : reply.error(status);
        });
      });
}

}  // namespace flux::server::resp
