// CLIENT: shows and controls the RESP connections of this node.
#include <fmt/core.h>

#include <set>
#include <vector>

#include "base/log.h"
#include "base/text.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

constexpr Millis kClientPauseMax = std::chrono::hours(24 * 365);

using ClientFilter = std::function<bool(const ClientInfo&)>;

// A client with subscriptions has the type PUBSUB. Other nodes do not use this door.
Result<ClientFilter> filter_by_type(std::string_view name) {
  const std::string type = lower(shown(name));
  if (type != "normal" && type != "pubsub" && type != "master" && type != "replica" && type != "slave") {
    return invalid_argument(fmt::format("Unknown client type '{}'", shown(name)));
  }
  return ClientFilter(
      [type](const ClientInfo& client) { return type == (client.is_subscriber() ? "pubsub" : "normal"); });
}

Result<ClientFilter> list_filter(Arguments options) {
  if (options.empty()) return ClientFilter([](const ClientInfo&) { return true; });
  if (options.size() == 2 && equals_ignoring_case(options[0], "type")) return filter_by_type(options[1]);
  if (options.size() < 2 || !equals_ignoring_case(options[0], "id")) return invalid_argument("syntax error");
  std::set<uint64_t> ids;
  for (const std::string_view word : options.subspan(1)) {
    const int64_t id = parse_integer(word).value_or(0);
    if (id < 1) return invalid_argument("Invalid client ID");
    ids.insert(static_cast<uint64_t>(id));
  }
  return ClientFilter([ids = std::move(ids)](const ClientInfo& client) { return ids.contains(client.id); });
}

void client_list(Session& session, Arguments options) {
  const Result<ClientFilter> filter = list_filter(options);
  if (!filter.ok()) return session.reply_error("ERR " + filter.status().message());
  const auto lines = std::make_shared<std::string>();
  session.context().door.visit_sessions(
      session.context().loop,
      [lines, is_wanted = *filter](Session& each) {
        const ClientInfo client = each.describe();
        if (is_wanted(client)) *lines += client_line(client, each.context().loop.now()) + "\n";
      },
      [lines, self = SessionPtr(&session), slot = session.open_slot()] {
        self->complete(slot, [&](Reply& reply) { reply.verbatim(*lines); });
      });
}

Result<ClientFilter> kill_filter(std::string_view name, std::string_view value, uint64_t own_id) {
  const auto equal = [&](std::string ClientInfo::* field) {
    return ClientFilter(
        [field, wanted = std::string(value)](const ClientInfo& client) { return client.*field == wanted; });
  };
  if (name == "addr") return equal(&ClientInfo::address);
  if (name == "laddr") return equal(&ClientInfo::local_address);
  if (name == "user") return equal(&ClientInfo::user);
  if (name == "type") return filter_by_type(value);
  if (name == "id") {
    const int64_t id = parse_integer(value).value_or(0);
    if (id < 1) return invalid_argument("client-id should be greater than 0");
    return ClientFilter([id](const ClientInfo& client) { return client.id == static_cast<uint64_t>(id); });
  }
  const bool skips = equals_ignoring_case(value, "yes");
  if (name != "skipme" || !(skips || equals_ignoring_case(value, "no"))) return invalid_argument("syntax error");
  return ClientFilter([skips, own_id](const ClientInfo& client) { return !skips || client.id != own_id; });
}

