// Tells the commands that may add data from the others. A node without memory or disk refuses only the former.
#pragma once

#include <algorithm>

#include "server/resp/command.h"
#include "types/row.h"

namespace flux::server::resp {

inline bool may_add_data(const Command& command) {
  if (command.row != nullptr) return command.row->memory == types::kGrows;
  constexpr Handler kErasers[] = {cmd_del,     cmd_getdel,    cmd_hdel,    cmd_expire, cmd_expireat,
                                  cmd_pexpire, cmd_pexpireat, cmd_persist, cmd_getex};
  return command.effect == Effect::kWrite && command.first_key != 0 &&
         std::ranges::find(kErasers, command.handler) == std::end(kErasers);
}

}  // namespace flux::server::resp
