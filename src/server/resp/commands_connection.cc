// Commands about the connection.
#include <fmt/core.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <vector>

#include "base/text.h"
#include "server/resp/databases.h"
#include "server/resp/session.h"
#include "server/resp/version.h"

namespace flux::server::resp {
namespace {

// Creates the keyspace of a numbered database and selects it. The later requests of the connection wait for that.
void create_and_select(Session& session, const std::string& name) {
  session.pause_requests();
  create_database(session, name, [self = SessionPtr(&session), slot = session.open_slot(), name](const Status& status) {
    const std::optional<api::KeyspaceRef> found = self->context().admin.keyspace(name);
    if (found) {
      self->set_keyspace(name, *found);
    } else {
      self->settings().unselected = name;
    }
    self->resume_requests();
    self->complete(slot, [&](Reply& reply) {
      if (found) return reply.ok();
      reply.error(
          Status(status.code(), fmt::format("database {} could not be created, and no database is selected now: {}",
                                            name, status.message())));
    });
  });
}

}  // namespace

std::string client_line(const ClientInfo& client, MonoTime now) {
  const auto seconds = [&](MonoTime since) { return (now - since).count() / 1'000'000; };
  const char* const state = client.is_monitor ? "O" : client.is_blocked ? "b" : client.is_subscriber() ? "P" : "";
  const std::string flags = state + client.tracking_flags;
  return fmt::format(
      "id={} addr={} laddr={} fd=0 name={} age={} idle={} flags={} db={} sub={} psub={} ssub={} multi={} qbuf=0 "
      "qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl={} oll={} omem=0 tot-mem={} events=r cmd={} user={} "
      "redir={} resp={} lib-name={} lib-ver={}",
      client.id, client.address, client.local_address, client.name, seconds(client.connected),
      seconds(client.last_request), flags.empty() ? "N" : flags,
      client.keyspace == api::kDefaultKeyspaceName ? "0" : client.keyspace, client.subscriptions[0],
      client.subscriptions[1], client.subscriptions[2], client.queued, client.unsent_bytes, client.pending,
      client.unsent_bytes, client.last_command.empty() ? "NULL" : client.last_command, client.user, client.redirect,
      client.protocol, client.library_name, client.library_version);
}

void cmd_ping(Call& call, Arguments arguments) {
  if (arguments.size() > 2) return call.reply_error("ERR wrong number of arguments for 'ping' command");
  call.answer([&](Reply& reply) {
    // A client that reads messages expects nothing else.
    if (reply.protocol() == 2 && call.session() != nullptr && call.session()->is_subscriber()) {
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

void cmd_quit(Session& session, Arguments) {
  session.close_after_reply();
  session.reply([](Reply& reply) { reply.ok(); });
}

void cmd_reset(Session& session, Arguments) {
  session.end_transaction();
  session.unsubscribe_all();
  session.end_tracking();
  session.settings().muted_requests = 0;
  session.info().name.clear();
  session.settings().protocol = 2;
  session.settings().reads_served = Served::kByLeader;
  session.history() = {.seen_since = session.replies().next()};
  session.set_read_level({});
  session.settings().durability = ReplicationMode::kAsync;
  session.settings().set_cross_group(api::CrossGroup::kDefault, session.context());
  session.settings().forwards = false;
  session.set_keyspace(api::kDefaultKeyspaceName, {});
  session.principal().reset();
  session.reply([](Reply& reply) { reply.simple("RESET"); });
}

std::string_view keyspace_name(std::string_view database) {
  return database == "0" ? api::kDefaultKeyspaceName : database;
}

std::string no_keyspace(std::string_view name) {
  if (const std::optional<int64_t> database = parse_integer(name)) {
    if (*database < INT32_MIN || *database > INT32_MAX) {
      return "ERR value is out of range, value must between -2147483648 and 2147483647";
    }
    return "ERR DB index is out of range";
  }
  return fmt::format("ERR there is no keyspace '{}'", shown(name));
}

bool is_numbered_database(std::string_view database) {
  const std::optional<int64_t> number = parse_integer(database);
  return number && *number >= 0 && *number < kDatabases;
}

// SELECT name: a database is a keyspace, and 0 is the default one.
void cmd_select(Session& session, Arguments arguments) {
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

// HELLO [version [AUTH user password] [SETNAME name]]
void cmd_hello(Session& session, Arguments arguments) {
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
    return session.reply_error(
        "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> "
        "option can be used to authenticate the client and select the RESP protocol version at the same time");
  }
  const auto greet = [&session, protocol, named, name = std::string(name)](Reply& reply) {
    session.settings().protocol = protocol;
    if (named) session.info().name = name.substr(0, kClientNameBytesMax);
    reply.set_protocol(protocol);
    reply.map(7);
    reply.bulk("server");
    reply.bulk("redis");
    reply.bulk("version");
    reply.bulk(kRedisVersion);
    reply.bulk("proto");
    reply.integer(protocol);
    reply.bulk("id");
    reply.integer(static_cast<int64_t>(session.info().id));
    reply.bulk("mode");
    reply.bulk(session.context().owners != nullptr ? "cluster" : "standalone");
    reply.bulk("role");
    reply.bulk("master");
    reply.bulk("modules");
    reply.array(0);
  };
  credentials ? log_in(session, *std::move(credentials), greet) : session.reply(greet);
}

}  // namespace flux::server::resp
