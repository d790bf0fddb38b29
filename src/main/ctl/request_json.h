// The write requests of a log as JSON. Keys and values are in the notation of api/key_text.h.
#pragma once

#include <boost/json/object.hpp>

#include "api/request_codec.h"

namespace flux::main::ctl {

// Adds "keyspace", "commands", and what else the request has. Returns false if it changes no key of a user.
bool add_request_fields(boost::json::object& line, const api::DecodedRequest& request);

}  // namespace flux::main::ctl
