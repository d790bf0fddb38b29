// Libraries of functions, at a server that speaks RESP.
#pragma once

#include <map>
#include <set>
#include <string>

#include "tool/resp_client.h"

namespace flux::transfer {

// The code of each library, by its name.
using Libraries = std::map<std::string, std::string>;

// The name in the first line of the code.
std::string library_name(std::string_view code);
// A server without FUNCTION has none.
Result<Libraries> list_libraries(tool::RespClient& server);
// kPrecondition if the server has one of them with other code.
Status check_libraries_fit(tool::RespClient& server, const Libraries& wanted);
// Gives the server `wanted`, and deletes those of `earlier` that are not among them.
Status set_libraries(tool::RespClient& server, const Libraries& wanted, const std::set<std::string>& earlier = {});

}  // namespace flux::transfer