void client_kill(Session& session, Arguments options) {
  const bool is_old_form = options.size() == 1;
  if (!is_old_form && options.size() % 2 != 0) return session.reply_error(kSyntaxError);
  std::map<std::string, std::string_view> given;
  given[is_old_form ? "addr" : "skipme"] = is_old_form ? options[0] : "yes";
  for (size_t i = 1; i < options.size(); i += 2) given[lower(shown(options[i - 1]))] = options[i];
  const uint64_t own_id = session.info().id;
  std::vector<ClientFilter> filters;
  for (const auto& [name, value] : given) {
    const Result<ClientFilter> filter = kill_filter(name, value, own_id);
    if (!filter.ok()) return session.reply_error("ERR " + filter.status().message());
    filters.push_back(*filter);
  }
  const auto killed = std::make_shared<int64_t>(0);
  session.pause_requests();
  session.context().door.visit_sessions(
      session.context().loop,
      [killed, own_id, filters = std::move(filters)](Session& each) {
        const ClientInfo client = each.describe();
        if (!std::ranges::all_of(filters, [&](const ClientFilter& filter) { return filter(client); })) return;
        ++*killed;
        client.id == own_id ? each.close_after_reply() : each.close_soon();
      },
      [killed, is_old_form, self = SessionPtr(&session), slot = session.open_slot()] {
        self->resume_requests();
        self->complete(slot, [&](Reply& reply) {
          if (!is_old_form) return reply.integer(*killed);
          *killed != 0 ? reply.ok() : reply.error("ERR No such client");
        });
      });
}

void client_pause(Session& session, Arguments options) {
  const bool only_writes = options.size() == 2 && equals_ignoring_case(options[1], "write");
  if (options.size() == 2 && !only_writes && !equals_ignoring_case(options[1], "all")) {
    return session.reply_error("ERR CLIENT PAUSE mode must be WRITE or ALL");
  }
  const std::optional<int64_t> millis = parse_integer(options[0]);
  if (!millis) return session.reply_error("ERR timeout is not an integer or out of range");
  if (*millis < 0) return session.reply_error("ERR timeout is negative");
  log::info("{} sent CLIENT PAUSE -> RESP {} wait for {} ms", session.info().address,
            only_writes ? "writes" : "requests", *millis);
  SessionContext& context = session.context();
  context.controls.pause.extend(only_writes, context.loop.now() + std::min(Millis(*millis), kClientPauseMax));
  session.reply_ok();
}

void client_unpause(Session& session, Arguments) {
  session.context().controls.pause.end();
  session.context().door.visit_sessions(
      session.context().loop, [](Session& each) { each.on_pause_ended(); },
      [self = SessionPtr(&session), slot = session.open_slot()] {
        self->complete(slot, [](Reply& reply) { reply.ok(); });
      });
}

void client_reply(Session& session, Arguments options) {
  const std::string mode = lower(shown(options[0]));
  if (mode != "on" && mode != "off" && mode != "skip") return session.reply_error(kSyntaxError);
  uint64_t& muted = session.settings().muted_requests;
  muted = mode == "on" ? 0 : std::max<uint64_t>(muted, mode == "off" ? UINT64_MAX : 2);
  session.reply_ok();
}

void client_id(Session& session, Arguments) {
  session.reply([&](Reply& reply) { reply.integer(static_cast<int64_t>(session.info().id)); });
}

void client_info(Session& session, Arguments) {
  const std::string line = client_line(session.describe(), session.context().loop.now()) + "\n";
  session.reply([&](Reply& reply) { reply.verbatim(line); });
}

void client_getname(Session& session, Arguments) {
  const std::string& name = session.info().name;
  session.reply([&](Reply& reply) { name.empty() ? reply.null() : reply.bulk(name); });
}

void client_setname(Session& session, Arguments options) {
  if (!printable_word(options[0]))
    return session.reply_error("ERR Client names cannot contain spaces, newlines or special characters.");
  session.info().name = options[0].substr(0, kClientNameBytesMax);
  session.reply_ok();
}

// CLIENT SETINFO and its two fields in CLIENT LIST are those of Redis 7.2.
void client_setinfo(Session& session, Arguments options) {
  if (!equals_ignoring_case(options[0], "lib-name") && !equals_ignoring_case(options[0], "lib-ver")) {
    return session.reply_error(fmt::format("ERR Unrecognized option '{}'", shown(options[0])));
  }
  if (printable_word(options[1])) {
    ClientInfo& info = session.info();
    (equals_ignoring_case(options[0], "lib-name") ? info.library_name : info.library_version) = options[1];
    return session.reply_ok();
  }
  session.reply_error(fmt::format("ERR {} cannot contain spaces, newlines or special characters.", lower(options[0])));
}

