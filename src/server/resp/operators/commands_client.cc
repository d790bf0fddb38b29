// CLIENT: shows and controls RESP connections.
#include <fmt/core.h>

#include <vector>

#include "base/log.h"
#include "base/text.h"
#include "server/resp/nodes/one_server.h"
#include "server/resp/operators/client_filter.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

constexpr Millis kClientPauseMax = std::chrono::hours(24 * 365);

// Carries out the call, and lets `go_on` answer unless it has failed.
void call_and_answer(PendingReply pending, ClientCall call,
                     absl::AnyInvocable<void(PendingReply, const ClientReport&)> go_on) {
  Session& session = *pending;
  call_clients(session, std::move(call),
               [pending = std::move(pending), go_on = std::move(go_on)](const Result<ClientReport>& report) mutable {
                 report.ok() ? go_on(std::move(pending), *report) : pending.finish(report.status());
               });
}

void client_list(Session& session, Arguments options) {
  const Result<ClientFilter> filter = ClientFilter::parse(options, session.info().id, false);
  if (!filter.ok()) return session.reply_error("ERR " + filter.status().message());
  auto answer = [filter = *filter](PendingReply pending, const ClientReport& report) {
    std::string lines;
    for (const auto& [id, line] : report.lines) {
      if (filter.matches(line)) lines.append(line).append("\n");
    }
    pending.finish([&](Reply& reply) { reply.verbatim(lines); });
  };
  call_and_answer(session.defer(Wait::kOtherNodes), {.ids = filter->ids()}, std::move(answer));
}

// Closes the connections, and answers with their number. The session itself gets its reply first.
void close_and_answer(PendingReply self, std::vector<uint64_t> ids, bool is_old_form) {
  const size_t own = std::erase(ids, self->info().id);
  auto answer = [own, is_old_form](PendingReply pending, const ClientReport& closed) {
    const size_t count = own + closed.lines.size();
    if (own != 0) pending->close_after_reply();
    pending.finish([&](Reply& reply) {
      if (!is_old_form) return reply.integer(static_cast<int64_t>(count));
      count != 0 ? reply.ok() : reply.error("ERR No such client");
    });
  };
  if (ids.empty() || self->closed()) return answer(std::move(self), {});
  call_and_answer(std::move(self), {.action = ClientCall::Action::kClose, .ids = std::move(ids)}, std::move(answer));
}

void client_kill(Session& session, Arguments options) {
  const bool is_old_form = options.size() == 1;
  const std::string_view by_address[] = {"addr", options[0]};
  const Result<ClientFilter> filter =
      ClientFilter::parse(is_old_form ? Arguments(by_address) : options, session.info().id, !is_old_form);
  if (!filter.ok()) return session.reply_error("ERR " + filter.status().message());
  call_and_answer(session.defer(Wait::kOtherNodes), {.ids = filter->ids()},
                  [is_old_form, filter = *filter](PendingReply pending, const ClientReport& report) {
                    std::vector<uint64_t> ids;
                    for (const auto& [id, line] : report.lines) {
                      if (filter.matches(line)) ids.push_back(id);
                    }
                    close_and_answer(std::move(pending), std::move(ids), is_old_form);
                  });
}

void client_scope(Session& session, Arguments options) {
  const bool is_node = equals_ignoring_case(options[0], "node");
  if (!is_node && !equals_ignoring_case(options[0], "cluster")) return session.reply_error(kSyntaxError);
  session.settings().covers_only_node = is_node;
  reply_ok(session);
}

// Other capabilities are ignored, as in Valkey.
void client_capa(Session& session, Arguments options) {
  const auto is_redirect = [](std::string_view word) { return equals_ignoring_case(word, "redirect"); };
  if (std::ranges::any_of(options, is_redirect)) session.info().takes_redirections = true;
  reply_ok(session);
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
  reply_ok(session);
}

void client_unpause(Session& session, Arguments) {
  session.context().controls.pause.end();
  session.context().door.visit_sessions(
      session.context().loop, [](Session& each) { each.on_pause_ended(); },
      [pending = session.defer()]() mutable { pending.finish(Status()); });
}

void client_reply(Session& session, Arguments options) {
  const std::string mode = lower(shown(options[0]));
  if (mode != "on" && mode != "off" && mode != "skip") return session.reply_error(kSyntaxError);
  uint64_t& muted = session.settings().muted_requests;
  muted = mode == "on" ? 0 : std::max<uint64_t>(muted, mode == "off" ? UINT64_MAX : 2);
  reply_ok(session);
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
  reply_ok(session);
}

// CLIENT SETINFO and its two fields in CLIENT LIST are those of Redis 7.2.
void client_setinfo(Session& session, Arguments options) {
  if (!equals_ignoring_case(options[0], "lib-name") && !equals_ignoring_case(options[0], "lib-ver")) {
    return session.reply_error(fmt::format("ERR Unrecognized option '{}'", shown(options[0])));
  }
  if (printable_word(options[1])) {
    ClientInfo& info = session.info();
    (equals_ignoring_case(options[0], "lib-name") ? info.library_name : info.library_version) = options[1];
    return reply_ok(session);
  }
  session.reply_error(fmt::format("ERR {} cannot contain spaces, newlines or special characters.", lower(options[0])));
}

