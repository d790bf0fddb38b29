#include "gateway/form_routes.h"

#include <algorithm>
#include <boost/json.hpp>

#include "server/change_json.h"
#include "server/http/kv_routes.h"

namespace flux::gateway {
namespace {

namespace http = server::http;
namespace json = boost::json;

using Fields = std::map<std::string, std::string>;

// Millions of tiny fields would take much more memory and time than their text.
constexpr size_t kFieldsMax = 16;

Status add_json_fields(const std::string& body, Fields& fields) {
  const auto wrong = [] {
    return invalid_argument(R"(the body is not a JSON object of a few strings, such as {"key": "a", "value": "b"})");
  };
  json::parse_options options;
  options.max_depth = 1;
  json::error_code error;
  const json::value object = json::parse(body, error, {}, options);
  if (error || object.as_object().size() > kFieldsMax) return wrong();
  for (const auto& [name, value] : object.as_object()) {
    if (!value.is_string() && !value.is_int64()) return wrong();
    fields[name] = value.is_int64() ? std::to_string(value.as_int64()) : std::string(value.as_string());
  }
  return {};
}

Status add_body_fields(const http::Request& request, Fields& fields) {
  // `curl -d` calls everything a form, so the first character decides.
  const size_t first = request.body.find_first_not_of(" \t\r\n");
  if (first == std::string::npos) return {};
  if (request.body[first] == '{') return add_json_fields(request.body, fields);
  if (request.headers["Content-Type"].starts_with("multipart/")) {
    return invalid_argument("multipart forms are not supported; send application/x-www-form-urlencoded or JSON");
  }
  if (static_cast<size_t>(std::ranges::count(request.body, '&')) > kFieldsMax) {
    return invalid_argument("the form has too many fields; write '&' in a value as %26");
  }
  return http::parse_fields(request.body, true, fields);
}

// The same write as one for /kv/{key}. The door has not seen a key in the body, but a node judges every write.
Result<http::Request> to_write(const http::Request& request, bool has_value) {
  http::Request write{.key = request.key,
                      .query = request.query,
                      .headers = request.headers,
                      .trace = request.trace,
                      .principal = request.principal,
                      .policy = request.policy};
  FLUX_RETURN_IF_ERROR(add_body_fields(request, write.query));
  if (auto key = write.query.extract("key")) write.key = std::move(key.mapped());
  if (!write.key || write.key->empty()) return invalid_argument("the field 'key' is missing or empty");
  if (!has_value) return write;
  auto value = write.query.extract("value");
  if (!value) return invalid_argument("the field 'value' is missing");
  write.body = std::move(value.mapped());
  return write;
}

http::Respond with_success(http::Respond respond) {
  return [respond = std::move(respond)](http::Response response) mutable {
    if (!response.error) {
      response.status = 200;
      response.body = "{\"success\":true}\n";
    }
    respond(std::move(response));
  };
}

}  // namespace

void get_by_form(const http::Request& request, const server::LoopServices& services, http::Respond respond) {
  if (!request.key || request.key->empty()) {
    return respond(http::error_response(invalid_argument("the parameter 'key' is missing or empty")));
  }
  http::get_key(request, services, [respond = std::move(respond)](http::Response response) mutable {
    const bool is_found = response.status == 200;
    if (!is_found && !(response.error && response.error->message() == http::kNoSuchKey))
      return respond(std::move(response));
    json::object answer;
    server::add_bytes(answer, "value", response.body);
    answer["found"] = is_found;
    respond({.headers = std::move(response.headers), .body = json::serialize(answer) + "\n"});
  });
}

void set_by_form(const http::Request& request, const server::LoopServices& services, http::Respond respond) {
  const Result<http::Request> write = to_write(request, true);
  if (!write.ok()) return respond(http::error_response(write.status()));
  http::put_key(*write, services, with_success(std::move(respond)));
}

void delete_by_form(const http::Request& request, const server::LoopServices& services, http::Respond respond) {
  const Result<http::Request> write = to_write(request, false);
  if (!write.ok()) return respond(http::error_response(write.status()));
  http::delete_key(*write, services, with_success(std::move(respond)));
}

}  // namespace flux::gateway
