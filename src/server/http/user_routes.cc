#include "server/http/user_routes.h"

#include <boost/json.hpp>

#include "server/change_json.h"
#include "server/http/json.h"

namespace flux::server::http {
namespace {

namespace json = boost::json;

void get_whoami(const Request& request, const LoopServices&, Respond respond) {
  json::object answer;
  add_bytes(answer, "name", request.client.user);
  respond({.body = pretty(std::move(answer))});
}

void get_users(const Request&, const LoopServices& services, Respond respond) {
  json::array users;
  if (services.access == nullptr) return respond(error_response({ErrorCode::kUnsupported, "ask a node"}));
  const std::shared_ptr<const access::UserTable> table = services.access->table();
  for (const auto& [name, account] : table->all()) {
    acl::Rules rules = account->rules();
    json::object user{{"on", rules.on}, {"needs_password", !rules.nopass}, {"passwords", rules.passwords.size()}};
    rules.passwords.clear();
    add_bytes(user, "name", name);
    add_bytes(user, "rules", rules.text());
    users.push_back(std::move(user));
  }
  respond({.body = pretty(json::object{{"users", std::move(users)}})});
}

}  // namespace

void add_user_operations(Operations& operations) {
  operations.push_back({.method = "GET",
                        .path = "/whoami",
                        .what = "The name of the user who asks",
                        .handler = get_whoami,
                        .command = kAnyUser});
  operations.push_back({.method = "GET",
                        .path = "/users",
                        .what = "The users and their rules, without their secrets",
                        .handler = get_users,
                        .command = "acl|list"});
}

}  // namespace flux::server::http