void client_consistency(Session& session, Arguments options) {
  const Result<ReadLevel> level = options[0] == "default" ? ReadLevel() : ReadLevel::parse(options[0]);
  if (!level.ok()) return session.reply_error("ERR " + level.status().message() + ", or default");
  session.set_read_level(*level);
  session.reply_ok();
}

void client_durability(Session& session, Arguments options) {
  const std::optional<ReplicationMode> durability = parse_replication_mode(lower(shown(options[0])));
  if (!durability) return session.reply_error("ERR the durability is none of async, semi and full");
  session.settings().durability = *durability;
  session.reply_ok();
}

void client_cross_group(Session& session, Arguments options) {
  constexpr std::string_view kLevels[] = {"default", "split", "atomic", "ordered"};
  const auto* const level = std::ranges::find(kLevels, lower(shown(options[0])));
  if (level == std::end(kLevels))
    return session.reply_error("ERR the level is none of default, split, atomic and ordered");
  // The requests under way were sent by the old level.
  session.pause_requests();
  session.in_turn([&session, chosen = static_cast<api::CrossGroup>(level - kLevels)](uint64_t slot) {
    session.settings().set_cross_group(chosen, session.context());
    session.resume_requests();
    session.complete(slot, [](Reply& reply) { reply.ok(); });
  });
}

// Answers when the earlier requests of a pipeline have their answers, and before a later one begins.
void reply_in_turn(Session& session, void (*write)(Session&, Reply&)) {
  session.pause_requests();
  session.in_turn([&session, write](uint64_t slot) {
    session.resume_requests();
    session.complete(slot, [&](Reply& reply) { write(session, reply); });
  });
}

void client_position(Session& session, Arguments) {
  reply_in_turn(session, [](Session& self, Reply& reply) {
    Positions both = self.history().seen;
    both.note(self.history().written.all());
    both.is_complete() ? reply.bulk(to_long_text(both.all()))
                       : reply.error("ERR this connection has used too many groups");
  });
}

void client_served(Session& session, Arguments) {
  reply_in_turn(session, [](Session& self, Reply& reply) {
    const ClientHistory::LastRead& last = self.history().last_read;
    last.served == api::Consistency::kDefault ? reply.null() : reply.bulk(served_text(last.served, last.age));
  });
}

void client_ignored_switch(Session& session, Arguments options) {
  const bool is_valid = equals_ignoring_case(options[0], "on") || equals_ignoring_case(options[0], "off");
  is_valid ? session.reply_ok() : session.reply_error(kSyntaxError);
}

void client_unblock(Session& session, Arguments words) {
  const bool with_error = words.size() == 2 && equals_ignoring_case(words[1], "error");
  if (words.size() == 2 && !with_error && !equals_ignoring_case(words[1], "timeout")) {
    return session.reply_error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
  }
  const std::optional<int64_t> id = parse_integer(words[0]);
  if (!id) return session.reply_error(kNotInteger);
  const auto found = std::make_shared<bool>(false);
  session.context().door.visit_sessions(
      session.context().loop,
      [found, id = static_cast<uint64_t>(*id), with_error](Session& each) {
        if (each.info().id != id || !each.blocking().is_blocked()) return;
        *found = true;
        Status why =
            with_error ? Status(ErrorCode::kCancelled, "UNBLOCKED client unblocked via CLIENT UNBLOCK") : Status();
        // Not from here: the session may end.
        each.context().loop.post([self = SessionPtr(&each), why = std::move(why)] {
          if (self->blocking().is_blocked()) self->blocking().unblock(why);
        });
      },
      [found, self = SessionPtr(&session), slot = session.open_slot()] {
        self->complete(slot, [&](Reply& reply) { reply.integer(*found ? 1 : 0); });
      });
}

}  // namespace