void client_consistency(Session& session, Arguments options) {
  const Result<ReadLevel> level = options[0] == "default" ? ReadLevel() : ReadLevel::parse(options[0]);
  if (!level.ok()) return session.reply_error("ERR " + level.status().message() + ", or default");
  session.set_read_level(*level);
  reply_ok(session);
}

void client_durability(Session& session, Arguments options) {
  const std::optional<ReplicationMode> durability = parse_replication_mode(lower(shown(options[0])));
  if (!durability) return session.reply_error("ERR the durability is none of async, semi and full");
  session.settings().durability = *durability;
  reply_ok(session);
}

void client_cross_group(Session& session, Arguments options) {
  constexpr std::string_view kLevels[] = {"default", "split", "atomic", "ordered"};
  const auto* const level = std::ranges::find(kLevels, lower(shown(options[0])));
  if (level == std::end(kLevels))
    return session.reply_error("ERR the level is none of default, split, atomic and ordered");
  // The requests under way were sent by the old level.
  session.in_turn(Wait::kSettings, [chosen = static_cast<api::CrossGroup>(level - kLevels)](PendingReply pending) {
    pending->settings().set_cross_group(chosen, pending->context());
    pending.finish(Status());
  });
}

// Answers when the earlier requests of a pipeline have their answers, and before a later one begins.
void reply_in_turn(Session& session, void (*write)(Session&, Reply&)) {
  session.in_turn(Wait::kSettings, [&session, write](PendingReply pending) {
    pending.finish([&](Reply& reply) { write(session, reply); });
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
  is_valid ? reply_ok(session) : session.reply_error(kSyntaxError);
}

void client_unblock(Session& session, Arguments words) {
  const bool with_error = words.size() == 2 && equals_ignoring_case(words[1], "error");
  if (words.size() == 2 && !with_error && !equals_ignoring_case(words[1], "timeout")) {
    return session.reply_error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
  }
  const std::optional<int64_t> id = parse_integer(words[0]);
  if (!id) return session.reply_error(kNotInteger);
  const auto action = with_error ? ClientCall::Action::kUnblockWithError : ClientCall::Action::kUnblock;
  call_and_answer(session.defer(Wait::kOtherNodes), {.action = action, .ids = {static_cast<uint64_t>(*id)}},
                  [](PendingReply pending, const ClientReport& report) {
                    pending.finish([&](Reply& reply) { reply.integer(report.lines.empty() ? 0 : 1); });
                  });
}

}  // namespace

void add_client_commands(Rows& rows) {
  rows.group = "connection";
  rows.add_container("client", kNoKeys, kOfClient, "Shows and controls connections.", kKeepsCaching);
  add_subcommand<client_capa>(rows, "client|capa", "capability ...", 1, kMany, kOfClient,
                              "Names what this client can do.", kKeepsCaching);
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
  add_subcommand<client_kill>(rows, "client|kill", "(address|(filter value) ...)", 1, kMany, kOfClient,
                              "Closes the connections that match all filters, which are those of LIST.", kKeepsCaching);
  add_subcommand<client_list>(
      rows, "client|list",
      "[(ID|ADDR|LADDR|IP|TYPE|USER|NAME|DB|FLAGS|CAPA|LIB-NAME|LIB-VER|MAXAGE|IDLE|SKIPME) value] ...", 0, kMany,
      kOfClient, "Describes the connections that match all filters. NOT- before a filter negates it.", kKeepsCaching);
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
  add_subcommand<client_scope>(rows, "client|scope", "(CLUSTER|NODE)", 1, 1, kOfClient,
                               "Lets this connection count and list the clients of all nodes, or only of its own.",
                               kKeepsCaching);
  add_subcommand<client_served>(rows, "client|served", "", 0, 0, kOfClient,
                                "Returns the consistency and the age of the last read.", kKeepsCaching);
  add_subcommand<client_setinfo>(rows, "client|setinfo", "(LIB-NAME|LIB-VER) value", 2, 2, kOfClient,
                                 "Names the library of this client.", kKeepsCaching);
  add_subcommand<client_setname>(rows, "client|setname", "name", 1, 1, kOfClient, "Names this connection.",
                                 kKeepsCaching);
  add_subcommand<client_unblock>(rows, "client|unblock", "id [TIMEOUT|ERROR]", 1, 2, kOfClient,
                                 "Ends the wait of a blocked connection.", kKeepsCaching);
  add_subcommand<client_unpause>(rows, "client|unpause", "", 0, 0, kOfClient, "Ends a pause.", kKeepsCaching);
}

}  // namespace flux::server::resp
