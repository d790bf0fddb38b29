#include "server/http/user_routes.h"

#include <boost/json.hpp>

#include "server/change_json.h"
#include "server/http/json.h"

namespace flux::server::http {
namespace {

namespace json = boost::json;

void get_whoami(const Request& request, const LoopServices&, Respond respond) {
  json::object answer;
  add_bytes(answer, "name", request.client().user);
  respond({.body = pretty(std::move(answer))});
}

}  // namespace

void add_user_operations(Operations& operations) {
  operations.push_back({.method = "GET",
                        .path = "/whoami",
                        .what = "The name of the user who asks",
                        .handler = get_whoami,
                        .policy = {kAnyUser, kNoLine, kAddsNothing}});
}

}  // namespace flux::server::http
