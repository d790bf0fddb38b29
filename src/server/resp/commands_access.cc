// AUTH and ACL: who may do what. The answers are those of Redis 7.0.
#include <fmt/core.h>

#include <algorithm>

#include "base/text.h"
#include "server/access/access.h"
#include "server/access/secret.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

constexpr std::string_view kNoFile =
    "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER "
    "command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store "
    "users in the Redis configuration.";

constexpr std::string_view kAclHelp[] = {
    "ACL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CAT [<category>]",
    "    List all commands that belong to <category>, or all command categories",
    "    when no category is specified.",
    "DELUSER <username> [<username> ...]",
    "    Delete a list of users.",
    "DRYRUN <username> <command> [<arg> ...]",
    "    Returns whether the user can execute the given command without executing the command.",
    "GETUSER <username>",
    "    Get the user's details.",
    "GENPASS [<bits>]",
    "    Generate a secure 256-bit user password. The optional `bits` argument can",
    "    be used to specify a different size.",
    "LIST",
    "    Show users details in config file format.",
    "LOG [<count> | RESET]",
    "    Show the ACL log entries of this node.",
    "SETUSER <username> <attribute> [<attribute> ...]",
    "    Create or modify a user with the specified attributes.",
    "USERS",
    "    List all the registered usernames.",
    "WHOAMI",
    "    Return the current connection username.",
    "HELP",
    "    Prints this help.",
};

void reply_list(Session& session, const std::vector<std::string>& lines) {
  session.reply([&](Reply& reply) {
    reply.array(lines.size());
    for (const std::string& line : lines) reply.bulk(line);
  });
}

void acl_cat(Session& session, Arguments arguments) {
  std::vector<std::string> names;
  if (arguments.size() == 2) {
    names.assign(acl::categories().begin(), acl::categories().end());
    return reply_list(session, names);
  }
  const uint32_t category = acl::find_category(arguments[2]);
  if (category == 0) return session.reply_error(fmt::format("ERR Unknown category '{}'", shown(arguments[2])));
  for (const acl::Command& command : acl::commands()) {
    if ((command.categories & category) != 0) names.emplace_back(command.name);
  }
  reply_list(session, names);
}

void acl_deluser(Session& session, Arguments arguments) {
  std::vector<std::string> names(arguments.begin() + 2, arguments.end());
  if (std::find(names.begin(), names.end(), api::kDefaultUser) != names.end()) {
    return session.reply_error("ERR The 'default' user cannot be removed");
  }
  const uint64_t slot = session.open_slot();
  session.pause_requests();
  session.context().access->remove_users(
      session.context().loop, session.context().admin, client_of(session), std::move(names),
      [self = SessionPtr(&session), slot](const Result<size_t>& removed) {
        after_catalog_write(*self, removed.status(), [self, slot, removed](const Status& status) {
          self->resume_requests();
          self->complete(slot, [&](Reply& reply) {
            status.ok() ? reply.integer(static_cast<int64_t>(*removed)) : reply.error(status);
          });
        });
      });
}

void acl_dryrun(Session& session, Arguments arguments) {
  const access::AccountPtr account = session.context().access->table()->find(arguments[2]);
  if (account == nullptr) return session.reply_error(fmt::format("ERR User '{}' not found", shown(arguments[2])));
  const Arguments request = arguments.subspan(3);
  const Command* const command = find_command(request[0]);
  if (command == nullptr) return session.reply_error(fmt::format("ERR Command '{}' not found", shown(request[0])));
  const auto count = static_cast<int>(request.size());
  if (command->arity >= 0 ? count != command->arity : count < -command->arity) {
    return session.reply_error(fmt::format("ERR wrong number of arguments for '{}' command", command->name));
  }
  const acl::Use use = use_of(*command, request);
  const acl::Command& rule = acl::commands()[use.command];
  const acl::Decision decision = account->user.check(use);
  if (decision.ok() || rule.is_free) return session.reply([](Reply& reply) { reply.ok(); });
  std::string denied = fmt::format("This user has no permissions to run the '{}' command", rule.name);
  if (decision.verdict == acl::Verdict::kDeniedKey) {
    denied = fmt::format("This user has no permissions to access the '{}' key", use.keys[decision.place]);
  } else if (decision.verdict == acl::Verdict::kDeniedChannel) {
    denied = fmt::format("This user has no permissions to access the '{}' channel", use.channels[decision.place]);
  }
  session.reply([&](Reply& reply) { reply.bulk(denied); });
}

