// COMMAND: shows the table of commands.
#include <fmt/core.h>

#include <bit>

#include "base/glob.h"
#include "base/text.h"
#include "commands/syntax.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

void write_flags(Reply& reply, std::initializer_list<std::pair<std::string_view, bool>> flags) {
  reply.set(static_cast<size_t>(std::ranges::count(flags, true, [](const auto& flag) { return flag.second; })));
  for (const auto& [name, is_set] : flags) {
    if (is_set) reply.simple(name);
  }
}

void describe_command(Reply& reply, const Command& command) {
  reply.array(10);
  reply.bulk(command.name);
  reply.integer(command.arity);
  write_flags(reply, {{"write", command.effect == Effect::kWrite},
                      {"readonly", is_read(command.effect) && !command.names_channels()},
                      {"denyoom", command.may_add_data()},
                      {"movablekeys", command.has_movable_keys || command.runs_script()},
                      {"admin", command.is_in("admin")},
                      {"pubsub", command.names_channels()},
                      {"fast", command.is_in("fast")}});
  reply.integer(command.first_key);
  reply.integer(command.last_key);
  reply.integer(command.key_step);
  const uint32_t categories = acl::commands()[command.rule].categories;
  reply.set(static_cast<size_t>(std::popcount(categories)));
  for (size_t i = 0; i < acl::categories().size(); ++i) {
    if ((categories >> i & 1U) != 0) reply.simple(fmt::format("@{}", acl::categories()[i]));
  }
  reply.array(0);  // tips
  reply.array(0);  // key specifications
  reply.array(command.subcommands.size());
  for (const Command& each : command.subcommands) describe_command(reply, each);
}

void write_field(Reply& reply, std::string_view name, std::string_view value) {
  reply.bulk(name);
  reply.bulk(value);
}

// redis-cli makes its hints from these. A group stays one argument, because older hiredis reads only seven levels.
void document_arguments(Reply& reply, std::span<const commands::SyntaxPart> parts) {
  reply.bulk("arguments");
  reply.array(parts.size());
  for (const commands::SyntaxPart& part : parts) {
    reply.map(3);
    write_field(reply, "name", part.text);
    write_field(reply, "type", "string");
    reply.bulk("flags");
    write_flags(reply, {{"optional", part.is_optional}, {"multiple", part.repeats}});
  }
}

void document_command(Reply& reply, const Command& command) {
  reply.bulk(command.name);
  reply.map(6);
  write_field(reply, "summary", command.summary);
  write_field(reply, "since", "1.0.0");
  write_field(reply, "group", command.group);
  write_field(reply, "complexity", command.is_in("fast") ? "O(1) per key" : "O(N)");
  write_field(reply, "syntax", commands::usage_of(command));
  if (command.subcommands.empty()) return document_arguments(reply, commands::parts_of_syntax(command.syntax));
  reply.bulk("subcommands");
  reply.map(command.subcommands.size());
  for (const Command& each : command.subcommands) document_command(reply, each);
}

// No names: all commands. A name may be that of a subcommand, as in "config|get". An unknown one gives null.
std::vector<const Command*> named_commands(Arguments names) {
  std::vector<const Command*> found;
  for (const Command& each : command_table().all()) {
    if (names.empty()) found.push_back(&each);
  }
  for (const std::string_view name : names) {
    const size_t bar = name.find('|');
    const std::string_view words[] = {name.substr(0, bar), name.substr(bar + 1)};
    const Command* const command = command_table().find(Arguments(words, bar == std::string_view::npos ? 1 : 2));
    found.push_back(command != nullptr && equals_ignoring_case(command->name, name) ? command : nullptr);
  }
  return found;
}

void command_list(Session& session, Arguments filter) {
  const bool valid = filter.empty() || (filter.size() == 3 && equals_ignoring_case(filter[0], "filterby"));
  const auto by = [&](std::string_view kind) { return filter.size() == 3 && equals_ignoring_case(filter[1], kind); };
  if (!valid || (!filter.empty() && !by("module") && !by("aclcat") && !by("pattern"))) {
    return session.reply_error(kSyntaxError);
  }
  std::vector<std::string_view> names;
  const auto consider = [&](const Command& command) {
    const bool wanted = filter.empty() || (by("aclcat") && command.is_in(filter[2])) ||
                        (by("pattern") && glob_match(lower(filter[2].substr(0, kPatternBytesMax)), command.name));
    if (wanted) names.push_back(command.name);
  };
  for (const Command& command : command_table().all()) {
    consider(command);
    std::ranges::for_each(command.subcommands, consider);
  }
  session.reply([&](Reply& reply) {
    reply.array(names.size());
    for (const std::string_view name : names) reply.bulk(name);
  });
}

