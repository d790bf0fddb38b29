// Libraries of functions, at a server that speaks RESP.
#pragma once

#include <map>
#include <set>
#include <string>

#include "main/ctl/client.h"

namespace flux::main::transfer {

// The code of each library, by its name.
using Libraries = std::map<std::string, std::string>;

// The name in the first line of the code.
std::string library_name(std::string_view code);
// A server without FUNCTION has none.
Result<Libraries> list_libraries(ctl::RespClient& server);
// kPrecondition if the server has one of them with other code.
Status check_libraries_fit(ctl::RespClient& server, const Libraries& wanted);
// Gives the server `wanted`, and deletes those of `earlier` that are not among them.
Status set_libraries(ctl::RespClient& server, const Libraries& wanted, const std::set<std::string>& earlier = {});

}  // namespace flux::main::transfer
