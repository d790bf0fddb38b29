// Draws commands on the keys of one client: by the patterns of the model, and from the product's tables. So a new
// command is sent without a line here, unless its syntax is too unlikely to be found by chance; a test says when that
// is so.
#pragma once

#include <map>
#include <optional>
#include <set>

#include "actors/model.h"
#include "actors/resp_connection.h"
#include "base/rng.h"

namespace flux::sim {

struct DrawnCommand {
  model::Words words;
  std::set<std::string> keys;
  const model::Command* known = nullptr;  // null: the model cannot tell what the command does
  bool may_write = true;
  bool may_block = false;
};

// An EVAL that declares the keys of the command, runs it, and returns its reply.
model::Words in_script(const DrawnCommand& command);
// Sends the command alone, in a script or in a transaction, and returns its own reply.
RespReply ask_in_any_way(RespConnection& connection, const DrawnCommand& command, Rng& rng);

class CommandSource {
 public:
  // All keys begin with `prefix`. With `has_large_values`, some values grow so large that they are stored in parts.
  CommandSource(std::string prefix, bool has_large_values, Rng rng)
      : prefix_(std::move(prefix)), has_large_values_(has_large_values), rng_(rng) {}

  DrawnCommand draw_known();
  DrawnCommand draw_from_tables();
  // The rows of the tables that have keys. A name may stand twice.
  static std::vector<std::string_view> names();
  // `row`: a place in names(). Empty if no words were found that the command's parser takes.
  std::optional<DrawnCommand> draw_row(size_t row);

  // No later command has this key.
  void retire(const std::string& key);
  // The keys that commands may get now.
  std::vector<std::string> keys() const;
  // All words that a command from the tables may take for the name of a field.
  static const model::Words& vocabulary();

 private:
  // A pattern has words; a|b is one of them. <member>, <value>, <text>, <index>, <count> and <score> are drawn. Any
  // other <name> is a key that mostly meets the commands of this group. Words in [] come up to three times; words in {}
  // sometimes so often that they make a large value.
  DrawnCommand fill(std::string_view pattern);
  std::string draw_word(std::string_view token, DrawnCommand& command, bool is_large);
  std::string draw_key(std::string_view group);
  std::string draw_any_word();

  const std::string prefix_;
  const bool has_large_values_;
  Rng rng_;
  const bool has_numbers_as_members_ = Rng(rng_).chance(0.3);  // their pages are packed
  std::map<std::string, std::string> keys_;                    // by group and number
  uint64_t names_given_ = 0;
};

}  // namespace flux::sim
