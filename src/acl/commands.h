// The commands and categories that rules can name: all of Redis 7.0, so that rules written for Redis work, and those of
// FluxKV, which begin with "flux.", and those of later releases that FluxKV has.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string_view>

namespace flux::acl {

// A command reads a key, writes it, or both. One that only asks whether a key exists does neither, as in Redis.
inline constexpr uint8_t kReads = 1;
inline constexpr uint8_t kWrites = 2;

struct Command {
  std::string_view name;  // lower case; a subcommand is "config|get"
  uint32_t categories;    // a bit for each of categories(), from the lowest
  uint8_t first_key;      // kReads, kWrites or both
  uint8_t other_keys;
  bool is_free;  // needs neither a login nor a permission, such as AUTH
  // A bit for each of kKeyFlags, from the lowest; none if Redis 7.0 lacks the command.
  uint8_t first_key_flags;
  uint8_t other_key_flags;
};

// The words of COMMAND GETKEYSANDFLAGS.
inline constexpr std::string_view kKeyFlags[] = {"RO", "RW", "OW", "RM", "access", "update", "insert", "delete"};

// The place of a command in commands().
using CommandId = uint16_t;
inline constexpr CommandId kNoCommand = UINT16_MAX;

// Sorted by name.
std::span<const Command> commands();
std::span<const std::string_view> categories();

// Ignores case; kNoCommand if there is no such command.
CommandId find_command(std::string_view name);
// The command or subcommand that a request means: its first word, and its second one if that names a subcommand.
CommandId find_command(std::string_view name, std::string_view subcommand);
// Whether the command's first argument names a subcommand. kNoCommand has none.
bool has_subcommands(CommandId id);
// A bit for Command::categories; ignores case; 0 if there is no such category.
uint32_t find_category(std::string_view name);

}  // namespace flux::acl
