// A table of commands. Each family declares its rows beside its handlers.
#pragma once

#include <array>
#include <deque>
#include <string>
#include <vector>

#include "commands/command.h"

namespace flux::commands {

struct Rows {
  Command& add(std::string_view name, std::string_view syntax, int arity, KeyPlaces keys, Rules rules, Handler run,
               std::string_view summary, const Particulars& particulars = {}) {
    return all.emplace_back(
        Command{rules, particulars, name, syntax, summary, group, run, arity, keys.first, keys.last, keys.step});
  }
  // For a command that only has subcommands. The table adds its HELP, with these rules.
  void add_container(std::string_view name, KeyPlaces keys, Rules rules, std::string_view summary,
                     const Particulars& particulars = {}) {
    add(name, "subcommand", -2, keys, rules, nullptr, summary, particulars);
  }

  std::string_view group;  // of the next rows, as COMMAND DOCS names it
  std::vector<Command> all;
};

// Immutable, so any thread may use it.
class Table {
 public:
  explicit Table(Rows rows);
  Table(const Table&) = delete;

  // Sorted by name, without subcommands.
  std::span<const Command> all() const { return commands_; }
  // Ignores case; null if there is no such command. Finds no subcommand.
  const Command* find(std::string_view name) const;
  // The row of a request: that of its subcommand, if it names one. REQUIRES: there is a word.
  const Command* find(Arguments words) const {
    const Command* const found = find(words.front());
    return found != nullptr && found->lacks_subcommand(words) ? &subcommand_of(*found, words[1]) : found;
  }

 private:
  // Returns the command itself if it has no such subcommand.
  static const Command& subcommand_of(const Command& command, std::string_view name);

  std::vector<Command> commands_;
  std::vector<Command> subcommands_;
  std::deque<std::string> names_of_help_;
  std::array<const Command*, 1'024> places_ = {};  // a hash table with linear probing
};

// The commands that need no connection. The RESP door adds the others.
Rows data_rows();
const Table& data_table();

// The families of data_rows().
void add_bit_commands(Rows& rows);
void add_hash_commands(Rows& rows);
void add_key_commands(Rows& rows);
void add_lcs_command(Rows& rows);
void add_object_commands(Rows& rows);
void add_plain_answers(Rows& rows);
void add_string_commands(Rows& rows);
void add_type_commands(Rows& rows);

}  // namespace flux::commands
