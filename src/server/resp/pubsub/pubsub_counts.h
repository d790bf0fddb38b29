// The replies of PUBSUB, which are the same in RESP2 and RESP3.
#pragma once

#include <string_view>

#include "server/resp/command.h"
#include "server/resp/pubsub/pubsub.h"

namespace flux::server::resp {

inline std::string_view subcommand_of(const Command& command) {
  return command.name.substr(command.name.find('|') + 1);
}

// `subcommand` is in lower case, and `words` follow it. `counts_all`: also the subscribers of other nodes and of
// gateways.
void write_pubsub_counts(Reply& reply, PubSub& pubsub, std::string_view subcommand, Arguments words, bool counts_all);

}  // namespace flux::server::resp
