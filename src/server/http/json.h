// JSON for people to read.
#pragma once

#include <boost/json/value.hpp>
#include <string>

namespace flux::server::http {

// Indented by two spaces; members keep the order in which they were added.
std::string pretty(const boost::json::value& value);

}  // namespace flux::server::http
