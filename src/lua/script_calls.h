// These functions find the calls of commands in the text of a script, without running it.
#pragma once

#include <optional>
#include <string_view>
#include <vector>

namespace flux::lua {

// A call of redis.call or redis.pcall.
struct VisibleCall {
  std::string_view command;
  // For each argument after the name of the command: whether it is certainly an element of KEYS. A last one may stand
  // for several, as unpack() does.
  std::vector<bool> is_declared;
};

// nullopt: there may be other calls, for example through an alias, or of a computed command. The views point into
// `text`. Takes linear time, and any text. It assumes that the script does not change KEYS.
std::optional<std::vector<VisibleCall>> find_calls(std::string_view text);

// For each call of SELECT, MOVE or COPY with DB, the number or string that names the database. Empty if it is computed.
std::vector<std::string_view> find_selections(std::string_view text);

}  // namespace flux::lua
