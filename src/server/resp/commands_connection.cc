// Commands about the connection.
#include <fmt/core.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <vector>

#include "base/text.h"
#include "server/resp/databases.h"
#include "server/resp/scripts/running_script.h"
#include "server/resp/session.h"
#include "server/resp/version.h"

namespace flux::server::resp {
namespace {

// Creates the keyspace of a numbered database and selects it. The later requests of the connection wait for that.
void create_and_select(Session& session, const std::string& name) {
  create_database(session, name, [self = session.defer(Wait::kDatabase), name](const Status& status) mutable {
    const std::optional<api::KeyspaceRef> found = self->context().admin.keyspace(name);
    if (found) {
      self->set_keyspace(name, *found);
    } else {
      self->settings().unselected = name;
    }
    self.finish([&](Reply& reply) {
      if (found) return reply.ok();
      reply.error(
          Status(status.code(), fmt::format("database {} could not be created, and no database is selected now: {}",
                                            name, status.message())));
    });
  });
}

std::optional<std::string_view> database_of_select(Arguments arguments) { return arguments[1]; }

void select_in_script(Call& call, Arguments arguments) { script_of(call).select(arguments[1]); }

}  // namespace

std::string client_line(const ClientInfo& client, MonoTime now) {
  const auto seconds = [&](MonoTime since) { return (now - since).count() / 1'000'000; };
  const char* const state = client.is_monitor ? "O" : client.is_blocked ? "b" : client.is_subscriber() ? "P" : "";
  const std::string flags = state + client.tracking_flags;
  return fmt::format(
      "id={} addr={} laddr={} fd=0 name={} age={} idle={} flags={} db={} sub={} psub={} ssub={} multi={} watch={} "
      "qbuf=0 "
      "qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl={} oll={} omem=0 tot-mem={} events=r cmd={} user={} "
      "redir={} resp={} lib-name={} lib-ver={}{}",
      client.id, client.address, client.local_address, client.name, seconds(client.connected),
      seconds(client.last_request), flags.empty() ? "N" : flags,
      client.keyspace == api::kDefaultKeyspaceName ? "0" : client.keyspace, client.subscriptions[0],
      client.subscriptions[1], client.subscriptions[2], client.queued, client.watched, client.unsent_bytes,
      client.pending, client.unsent_bytes, client.last_command.empty() ? "NULL" : client.last_command, client.user,
      client.redirect, client.protocol, client.library_name, client.library_version,
      client.takes_redirections ? " capa=r" : "");
}

std::string_view mode_for(Session& session) {
  if (session.info().is_of_sentinel) return "sentinel";
  return session.context().owners != nullptr ? "cluster" : "standalone";
}

static void cmd_quit(Session& session, Arguments) {
  session.close_after_reply();
  session.reply([](Reply& reply) { reply.ok(); });
}

static void cmd_reset(Session& session, Arguments) {
  session.end_transaction();
  session.unsubscribe_all();
  session.end_tracking();
  session.settings().muted_requests = 0;
  session.info().name.clear();
  session.settings().protocol = 2;
  session.settings().reads_served = Served::kByLeader;
  session.history() = {.seen_since = session.replies().next(), .messages = session.history().messages};
  session.set_read_level({});
  session.settings().durability = ReplicationMode::kAsync;
  session.settings().set_cross_group(api::CrossGroup::kDefault, session.context());
  session.settings().forwards = false;
  session.settings().covers_only_node = false;
  session.set_keyspace(api::kDefaultKeyspaceName, {});
  session.principal().reset();
  session.context().on_user(session);
  session.reply([](Reply& reply) { reply.simple("RESET"); });
}

// A database is a keyspace, and 0 is the default one.
static void cmd_select(Session& session, Arguments arguments) {
  const std::string_view name = keyspace_name(arguments[1]);
  const std::optional<api::KeyspaceRef> found = session.context().admin.keyspace(name);
  if (!found && is_numbered_database(arguments[1]) && name != api::kDefaultKeyspaceName) {
    return create_and_select(session, std::string(name));
  }
  // The default keyspace may be selected even before this node knows of it.
  if (!found && name != api::kDefaultKeyspaceName) return session.reply_error(no_keyspace(name));
  session.set_keyspace(name, found.value_or(api::KeyspaceRef()));
  session.reply([](Reply& reply) { reply.ok(); });
}

static void cmd_hello(Session& session, Arguments arguments) {
  int protocol = session.settings().protocol;
  std::string_view name;
  bool named = false;
  std::optional<access::Credentials> credentials;
  if (arguments.size() > 1) {
    const std::optional<int64_t> version = parse_integer(arguments[1]);
    if (!version) return session.reply_error("ERR Protocol version is not an integer or out of range");
    if (*version != 2 && *version != 3) return session.reply_error("NOPROTO unsupported protocol version");
    protocol = static_cast<int>(*version);
  }
  for (size_t i = 2; i < arguments.size(); ++i) {
    if (equals_ignoring_case(arguments[i], "setname") && i + 1 < arguments.size()) {
      name = arguments[++i];
      named = true;
      if (!printable_word(name)) {
        return session.reply_error("ERR Client names cannot contain spaces, newlines or special characters.");
      }
    } else if (equals_ignoring_case(arguments[i], "auth") && i + 2 < arguments.size()) {
      credentials = access::Credentials{.user = std::string(arguments[i + 1]), .secret = std::string(arguments[i + 2])};
      i += 2;
    } else {
      return session.reply_error(fmt::format("ERR Syntax error in HELLO option '{}'", shown(arguments[i])));
    }
  }
  if (!credentials && session.principal().account() == nullptr) {
    if (const Status refusal = session.principal().refusal_of_stranger(); refusal.code() == ErrorCode::kUnavailable)
      return session.reply_error("LOADING " + refusal.message());
    return session.reply_error(
        "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> "
        "option can be used to authenticate the client and select the RESP protocol version at the same time");
  }
  // Messages that wait for invalidations are in RESP3 already.
  if (protocol == 2 && session.tracking() != nullptr) session.subscriptions().release_all();
  const auto greet = [&session, protocol, named, name = std::string(name)](Reply& reply) {
    session.settings().protocol = protocol;
    if (named) session.info().name = name.substr(0, kClientNameBytesMax);
    reply.set_protocol(protocol);
    reply.map(7);
    reply.bulk("server");
    reply.bulk("redis");
    reply.bulk("version");
    reply.bulk(redis_version());
    reply.bulk("proto");
    reply.integer(protocol);
    reply.bulk("id");
    reply.integer(static_cast<int64_t>(session.info().id));
    reply.bulk("mode");
    reply.bulk(mode_for(session));
    reply.bulk("role");
    reply.bulk("master");
    reply.bulk("modules");
    reply.array(0);
  };
  credentials ? log_in(session, *std::move(credentials), "HELLO", greet) : session.reply(greet);
}

void add_connection_commands(Rows& rows) {
  constexpr Rules kAlways = kOfConnection.with(InMulti::kAtOnce).with(ForSubscriber::kRuns);
  rows.group = "connection";
  add_command<cmd_hello>(rows, "hello", "[version [AUTH user password] [SETNAME name]]", -1, kNoKeys,
                         kOfConnection.with(InPause::kPasses), "Greets, and chooses the protocol version.",
                         {.first_secret = 2});
  add_command<cmd_quit>(rows, "quit", "", -1, kNoKeys, kAlways, "Closes the connection.");
  add_command<cmd_reset>(rows, "reset", "", 1, kNoKeys, kAlways, "Resets the connection to its initial state.");
  add_command<cmd_select>(rows, "select", "database", 2, kNoKeys, kOfConnection.with(InScript::kRuns),
                          "Chooses the keyspace of this connection.",
                          {.database = database_of_select, .run_in_script = select_in_script, .selects = true});
}

}  // namespace flux::server::resp
