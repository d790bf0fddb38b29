// AUTH and ACL: who may do what. The answers are those of Redis 7.0.
#include <fmt/core.h>

#include <algorithm>

#include "base/text.h"
#include "server/access/access.h"
#include "server/access/secret.h"
#include "server/dry_run.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

constexpr std::string_view kNoFile =
    "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER "
    "command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store "
    "users in the Redis configuration.";

void reply_list(Session& session, const std::vector<std::string>& lines) {
  session.reply([&](Reply& reply) {
    reply.array(lines.size());
    for (const std::string& line : lines) reply.bulk(line);
  });
}

void acl_cat(Session& session, Arguments arguments) {
  std::vector<std::string> names;
  if (arguments.empty()) {
    names.assign(acl::categories().begin(), acl::categories().end());
    return reply_list(session, names);
  }
  const uint32_t category = acl::find_category(arguments[0]);
  if (category == 0) return session.reply_error(fmt::format("ERR Unknown category '{}'", shown(arguments[0])));
  for (const acl::Command& command : acl::commands()) {
    if ((command.categories & category) != 0) names.emplace_back(command.name);
  }
  reply_list(session, names);
}

void acl_deluser(Session& session, Arguments arguments) {
  std::vector<std::string> names(arguments.begin(), arguments.end());
  if (std::find(names.begin(), names.end(), api::kDefaultUser) != names.end()) {
    return session.reply_error("ERR The 'default' user cannot be removed");
  }
  session.context().access->remove_users(
      session.context().loop, session.context().admin, client_of(session), std::move(names),
      [&session, pending = session.defer(Wait::kUsers)](const Result<size_t>& removed) mutable {
        after_catalog_write(
            session, removed.status(), [pending = std::move(pending), removed](const Status& status) mutable {
              pending.finish(status, [&](Reply& reply) { reply.integer(static_cast<int64_t>(*removed)); });
            });
      });
}

void acl_dryrun(Session& session, Arguments arguments) {
  const Result<std::string> denial = dry_run(command_table(), *session.context().access->table(), arguments[0],
                                             arguments.subspan(1), session.keyspace_name());
  if (!denial.ok()) return session.reply_error("ERR " + denial.status().message());
  session.reply([&](Reply& reply) { denial->empty() ? reply.ok() : reply.bulk(*denial); });
}

void acl_genpass(Session& session, Arguments arguments) {
  constexpr int64_t kBitsMax = 4096;
  int64_t bits = 256;
  if (!arguments.empty()) {
    const std::optional<int64_t> given = parse_integer(arguments[0]);
    if (!given) return session.reply_error(kNotInteger);
    bits = *given;
  }
  if (bits <= 0 || bits > kBitsMax) {
    return session.reply_error(fmt::format(
        "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to {}",
        kBitsMax));
  }
  session.reply([&](Reply& reply) { reply.bulk(access::random_hex(static_cast<size_t>(bits + 3) / 4)); });
}

void describe_selector(Reply& reply, const acl::Selector& selector) {
  reply.bulk("commands");
  reply.bulk(selector.commands_text());
  reply.bulk("keys");
  reply.bulk(selector.keys_text());
  reply.bulk("channels");
  reply.bulk(selector.channels_text());
  if (!selector.databases) return;
  reply.bulk("databases");
  reply.bulk(selector.databases->empty() ? "" : selector.databases_text());
}

void acl_getuser(Session& session, Arguments arguments) {
  const access::AccountPtr account = session.context().access->table()->find(arguments[0]);
  session.reply([&](Reply& reply) {
    if (account == nullptr) return reply.null();
    const acl::Rules& rules = account->rules();
    std::vector<std::string> flags = {rules.on ? "on" : "off"};
    if (rules.nopass) flags.emplace_back("nopass");
    for (const std::string& role : rules.roles) flags.push_back("as:" + role);
    reply.map(rules.root.databases ? 7 : 6);
    reply.bulk("flags");
    reply.set(flags.size());
    for (const std::string& flag : flags) reply.bulk(flag);
    reply.bulk("passwords");
    reply.array(rules.passwords.size());
    for (const std::string& hash : rules.passwords) reply.bulk(hash);
    describe_selector(reply, rules.root);
    reply.bulk("selectors");
    reply.array(rules.selectors.size());
    for (const acl::Selector& selector : rules.selectors) {
      reply.map(selector.databases ? 4 : 3);
      describe_selector(reply, selector);
    }
  });
}

