#include "server/http/openapi.h"

#include <boost/json.hpp>

#include "base/text.h"

namespace flux::server::http {
namespace {

namespace json = boost::json;

json::object text_schema() { return {{"type", "string"}}; }

json::object content(std::string_view type, const Operation::Schema& schema) {
  if (schema) return {{type, {{"schema", schema()}}}};
  const bool is_json = type == "application/json";
  return {{type, {{"schema", is_json ? json::object{{"type", "object"}} : text_schema()}}}};
}

json::object describe(const Operation& operation) {
  json::array parameters;
  if (const size_t brace = operation.path.find('{'); brace != std::string::npos) {
    parameters.push_back({{"name", operation.path.substr(brace + 1, operation.path.size() - brace - 2)},
                          {"in", "path"},
                          {"required", true},
                          {"schema", text_schema()}});
  }
  for (const Parameter& each : operation.parameters) {
    parameters.push_back({{"name", each.name}, {"in", each.in}, {"description", each.what}, {"schema", text_schema()}});
  }
  std::string id = lower(operation.method);
  for (const char c : operation.path) {
    if (c == '/' || c == '-') id += '_';
    if (c >= 'a' && c <= 'z') id += c;
  }
  json::object success{{"description", "Done"}};
  if (!operation.answer_type.empty()) success["content"] = content(operation.answer_type, operation.answer_schema);
  json::object out{{"operationId", id}, {"summary", operation.what}};
  if (operation.policy.right.kind() == kNoLogin) out["security"] = json::array();
  if (!parameters.empty()) out["parameters"] = std::move(parameters);
  if (!operation.body_type.empty()) {
    out["requestBody"] = {{"content", content(operation.body_type, operation.body_schema)}};
  }
  out["responses"] = {{std::to_string(operation.status), std::move(success)},
                      {"4XX", {{"$ref", "#/components/responses/Error"}}},
                      {"5XX", {{"$ref", "#/components/responses/Error"}}}};
  return out;
}

}  // namespace

bool Operation::matches(std::string_view request_path) const {
  const size_t brace = path.find('{');
  return brace == std::string::npos ? request_path == path
                                    : request_path.starts_with(std::string_view(path).substr(0, brace));
}

std::string openapi(const std::vector<Operation>& operations) {
  json::object paths;
  for (const Operation& operation : operations) {
    json::value& path = paths[operation.path];
    if (path.is_null()) path = json::object();
    path.as_object()[lower(operation.method)] = describe(operation);
  }
  const json::object error{{"type", "object"},
                           {"properties",
                            {{"error",
                              {{"type", "object"},
                               {"properties",
                                {{"code", text_schema()},
                                 {"message", text_schema()},
                                 {"outcome", {{"type", "string"}, {"enum", json::array{"not_done", "unknown"}}}}}}}}}}};
  return json::serialize(json::object{
             {"openapi", "3.1.0"},
             {"info",
              {{"title", "FluxKV"},
               {"version", "1"},
               {"description", "Keys and the administration of a cluster. docs/protocols/http.md explains each part."},
               {"license", {{"name", "Apache-2.0"}, {"identifier", "Apache-2.0"}}}}},
             {"servers", json::array{{{"url", "/"}}}},
             // Without credentials, a client may do what the default user may.
             {"security", json::array{json::object(), {{"basic", json::array()}}, {{"token", json::array()}}}},
             {"paths", std::move(paths)},
             {"components",
              {{"securitySchemes",
                {{"basic", {{"type", "http"}, {"scheme", "basic"}}},
                 {"token", {{"type", "http"}, {"scheme", "bearer"}}}}},
               {"responses",
                {{"Error",
                  {{"description", "Not done, or the outcome is unknown"},
                   {"content", {{"application/json", {{"schema", error}}}}}}}}}}}}) +
         "\n";
}

}  // namespace flux::server::http
