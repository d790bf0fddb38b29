#include "gateway/routes.h"

#include <algorithm>

#include "gateway/form_routes.h"
#include "gateway/worker.h"
#include "server/http/routes.h"

namespace flux::gateway {
namespace {

namespace http = server::http;
using server::kNoLine, server::kNoLogin;
using enum server::Growth;

// These paths are the same as on a node.
constexpr std::string_view kNodePaths[] = {
    "/kv/{key}", "/kv",         "/watch",   "/session",        "/session/{session}", "/command",
    "/version",  "/debug/slow", "/indexes", "/indexes/{name}", "/search/{name}",     "/verify/{name}"};
constexpr std::string_view kProbePaths[] = {"/livez", "/readyz", "/metrics"};

// Larger values go to /kv/{key}, where nothing has to be decoded.
constexpr size_t kFormBytesMax = 4_MiB;
constexpr size_t kCallBytesMax = 4_MiB;

void get_health(const http::Request&, const server::LoopServices&, http::Respond respond) {
  respond({.body = "{\"status\":\"ok\"}\n"});
}

void get_description(const http::Request&, const server::LoopServices&, http::Respond respond) {
  static const std::string document = http::openapi(operations());
  respond({.body = document});
}

void serve_rpc(const http::Request& request, const server::LoopServices& services, http::Respond respond) {
  Worker& worker = Worker::of(services);
  // No node judges these requests.
  if (!worker.knows_rules()) {
    return respond(http::error_response(
        {ErrorCode::kUnavailable, "the gateway has not reached the cluster yet, which says who may call"}));
  }
  request.method == "POST" ? worker.invoker().call(request, std::move(respond)) : respond(worker.invoker().list());
}

http::Operations all_operations() {
  http::Operations all;
  for (http::Operation each : http::node_operations()) {
    each.is_probe = std::ranges::count(kProbePaths, each.path) > 0;
    if (each.is_probe || std::ranges::count(kNodePaths, each.path) > 0) all.push_back(std::move(each));
  }
  const std::string forms(http::kFormsPath);
  constexpr http::Parameter kKey{"query", "key", "The key"};
  all.push_back({.method = "GET",
                 .path = forms,
                 .what = "Returns the value of a key as JSON",
                 .handler = get_by_form,
                 .policy = {"get", kNoLine, kAddsNothing},
                 .parameters = {kKey}});
  all.push_back({.method = "POST",
                 .path = forms,
                 .what = "Sets a key: the fields key and value, as a form or as JSON",
                 .handler = set_by_form,
                 .policy = {"set", kNoLine, kAddsData},
                 .body_type = "application/json",
                 .body_bytes_max = kFormBytesMax});
  all.push_back({.method = "DELETE",
                 .path = forms,
                 .what = "Deletes a key",
                 .handler = delete_by_form,
                 .policy = {"del", kNoLine, kAddsNothing},
                 .parameters = {kKey}});
  all.push_back({.method = "GET",
                 .path = "/rpc",
                 .what = "Lists the gRPC methods that can be called",
                 .handler = serve_rpc,
                 .policy = {"flux.rpc", kNoLine, kAddsNothing}});
  all.push_back({.method = "POST",
                 .path = std::string(upstream::kRpcPath) + "{method}",
                 .what = "Calls a gRPC method, named as package.Service/Method, with its request as JSON",
                 .handler = serve_rpc,
                 .policy = {"flux.rpc", kNoLine, kAddsNothing},
                 .body_type = "application/json",
                 .body_bytes_max = kCallBytesMax});
  all.push_back({.method = "GET",
                 .path = "/health",
                 .what = "Answers while the process does",
                 .handler = get_health,
                 .policy = {kNoLogin, kNoLine, kAddsNothing},
                 .is_probe = true});
  all.push_back({.method = "GET",
                 .path = "/openapi.json",
                 .what = "This description",
                 .handler = get_description,
                 .policy = {"ping", kNoLine, kAddsNothing}});
  return all;
}

}  // namespace

const http::Operations& operations() {
  static const http::Operations all = all_operations();
  return all;
}

}  // namespace flux::gateway
