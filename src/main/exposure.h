// Protected mode: a node that others can reach over the network must not let in strangers, and must not send passwords
// in clear text.
#pragma once

#include <vector>

#include "base/status.h"
#include "env/net.h"

namespace flux::main {

struct Protection {
  bool has_tls = false;
  bool has_password = false;
};

bool is_loopback(const std::string& host);

// kInvalidArgument, with the settings that help, if the node would listen on an address that is not its own host's.
Status check_exposure(const std::vector<env::Address>& listen, const Protection& protection);

}  // namespace flux::main