void command_count(Session& session, Arguments) {
  session.reply([](Reply& reply) { reply.integer(std::ssize(command_table().all())); });
}

void command_info(Session& session, Arguments names) {
  const std::vector<const Command*> commands = named_commands(names);
  session.reply([&](Reply& reply) {
    reply.array(commands.size());
    for (const Command* command : commands) command != nullptr ? describe_command(reply, *command) : reply.null();
  });
}

void command_docs(Session& session, Arguments names) {
  std::vector<const Command*> commands = named_commands(names);
  std::erase(commands, nullptr);
  session.reply([&](Reply& reply) {
    reply.map(commands.size());
    for (const Command* command : commands) document_command(reply, *command);
  });
}

// If Redis has no flags for the command, or its options decide them, they follow from the rights that it needs.
void write_key_with_flags(Reply& reply, const acl::Use& use, size_t place, bool writes) {
  const acl::Command& rule = acl::commands()[use.command];
  const uint8_t access = use.access != acl::Use::kAsListed ? use.access : place == 0 ? rule.first_key : rule.other_keys;
  const bool reads = (access & acl::kReads) != 0, changes = (access & acl::kWrites) != 0 && writes;
  reply.array(2);
  reply.bulk(use.keys[place]);
  const uint8_t listed = place == 0 ? rule.first_key_flags : rule.other_key_flags;
  if (listed == 0 || use.access != acl::Use::kAsListed) {
    const bool overwrites = changes && !reads && listed != 0;
    return write_flags(
        reply,
        {{"RO", !changes}, {"RW", changes && !overwrites}, {"OW", overwrites}, {"access", reads}, {"update", changes}});
  }
  reply.set(static_cast<size_t>(std::popcount(listed)));
  for (size_t i = 0; i < std::size(acl::kKeyFlags); ++i) {
    if ((listed >> i & 1) != 0) reply.simple(acl::kKeyFlags[i]);
  }
}

template <bool with_flags>
void command_getkeys(Session& session, Arguments request) {
  const Command* const command = command_table().find(request);
  if (command == nullptr || command->lacks_subcommand(request))
    return session.reply_error("ERR Invalid command specified");
  if ((command->first_key == 0 && !command->runs_script() && !command->has_movable_keys) || command->names_channels())
    return session.reply_error("ERR The command has no key arguments");
  if (!command->takes(request)) return session.reply_error("ERR Invalid number of arguments specified for command");
  const acl::Use use = use_of(*command, request);
  session.reply([&](Reply& reply) {
    reply.array((use.keys.size() + use.key_step - 1) / use.key_step);
    for (size_t i = 0; i < use.keys.size(); i += use.key_step)
      with_flags ? write_key_with_flags(reply, use, i, command->effect == Effect::kWrite && !command->is_read_only)
                 : reply.bulk(use.keys[i]);
  });
}

void cmd_command(Session& session, Arguments) { command_info(session, {}); }

}  // namespace

void add_table_commands(Rows& rows) {
  constexpr Rules kRules = kOfConnection.with(InScript::kUnsupported);
  rows.group = "server";
  add_command<cmd_command>(rows, "command", "", -1, kNoKeys, kRules, "Describes all commands.");
  add_subcommand<command_count>(rows, "command|count", "", 0, 0, kRules, "Returns the number of commands.");
  add_subcommand<command_docs>(rows, "command|docs", "[name ...]", 0, kMany, kRules,
                               "Returns the summaries and syntax of commands.");
  add_subcommand<command_getkeys<true>>(rows, "command|getkeysandflags", "command [argument ...]", 1, kMany, kRules,
                                        "Returns the keys of a request, and whether it reads or writes them.");
  add_subcommand<command_getkeys<false>>(rows, "command|getkeys", "command [argument ...]", 1, kMany, kRules,
                                         "Returns the keys of a request.");
  add_subcommand<command_info>(rows, "command|info", "[name ...]", 0, kMany, kRules,
                               "Returns the arity, flags and key positions of commands.");
  add_subcommand<command_list>(rows, "command|list", "[FILTERBY (MODULE|ACLCAT|PATTERN) value]", 0, kMany, kRules,
                               "Returns names of commands.");
}

}  // namespace flux::server::resp