void add_client_commands(Rows& rows) {
  rows.group = "connection";
  rows.add_container("client", kNoKeys, kOfClient, "Shows and controls connections.", kKeepsCaching);
  add_subcommand<client_consistency>(rows, "client|consistency", "level", 1, 1, kOfClient,
                                     "Sets the consistency of this connection's reads.", kKeepsCaching);
  add_subcommand<client_cross_group>(rows, "client|cross-group", "(DEFAULT|SPLIT|ATOMIC|ORDERED)", 1, 1, kOfClient,
                                     "Sets how this connection's requests for keys of several groups run.",
                                     kKeepsCaching);
  add_subcommand<client_durability>(rows, "client|durability", "(ASYNC|SEMI|FULL)", 1, 1, kOfClient,
                                    "Lets the replies to this connection's writes wait for standbys.", kKeepsCaching);
  add_subcommand<client_getname>(rows, "client|getname", "", 0, 0, kOfClient, "Returns the name of this connection.",
                                 kKeepsCaching);
  add_subcommand<client_id>(rows, "client|id", "", 0, 0, kOfClient, "Returns the number of this connection.",
                            kKeepsCaching);
  add_subcommand<client_info>(rows, "client|info", "", 0, 0, kOfClient, "Describes this connection.", kKeepsCaching);
  add_subcommand<client_kill>(rows, "client|kill", "(address|((ID|ADDR|LADDR|TYPE|USER|SKIPME) value) ...)", 1, kMany,
                              kOfClient, "Closes the connections to this node that match all filters.", kKeepsCaching);
  add_subcommand<client_list>(rows, "client|list", "[TYPE type|ID id ...]", 0, kMany, kOfClient,
                              "Describes the connections to this node.", kKeepsCaching);
  add_subcommand<client_ignored_switch>(rows, "client|no-evict", "(ON|OFF)", 1, 1, kOfClient, "Has no effect.",
                                        kKeepsCaching);
  add_subcommand<client_ignored_switch>(rows, "client|no-touch", "(ON|OFF)", 1, 1, kOfClient,
                                        "Has no effect: every read counts as a use.", kKeepsCaching);
  add_subcommand<client_pause>(rows, "client|pause", "milliseconds [WRITE|ALL]", 1, 2, kOfClient,
                               "Lets the RESP requests to this node wait.", kKeepsCaching);
  add_subcommand<client_position>(rows, "client|position", "", 0, 0, kOfClient,
                                  "Returns what this connection has written and read, for CONSISTENCY session=.",
                                  kKeepsCaching);
  add_subcommand<client_reply>(rows, "client|reply", "(ON|OFF|SKIP)", 1, 1, kOfClient.with(InMulti::kForbidden),
                               "Turns replies on or off, or drops the next one.", kKeepsCaching);
  add_subcommand<client_served>(rows, "client|served", "", 0, 0, kOfClient,
                                "Returns the consistency and the age of the last read.", kKeepsCaching);
  add_subcommand<client_setinfo>(rows, "client|setinfo", "(LIB-NAME|LIB-VER) value", 2, 2, kOfClient,
                                 "Names the library of this client.", kKeepsCaching);
  add_subcommand<client_setname>(rows, "client|setname", "name", 1, 1, kOfClient, "Names this connection.",
                                 kKeepsCaching);
  add_subcommand<client_unblock>(rows, "client|unblock", "id [TIMEOUT|ERROR]", 1, 2, kOfClient,
                                 "Ends the wait of a blocked connection of this node.", kKeepsCaching);
  add_subcommand<client_unpause>(rows, "client|unpause", "", 0, 0, kOfClient, "Ends a pause.", kKeepsCaching);
}

}  // namespace flux::server::resp