void acl_genpass(Session& session, Arguments arguments) {
  constexpr int64_t kBitsMax = 4096;
  int64_t bits = 256;
  if (arguments.size() == 3) {
    const std::optional<int64_t> given = parse_integer(arguments[2]);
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
}

void acl_getuser(Session& session, Arguments arguments) {
  const access::AccountPtr account = session.context().access->table()->find(arguments[2]);
  session.reply([&](Reply& reply) {
    if (account == nullptr) return reply.null();
    const acl::Rules& rules = account->rules();
    std::vector<std::string> flags = {rules.on ? "on" : "off"};
    if (rules.nopass) flags.emplace_back("nopass");
    for (const std::string& role : rules.roles) flags.push_back("as:" + role);
    reply.map(6);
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
      reply.map(3);
      describe_selector(reply, selector);
    }
  });
}

void acl_log(Session& session, Arguments arguments) {
  access::Access& access = *session.context().access;
  size_t count = 10;
  if (arguments.size() == 3 && equals_ignoring_case(arguments[2], "reset")) {
    access.forget_refusals();
    return session.reply([](Reply& reply) { reply.ok(); });
  }
  if (arguments.size() == 3) {
    const std::optional<int64_t> given = parse_integer(arguments[2]);
    if (!given) return session.reply_error(kNotInteger);
    count = static_cast<size_t>(std::max<int64_t>(0, *given));
  }
  std::vector<access::Refusal> refusals = access.refusals();
  refusals.resize(std::min(count, refusals.size()));
  const MonoTime now = session.context().loop.now();
  session.reply([&](Reply& reply) {
    constexpr std::string_view kReasons[] = {"auth", "command", "key", "channel"};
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
  if (!acl::is_user_name(arguments[2])) {
    return session.reply_error("ERR Usernames can't contain spaces or null characters");
  }
  const uint64_t slot = session.open_slot();
  session.pause_requests();
  session.context().access->change_user(
      session.context().loop, session.context().admin, client_of(session), std::string(arguments[2]),
      {arguments.begin() + 3, arguments.end()}, [self = SessionPtr(&session), slot](const Status& changed) {
        after_catalog_write(*self, changed, [self, slot](const Status& status) {
          self->resume_requests();
          self->complete(slot, [&](Reply& reply) { status.ok() ? reply.ok() : reply.error(status); });
        });
      });
}

void acl_users(Session& session, bool with_rules) {
  std::vector<std::string> lines;
  for (const auto& [name, account] : session.context().access->table()->all()) {
    lines.push_back(with_rules ? fmt::format("user {} {}", name, account->text) : name);
  }
  reply_list(session, lines);
}

struct AclSubcommand {
  std::string_view name;
  size_t words_min;  // with "ACL" and the name
  size_t words_max;
  void (*run)(Session& session, Arguments arguments);
};
constexpr AclSubcommand kAclSubcommands[] = {
    {"cat", 2, 3, acl_cat},
    {"deluser", 3, SIZE_MAX, acl_deluser},
    {"dryrun", 4, SIZE_MAX, acl_dryrun},
    {"genpass", 2, 3, acl_genpass},
    {"getuser", 3, 3, acl_getuser},
    {"help", 2, 2,
     [](Session& session, Arguments) { reply_list(session, {std::begin(kAclHelp), std::end(kAclHelp)}); }},
    {"list", 2, 2, [](Session& session, Arguments) { acl_users(session, true); }},
    {"load", 2, 2, [](Session& session, Arguments) { session.reply_error(kNoFile); }},
    {"log", 2, 3, acl_log},
    {"save", 2, 2, [](Session& session, Arguments) { session.reply_error(kNoFile); }},
    {"setuser", 3, SIZE_MAX, acl_setuser},
    {"users", 2, 2, [](Session& session, Arguments) { acl_users(session, false); }},
    {"whoami", 2, 2,
     [](Session& session, Arguments) { session.reply([&](Reply& reply) { reply.bulk(session.principal().name()); }); }},
};

}  // namespace

void cmd_acl(Session& session, Arguments arguments) {
  const std::string name = lower(arguments[1].substr(0, kShownBytesMax));
  const auto* const found = std::find_if(std::begin(kAclSubcommands), std::end(kAclSubcommands),
                                         [&](const AclSubcommand& each) { return each.name == name; });
  if (found == std::end(kAclSubcommands)) {
    return session.reply_error(fmt::format("ERR unknown subcommand '{}'. Try ACL HELP.", shown(arguments[1])));
  }
  if (arguments.size() < found->words_min || arguments.size() > found->words_max) {
    return session.reply_error(fmt::format("ERR wrong number of arguments for 'acl|{}' command", name));
  }
  if (session.context().access == nullptr && name != "whoami") {
    return session.reply_error("ERR this server has no users");
  }
  found->run(session, arguments);
}

// AUTH [user] password
void cmd_auth(Session& session, Arguments arguments) {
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
         [](Reply& reply) { reply.ok(); });
}

}  // namespace flux::server::resp