void acl_log(Session& session, Arguments arguments) {
  access::Access& access = *session.context().access;
  size_t count = 10;
  if (!arguments.empty() && equals_ignoring_case(arguments[0], "reset")) {
    access.forget_refusals();
    return session.reply([](Reply& reply) { reply.ok(); });
  }
  if (!arguments.empty()) {
    const std::optional<int64_t> given = parse_integer(arguments[0]);
    if (!given) return session.reply_error(kNotInteger);
    count = static_cast<size_t>(std::max<int64_t>(0, *given));
  }
  std::vector<access::Refusal> refusals = access.refusals();
  refusals.resize(std::min(count, refusals.size()));
  const MonoTime now = session.context().loop.now();
  session.reply([&](Reply& reply) {
    constexpr std::string_view kReasons[] = {"auth", "command", "key", "channel", "database"};
    reply.array(refusals.size());
    for (const access::Refusal& each : refusals) {
      reply.map(7);
      reply.bulk("count");
      reply.integer(static_cast<int64_t>(each.count));
      reply.bulk("reason");
      reply.bulk(kReasons[static_cast<size_t>(each.reason)]);
      reply.bulk("context");
      reply.bulk("toplevel");
      reply.bulk("object");
      reply.bulk(each.object);
      reply.bulk("username");
      reply.bulk(each.user);
      reply.bulk("age-seconds");
      reply.real(static_cast<double>(std::max(Micros(), now - each.when).count()) / 1e6);
      reply.bulk("client-info");
      reply.bulk(each.client);
    }
  });
}

void acl_setuser(Session& session, Arguments arguments) {
  if (!acl::is_user_name(arguments[0])) {
    return session.reply_error("ERR Usernames can't contain spaces or null characters");
  }
  session.context().access->change_user(
      session.context().loop, session.context().admin, client_of(session), std::string(arguments[0]),
      {arguments.begin() + 1, arguments.end()},
      [&session, pending = session.defer(Wait::kUsers)](const Status& changed) mutable {
        after_catalog_write(session, changed,
                            [pending = std::move(pending)](const Status& status) mutable { pending.finish(status); });
      });
}

template <bool with_rules>
void acl_users(Session& session, Arguments) {
  std::vector<std::string> lines;
  for (const auto& [name, account] : session.context().access->table()->all()) {
    lines.push_back(with_rules ? fmt::format("user {} {}", name, account->text) : name);
  }
  reply_list(session, lines);
}

void acl_file(Session& session, Arguments) { session.reply_error(kNoFile); }

void acl_whoami(Session& session, Arguments) {
  session.reply([&](Reply& reply) { reply.bulk(session.principal().name()); });
}

template <SessionHandler handler>
void with_users(Session& session, Arguments arguments) {
  session.context().access != nullptr ? handler(session, arguments)
                                      : session.reply_error("ERR this server has no users");
}

}  // namespace

static void cmd_auth(Session& session, Arguments arguments) {
  if (arguments.size() > 3) return session.reply_error(kSyntaxError);
  const bool has_name = arguments.size() == 3;
  access::Access* const access = session.context().access;
  if (!has_name && access != nullptr && access->table()->find(api::kDefaultUser)->rules().nopass) {
    return session.reply_error(
        "ERR AUTH <password> called without any password configured for the default user. Are you sure your "
        "configuration is correct?");
  }
  log_in(session,
         {.user = std::string(has_name ? arguments[1] : api::kDefaultUser), .secret = std::string(arguments.back())},
         "AUTH", [](Reply& reply) { reply.ok(); });
}

void add_access_commands(Rows& rows) {
  constexpr Rules kRules = kOfConnection.with(AtGateway::kRefused);
  rows.group = "connection";
  add_command<cmd_auth>(rows, "auth", "[user] password", -2, kNoKeys, kOfConnection.with(InPause::kPasses), "Logs in.",
                        {.first_secret = 1});
  rows.group = "server";
  rows.add_container("acl", kNoKeys, kRules, "Shows and changes who may do what.");
  add_subcommand<with_users<acl_cat>>(rows, "acl|cat", "[category]", 0, 1, kRules,
                                      "Lists the categories, or the commands of one.");
  add_subcommand<with_users<acl_deluser>>(rows, "acl|deluser", "user ...", 1, kMany, kRules, "Deletes users.");
  add_subcommand<with_users<acl_dryrun>>(rows, "acl|dryrun", "user command [argument ...]", 2, kMany, kRules,
                                         "Says whether a user may run a command.");
  add_subcommand<with_users<acl_genpass>>(rows, "acl|genpass", "[bits]", 0, 1, kRules,
                                          "Returns a random password, of 256 bits by default.");
  add_subcommand<with_users<acl_getuser>>(rows, "acl|getuser", "user", 1, 1, kRules, "Describes a user.");
  add_subcommand<with_users<acl_users<true>>>(rows, "acl|list", "", 0, 0, kRules,
                                              "Returns all users with their rules.");
  add_subcommand<with_users<acl_file>>(rows, "acl|load", "", 0, 0, kRules, "Is refused: the cluster stores its users.");
  add_subcommand<with_users<acl_log>>(rows, "acl|log", "[count|RESET]", 0, 1, kRules,
                                      "Returns the newest refusals of this node, or forgets them.");
  add_subcommand<with_users<acl_file>>(rows, "acl|save", "", 0, 0, kRules, "Is refused: the cluster stores its users.");
  add_subcommand<with_users<acl_setuser>>(rows, "acl|setuser", "user [rule ...]", 1, kMany, kRules,
                                          "Creates or changes a user.");
  add_subcommand<with_users<acl_users<false>>>(rows, "acl|users", "", 0, 0, kRules, "Returns the names of all users.");
  add_subcommand<acl_whoami>(rows, "acl|whoami", "", 0, 0, kOfConnection, "Returns the user of this connection.");
}

}  // namespace flux::server::resp
