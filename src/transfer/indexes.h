// Copies the definitions of indexes from a server with RediSearch or valkey-search.
#pragma once

#include <string>
#include <vector>

#include "base/status.h"
#include "tool/resp_client.h"

namespace flux::transfer {

// Returns the FT.CREATE of an index, from its FT.INFO in RESP2. What FluxKV lacks stays in it, to be refused by name.
std::vector<std::string> creation_of(const std::string& name, const tool::RespReply& info);

// Copies the indexes of the source's selected database. Returns a line for the user about each. kUnsupported if the
// node refuses one, unless `skips_unsupported`.
Result<std::string> copy_indexes(tool::RespClient& source, tool::RespClient& node, const std::string& keyspace,
                                 bool skips_unsupported);

}  // namespace flux::transfer
