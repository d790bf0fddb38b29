#include "server/http/routes.h"

#include <fmt/format.h>
#include <prometheus/text_serializer.h>

#include <algorithm>
#include <boost/json.hpp>

#include "admin/changes.h"
#include "api/errors.h"
#include "api/key_text.h"
#include "api/limits.h"
#include "base/log.h"
#include "base/text.h"
#include "server/audited_requests.h"
#include "server/http/cluster_routes.h"
#include "server/http/command_route.h"
#include "server/http/console_routes.h"
#include "server/http/debug_routes.h"
#include "server/http/field_routes.h"
#include "server/http/index_routes.h"
#include "server/http/json.h"
#include "server/http/kv_routes.h"
#include "server/http/metrics.h"
#include "server/http/openapi.h"
#include "server/http/survey_routes.h"
#include "server/http/upkeep_routes.h"
#include "server/http/user_routes.h"
#include "server/http/watch_route.h"

namespace flux::server::http {
namespace {

namespace json = boost::json;

void respond_json(Respond& respond, json::object object, int status = 200) {
  respond({.status = status, .body = pretty(std::move(object))});
}

void respond_done(Respond& respond, const Status& status) {
  if (!status.ok()) return respond(error_response(status));
  respond_json(respond, {{"ok", true}});
}

void get_status(api::AdminService& admin, Respond respond) {
  admin.status(respond_with<api::NodeStatus>(std::move(respond)));
}

void get_ready(const Request& request, api::AdminService& admin, Respond respond) {
  const bool verbose = request.query.contains("verbose");
  const auto excluded = request.query.find("exclude");
  const std::string exclude = excluded == request.query.end() ? "" : excluded->second;
  admin.readiness([respond = std::move(respond), verbose, exclude](const std::vector<api::Check>& checks) mutable {
    bool ready = true;
    std::string lines;
    for (const api::Check& check : checks) {
      const bool counts = check.name != exclude;
      ready = ready && (check.ok || !counts);
      lines += (check.ok ? "[+]" : "[-]") + check.name + (counts ? "" : " excluded") +
               (check.ok ? " ok" : ": " + check.detail) + "\n";
    }
    std::string body = ready ? "ok\n" : "not ready\n";
    if (verbose || !ready) body = lines + body;
    respond({.status = ready ? 200 : 503, .content_type = "text/plain; charset=utf-8", .body = std::move(body)});
  });
}

void get_metrics(const LoopServices& services, const AddMetrics& add_metrics, Respond respond) {
  services.admin->status([&add_metrics, quotas = services.admin->quotas(), is_node = services.proxy == nullptr,
                          respond = std::move(respond)](const api::NodeStatus& status) mutable {
    MetricsBuilder builder;
    if (is_node) add_status_metrics(builder, status);
    add_quota_metrics(builder, quotas);
    std::vector<prometheus::MetricFamily> families = builder.take();
    if (add_metrics) add_metrics(families);
    respond({.content_type = "text/plain; version=0.0.4; charset=utf-8",
             .body = prometheus::TextSerializer().Serialize(families)});
  });
}

void get_version(api::AdminService& admin, Respond respond) {
  admin.status([respond = std::move(respond)](const api::NodeStatus& status) mutable {
    respond_json(respond, {{"name", "fluxkv"}, {"version", status.version}});
  });
}

void get_nodes(api::AdminService& admin, Respond respond) {
  admin.status([respond = std::move(respond)](const api::NodeStatus& status) mutable {
    json::array nodes;
    for (const api::NodeRecord& node : status.nodes) {
      nodes.push_back(json::object{{"name", node.name}, {"http_address", node.address(api::protocol::kHttp)}});
    }
    respond_json(respond, {{"cluster_id", status.cluster_id}, {"nodes", std::move(nodes)}});
  });
}

void post_transfer(const Request& request, api::AdminService& admin, Respond respond) {
  const Result<admin::TransferLeader> wanted = admin::parse_request<admin::TransferLeader>(request.body);
  if (!wanted.ok()) return respond(error_response(wanted.status()));
  admin.transfer_leader(wanted->group, wanted->target, [respond = std::move(respond)](const Status& status) mutable {
    respond_done(respond, status);
  });
}

void get_upgrade(api::AdminService& admin, Respond respond) {
  admin.upgrade_status(respond_with<api::UpgradeStatus>(std::move(respond)));
}

void post_finalize(const Request& request, api::AdminService& admin, Respond respond) {
  const Status is_empty = admin::Fields::read_request(request.body, [](admin::Fields&) {});
  if (!is_empty.ok()) return respond(error_response(is_empty));
  admin.finalize_upgrade(
      [respond = std::move(respond)](const Status& status) mutable { respond_done(respond, status); });
}

void post_clock_repair(const Request& request, api::AdminService& admin, Respond respond) {
  const Result<admin::RepairClock> wanted = admin::parse_request<admin::RepairClock>(request.body);
  if (!wanted.ok()) return respond(error_response(wanted.status()));
  admin.repair_clock(wanted->group, wanted->raise_to, respond_with<api::RepairStep>(std::move(respond)));
}

constexpr Parameter kIfMatch{"header", "If-Match", "Only if the key has this ETag; *: only if it exists"};

constexpr std::string_view kJson = "application/json";
constexpr std::string_view kBytes = "application/octet-stream";
constexpr std::string_view kText = "text/plain";

// Operations whose handlers need less than a route passes.
template <auto handler>
void with_admin(const Request&, const LoopServices& services, Respond respond) {
  handler(*services.admin, std::move(respond));
}
template <auto handler>
void with_request_and_admin(const Request& request, const LoopServices& services, Respond respond) {
  handler(request, *services.admin, std::move(respond));
}

void get_live(const Request&, const LoopServices&, Respond respond) {
  respond({.content_type = "text/plain; charset=utf-8", .body = "ok\n"});
}

void get_log(const Request&, const LoopServices&, Respond respond) {
  respond({.content_type = "text/plain; charset=utf-8", .body = log::recent_lines()});
}

void get_description(const Request&, const LoopServices&, Respond respond);

// The door carries it out itself (long_request.h).
Operation long_operation() {
  return {.method = "POST",
          .path = std::string(kLongPath),
          .what = "Carries out the request in the body, whose first line is its method and its target",
          .handler =
              [](const Request&, const LoopServices&, Respond respond) {
                respond(error_response(invalid_argument("a long request cannot carry another")));
              },
          .policy = {kRightsOfRequest, line_of_request(), kAddsData},
          .body_type = "application/octet-stream",
          .answer_type = "*/*",
          .body_bytes_max = api::kValueBytesMax + kLongLineBytesMax};
}

std::vector<Operation> all_operations() {
  std::vector<Operation> all = {
      {.method = "GET",
       .path = "/kv/{key}",
       .what = "Returns the value of a key",
       .handler = get_key,
       .policy = {"get", kNoLine, kAddsNothing},
       .parameters = {kKeyspace,
                      kConsistency,
                      kPosition,
                      {"header", "Cache-Control", "max-age=SECONDS: the value may be so old"},
                      {"header", "Flux-Degrade", "stale: any replica may answer if the group is unavailable"},
                      {"query", "at", "The value at this version or time"},
                      {"header", "Range", "bytes=FIRST-LAST: only this part of the value"},
                      kIfMatch,
                      {"header", "If-None-Match", "304 if the key has this ETag"}},
       .answer_type = kBytes},
      {.method = "PUT",
       .path = "/kv/{key}",
       .what = "Sets the value of a key",
       .handler = put_key,
       .policy = {"set", kNoLine, kAddsData},
       .parameters = {kKeyspace,
                      {"query", "ttl", "Milliseconds until the key expires; keep: as before"},
                      kIfMatch,
                      {"header", "If-None-Match", "*: only if there is no such key"},
                      kSession,
                      kDurability,
                      kPosition},
       .body_type = kBytes,
       .status = 204,
       .answer_type = {},
       .body_bytes_max = api::kWholeStringBytesMax},
      {.method = "DELETE",
       .path = "/kv/{key}",
       .what = "Deletes a key",
       .handler = delete_key,
       .policy = {"del", kNoLine, kAddsNothing},
       .parameters = {kKeyspace, kIfMatch, kSession, kDurability, kPosition},
       .status = 204,
       .answer_type = {}},
      {.method = "GET",
       .path = "/kv",
       .what = "Lists keys and values",
       .handler = list_keys,
       .policy = {"flux.scan", kNoLine, kAddsNothing},
       .parameters = {kKeyspace,
                      kConsistency,
                      {"query", "prefix", "Only keys that begin with this"},
                      {"query", "start", "The first key; only in a range keyspace"},
                      {"query", "match", "Only keys that match this pattern, as in SCAN"},
                      {"query", "end", "The end of the keys, excluded; only in a range keyspace"},
                      {"query", "limit", "The most items of a page, up to 10,000"},
                      {"query", "values", "no: only the keys; sizes: with the bytes of each value"},
                      {"query", "cursor", "The cursor of the page before"}}},
      {.method = "GET",
       .path = "/watch",
       .what = "Sends the changes of a keyspace as server-sent events",
       .handler = watch,
       .policy = {"flux.watch", line_of_request(), kAddsNothing},
       .parameters = {kKeyspace,
                      {"query", "prefix", "Only keys that begin with this"},
                      {"query", "from", "Changes after this version or time; without it, those from now on"},
                      {"query", "until", "now, a version or a time: ends there; without it, goes on"},
                      {"query", "snapshot", "yes: first all keys as they are, also again after a gap"},
                      {"query", "key", "Only this key"},
                      {"query", "begin", "no: 412 if the keyspace has no feed, instead of turning one on"},
                      {"query", "value_bytes_max", "Longer values are cut"},
                      {"header", "Last-Event-ID", "The id of the last event, to go on from there"},
                      {"header", "Flux-Timeline", "The timeline of that event, to be told of a failover since"}},
       .answer_type = "text/event-stream",
       .kind = Operation::Kind::kHasEffect},
      {.method = "POST",
       .path = "/session",
       .what = "Opens a session, for writes that are safe to repeat",
       .handler = open_session,
       .policy = {kAnyWriter, kNoLine, kAddsNothing}},
      {.method = "DELETE",
       .path = "/session/{session}",
       .what = "Ends a session",
       .handler = close_session,
       .policy = {kAnyWriter, kNoLine, kAddsNothing},
       .status = 204,
       .answer_type = {}},
      {.method = "GET",
       .path = "/status",
       .what = "Describes the node and its groups",
       .handler = with_admin<get_status>,
       .policy = {"info", kNoLine, kAddsNothing},
       .answer_schema = admin::schema_of<api::NodeStatus>},
      {.method = "GET",
       .path = "/",
       .what = "The same as /status",
       .handler = with_admin<get_status>,
       .policy = {"info", kNoLine, kAddsNothing},
       .answer_schema = admin::schema_of<api::NodeStatus>},
      {.method = "GET",
       .path = "/livez",
       .what = "Answers while the process does",
       .handler = get_live,
       .policy = {kNoLogin, kNoLine, kAddsNothing},
       .answer_type = kText},
      {.method = "GET",
       .path = "/readyz",
       .what = "Whether the node can serve",
       .handler = with_request_and_admin<get_ready>,
       .policy = {kNoLogin, kNoLine, kAddsNothing},
       .parameters = {{"query", "verbose", "Lists the checks"}, {"query", "exclude", "Skips a check"}},
       .answer_type = kText},
      {.method = "GET",
       .path = "/metrics",
       .what = "Metrics for Prometheus",
       .handler = nullptr,
       .policy = {"info", kNoLine, kAddsNothing},
       .answer_type = kText},
      {.method = "GET",
       .path = "/version",
       .what = "The version of the program",
       .handler = with_admin<get_version>,
       .policy = {"ping", kNoLine, kAddsNothing}},
      {.method = "GET",
       .path = "/nodes",
       .what = "The HTTP addresses of all nodes",
       .handler = with_admin<get_nodes>,
       .policy = {kAnyUser, kNoLine, kAddsNothing}},
      {.method = "GET",
       .path = "/openapi.json",
       .what = "This description",
       .handler = get_description,
       .policy = {"ping", kNoLine, kAddsNothing}},
      {.method = "GET",
       .path = "/debug/slow",
       .what = "The newest slow requests of this node, and where their time went",
       .handler = get_slow,
       .policy = {"slowlog|get", counted_line("SLOWLOG GET"), kAddsNothing},
       .answer_schema = admin::schema_of<admin::SlowRequests>},
      {.method = "GET",
       .path = "/debug/settings",
       .what = "The settings that the node was started with",
       .handler = get_settings,
       .policy = {"config|get", kNoLine, kAddsNothing}},
      {.method = "GET",
       .path = "/debug/log",
       .what = "The newest lines of the node's log",
       .handler = get_log,
       .policy = {"debug", counted_line("debug/log"), kAddsNothing},
       .answer_type = kText},
      {.method = "GET",
       .path = "/debug/profile",
       .what = "A profile of the CPU time of the next seconds, for pprof",
       .handler = get_profile,
       .policy = {"debug", line_for_each("debug/profile"), kAddsNothing},
       .parameters = {{"query", "seconds", "How long, from 1 to 60; default: 10"}},
       .answer_type = kBytes,
       .kind = Operation::Kind::kHasEffect},
      {.method = "GET",
       .path = "/cluster/upgrade",
       .what = "The cluster version, and the versions of all nodes and groups",
       .handler = with_admin<get_upgrade>,
       .policy = {"info", kNoLine, kAddsNothing},
       .answer_schema = admin::schema_of<api::UpgradeStatus>},
      {.method = "POST",
       .path = "/cluster/upgrade/finalize",
       .what = "Raises the cluster version; older releases cannot run afterwards",
       .handler = with_request_and_admin<post_finalize>,
       .policy = {kAdministration, line_for_each("upgrade/finalize"), kAddsNothing},
       .body_type = kJson},
      {.method = "POST",
       .path = "/cluster/clock/repair",
       .what = "Does one step of setting back the clock of a group that is far ahead",
       .handler = with_request_and_admin<post_clock_repair>,
       .policy = {kAdministration, line_for_each("clock/repair"), kAddsNothing},
       .body_type = kJson,
       .body_schema = admin::schema_of<admin::RepairClock>,
       .answer_schema = admin::schema_of<api::RepairStep>},
      {.method = "POST",
       .path = "/leader/transfer",
       .what = "Makes another node the leader of a group",
       .handler = with_request_and_admin<post_transfer>,
       .policy = {kAdministration, line_for_each("leader/transfer"), kAddsNothing},
       .body_type = kJson,
       .body_schema = admin::schema_of<admin::TransferLeader>}};
  add_cluster_operations(all);
  add_upkeep_operations(all);
  add_field_operations(all);
  add_command_operation(all);
  add_index_operations(all);
  add_survey_operations(all);
  add_user_operations(all);
  add_console_operations(all);
  all.push_back(long_operation());
  return all;
}

void get_description(const Request&, const LoopServices&, Respond respond) {
  static const std::string document = openapi(node_operations());
  respond({.body = document});
}

// A page in a browser near the node could otherwise change the cluster or its keys.
Response refuse_page() {
  Response response = error_response({ErrorCode::kInvalidArgument, "web pages may not change anything here"});
  response.status = 403;
  return response;
}

// The line has the fields of a change, and the outcome.
Respond with_line(const Policy& policy, const Request& request, Respond respond) {
  access::AuditLine line =
      request.principal != nullptr ? begin_line(policy.audit, *request.principal) : access::AuditLine();
  if (!line) return respond;
  return [line = std::move(line), body = request.body, respond = std::move(respond)](Response response) mutable {
    end_change(line, body, response.error.value_or(Status()));
    respond(std::move(response));
  };
}

Response refuse_path(const Operations& operations, std::string_view path) {
  std::vector<std::string_view> known;
  for (const Operation& each : operations) {
    if (known.empty() || known.back() != each.path) known.push_back(each.path);
  }
  return error_response(
      {ErrorCode::kNotFound, fmt::format("there is nothing at {}; the paths are {}", path, fmt::join(known, ", "))});
}

// Routes a request with "Flux-Require: leader" only if this node knows the controller's leader. So a client with
// several addresses need not wait at a node that is cut off. Status 421 tells it that another node may serve the
// request.
void route_if_led(const Operations& operations, Request request, const LoopServices& services,
                  const AddMetrics& add_metrics, Respond respond) {
  request.headers.erase("Flux-Require");
  services.admin->status([&operations, request = std::move(request), &services, &add_metrics,
                          respond = std::move(respond)](const api::NodeStatus& status) mutable {
    const auto control = std::ranges::find(status.groups, kControlGroup, &api::GroupStatus::id);
    if (control == status.groups.end() || control->leader != kNobody) {
      return route(operations, request, services, add_metrics, std::move(respond));
    }
    Response response = error_response({ErrorCode::kUnavailable, "this node knows no leader of the controller"});
    response.status = 421;
    respond(std::move(response));
  });
}

}  // namespace

const Operations& node_operations() {
  static const Operations all = all_operations();
  return all;
}

const Operation* find_operation(const Operations& operations, const Request& request) {
  const std::string_view method = request.method == "HEAD" ? "GET" : std::string_view(request.method);
  const auto found = std::find_if(operations.begin(), operations.end(), [&](const Operation& each) {
    return each.method == method && each.matches(request.path);
  });
  return found == operations.end() ? nullptr : &*found;
}

Status check_rights(const Operation* operation, const Request& request, access::Principal& principal) {
  if (operation != nullptr && operation->policy.right.kind() == kNoLogin) return {};
  const access::AccountPtr& account = principal.account();
  if (account == nullptr) return principal.refusal_of_stranger();
  if (operation == nullptr || account->user.may_everything()) return {};
  const Policy& policy = operation->policy;
  if (policy.right.kind() == kAnyUser || policy.right.kind() == kRightsOfRequest) return {};
  // route() judges such a request when it has the body.
  if (operation->serves_export != nullptr && account->user.may({.command = acl::find_command("flux.backup")}))
    return {};
  const auto parameter = [&](const char* name) {
    const auto given = request.query.find(name);
    return given == request.query.end() ? std::string_view() : std::string_view(given->second);
  };
  // Only SELECT leads out of the default keyspace.
  const std::string_view keyspace = parameter("keyspace");
  if (!keyspace.empty() && keyspace != api::kDefaultKeyspaceName) {
    FLUX_RETURN_IF_ERROR(principal.check({.command = acl::find_command("select"), .first_argument = keyspace}));
  }
  acl::Use use{.database = keyspace.empty() ? api::kDefaultKeyspaceName : keyspace};
  // The body of a gateway's form may name another keyspace, and a node judges the write.
  use.is_in_any_database = operation->path == kFormsPath && operation->method != "GET";
  if (const size_t brace = operation->path.find('{'); brace != std::string::npos) {
    const std::string_view rest = std::string_view(request.path).substr(brace);
    use.first_argument = rest.substr(0, rest.find('/'));
  }
  std::string_view key = request.key ? std::string_view(*request.key) : std::string_view();
  const bool watches_key = operation->handler == watch && request.query.contains("key");
  if (watches_key) key = parameter("key");
  use.are_prefixes = operation->handler == list_keys || (operation->handler == watch && !watches_key);
  if (use.are_prefixes) {
    const std::string_view range = acl::prefix_of_range(parameter("start"), parameter("end"));
    key = std::max(parameter("prefix"), range, [](auto a, auto b) { return a.size() < b.size(); });
  }
  if (request.key || watches_key || use.are_prefixes) use.keys = {&key, 1};
  if (policy.right.is("set")) use.access = acl::kWrites;
  if (request.key && request.query.contains("at")) {
    FLUX_RETURN_IF_ERROR(
        principal.check({.command = acl::find_command("flux.watch"), .database = use.database, .keys = use.keys}));
  }
  return check_right(policy, principal, use);
}

void route(const Operations& operations, const Request& request, const LoopServices& services,
           const AddMetrics& add_metrics, Respond respond) {
  if (services.proxy == nullptr && request.headers["Flux-Require"] == "leader") {
    return route_if_led(operations, request, services, add_metrics, std::move(respond));
  }
  const std::string_view method = request.method == "HEAD" ? "GET" : std::string_view(request.method);
  std::string allowed;
  for (const Operation& each : operations) {
    if (!each.matches(request.path)) continue;
    if (each.method != method) {
      allowed += fmt::format("{}{}", allowed.empty() ? "" : ", ", each.method == "GET" ? "GET, HEAD" : each.method);
      continue;
    }
    if (method != "GET" && request.is_from_page()) return respond(refuse_page());
    if (each.serves_export != nullptr && request.principal != nullptr && !each.serves_export(request)) {
      const Status right = check_right(each.policy, *request.principal);
      if (!right.ok()) return respond(error_response(right));
    }
    if (each.policy.audit.kind != kNoLine.kind) respond = with_line(each.policy, request, std::move(respond));
    if (each.handler == nullptr) return get_metrics(services, add_metrics, std::move(respond));
    return each.handler(request, services, std::move(respond));
  }
  if (allowed.empty()) return respond(refuse_path(operations, request.path));
  Response response = error_response({ErrorCode::kInvalidArgument, fmt::format("{} takes {}", request.path, allowed)});
  response.status = 405;
  response.headers.emplace_back("Allow", std::move(allowed));
  respond(std::move(response));
}

}  // namespace flux::server::http
