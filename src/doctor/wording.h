// Pieces of the texts of findings.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "doctor/facts.h"

namespace flux::doctor {

// "a", "a and b", "a, b, c and 5 more".
std::string listed(const std::vector<std::string>& words);
std::string listed(const Facts& facts, const std::vector<NodeId>& nodes);
// "Group 1 has", "Groups 1 and 2 have".
std::string groups_that(const std::vector<GroupId>& groups, std::string_view singular, std::string_view plural);
// "40 seconds", "5 minutes", "3 hours", "12 days".
std::string roughly(Millis time);
// The text as one argument of a shell.
std::string shell_word(std::string_view text);
// `flag` with the HTTP addresses of the nodes that answer, and the flag for TLS if they use it.
std::string connection_flags(const Facts& facts, std::string_view flag);
// Control characters become \xHH.
std::string one_line(std::string_view text);

}  // namespace flux::doctor
