#include "commands/table.h"

#include <absl/strings/ascii.h>
#include <fmt/core.h>

#include <algorithm>

#include "commands/call.h"
#include "commands/syntax.h"

namespace flux::commands {
namespace {

constexpr size_t kLongestName = 32;

// The same for each letter case.
size_t hash_of_name(std::string_view name) {
  size_t hash = 0;
  for (const char c : name) hash = hash * 31 + (static_cast<uint8_t>(c) | 0x20);
  return hash;
}

std::string_view top_name_of(const Command& command) { return command.name.substr(0, command.name.find('|')); }

void cmd_help(Call& call, Arguments) {
  const Command& parent = call.command().top();
  call.answer([&](Reply& reply) {
    reply.array(2 * parent.subcommands.size() + 1);
    reply.simple(absl::AsciiStrToUpper(std::string(parent.name)) +
                 " <subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
    for (const Command& each : parent.subcommands) {
      reply.simple(usage_of(each).substr(parent.name.size() + 1));
      reply.simple(fmt::format("    {}", each.summary));
    }
  });
}

}  // namespace

Table::Table(Rows rows) {
  for (const Command& each : std::vector(rows.all)) {
    const auto is_own = [&](const Command& other) {
      return other.name != each.name && top_name_of(other) == each.name;
    };
    if (std::ranges::none_of(rows.all, is_own)) continue;
    rows.group = each.group;
    rows.add(names_of_help_.emplace_back(std::string(each.name) + "|help"), "", 2, kNoKeys, each.with(Effect::kNone),
             cmd_help, "Lists the subcommands.", {.keeps_caching = each.keeps_caching});
  }
  for (const Command& each : rows.all) (each.name == top_name_of(each) ? commands_ : subcommands_).push_back(each);
  std::ranges::sort(commands_, {}, &Command::name);
  FLUX_CHECK(commands_.size() < places_.size() / 3);
  FLUX_CHECK(std::ranges::adjacent_find(commands_, {}, &Command::name) == commands_.end());
  std::ranges::sort(subcommands_, {}, [](const Command& each) { return std::pair(top_name_of(each), each.name); });
  for (Command& command : commands_) {
    command.number = static_cast<size_t>(&command - commands_.data());
    command.rule = acl::find_command(command.name);
    command.audit = audit_of(command);
    const auto own = std::ranges::equal_range(subcommands_, command.name, {}, top_name_of);
    command.subcommands = {own.begin(), own.end()};
    for (Command& each : own) {
      each.number = command.number;
      each.rule = acl::find_command(command.name, each.name.substr(command.name.size() + 1));
      each.parent = &command;
      each.audit = audit_of(each);
    }
    size_t at = hash_of_name(command.name) % places_.size();
    while (places_[at] != nullptr) at = (at + 1) % places_.size();
    places_[at] = &command;
  }
}

const Command* Table::find(std::string_view name) const {
  if (name.size() > kLongestName) return nullptr;
  const auto same = [](char given, char known) {
    return given == known || (known >= 'a' && given == known - 'a' + 'A');
  };
  for (size_t at = hash_of_name(name) % places_.size(); places_[at] != nullptr; at = (at + 1) % places_.size()) {
    if (std::ranges::equal(name, places_[at]->name, same)) return places_[at];
  }
  return nullptr;
}

const Command& Table::subcommand_of(const Command& command, std::string_view name) {
  for (const Command& each : command.subcommands) {
    if (equals_ignoring_case(name, each.name.substr(command.name.size() + 1))) return each;
  }
  return command;
}

Rows data_rows() {
  Rows rows;
  for (const auto add : {add_bit_commands, add_hash_commands, add_key_commands, add_lcs_command, add_object_commands,
                         add_plain_answers, add_string_commands, add_type_commands}) {
    add(rows);
  }
  return rows;
}

const Table& data_table() {
  static const Table kTable(data_rows());
  return kTable;
}

}  // namespace flux::commands
