#include "server/http/survey_routes.h"

#include <algorithm>
#include <boost/json.hpp>
#include <functional>
#include <map>

#include "api/key_text.h"
#include "api/survey.h"
#include "doctor/diagnosis.h"
#include "server/gather_facts.h"
#include "server/http/debug_routes.h"
#include "server/http/json.h"

namespace flux::server::http {
namespace {

namespace json = boost::json;

// A console asks often, so these answers are not indented.
Response compact(const json::object& answer) { return {.body = json::serialize(answer) + "\n"}; }

json::object vitals_json(const api::NodeAnswer& node) {
  json::object out{{"id", node.node.value()}, {"name", node.name}, {"answers", node.answers}};
  if (!node.report) return out;
  out["release"] = node.report->release;
  out["uptime_seconds"] = node.report->uptime_seconds;
  out["memory_used_bytes"] = node.report->memory_bytes;
  out["memory_max_bytes"] = node.report->memory_max_bytes;
  if (node.report->disk_free_bytes) out["disk_free_bytes"] = *node.report->disk_free_bytes;
  return out;
}

Response findings_response(doctor::Facts facts) {
  const doctor::Diagnosis diagnosis = doctor::diagnose(facts);
  json::array findings, nodes;
  for (const doctor::Finding& finding : diagnosis.findings) {
    findings.push_back(json::object{{"kind", finding.kind},
                                    {"severity", name_of(finding.severity)},
                                    {"title", finding.title},
                                    {"cause", finding.cause},
                                    {"command", finding.command}});
  }
  for (const api::NodeAnswer& node : facts.nodes) nodes.push_back(vitals_json(node));
  for (api::GroupView& group : facts.cluster.groups) group.leader = facts.leader_of(group);
  return compact({{"state", name_of(diagnosis.state)},
                  {"summary", diagnosis.summary},
                  {"findings", std::move(findings)},
                  {"now_ms", facts.now.value()},
                  {"node_id", facts.self.value()},
                  {"nodes", std::move(nodes)},
                  {"cluster", http::to_json(facts.cluster)}});
}

void get_findings(const Request&, const LoopServices& services, Respond respond) {
  gather_facts(services, [respond = std::move(respond)](Result<doctor::Facts> facts) mutable {
    respond(facts.ok() ? findings_response(std::move(facts).value()) : error_response(facts.status()));
  });
}

json::object samples_json(const api::Survey& survey) {
  constexpr std::pair<const char*, uint64_t api::Sample::*> kSeries[] = {
      {"requests_per_second", &api::Sample::requests_per_second},
      {"request_p50_us", &api::Sample::request_p50_us},
      {"request_p99_us", &api::Sample::request_p99_us},
      {"sync_p99_us", &api::Sample::sync_p99_us},
      {"memory_bytes", &api::Sample::memory_bytes},
      {"disk_free_bytes", &api::Sample::disk_free_bytes},
      {"lag_us", &api::Sample::lag_us}};
  json::array nodes;
  for (const api::NodeAnswer& node : survey.nodes) {
    if (!node.report) continue;
    json::object out{{"id", node.node.value()}, {"name", node.name}};
    json::array& times = out["at_ms"].emplace_array();
    for (const api::Sample& sample : node.report->samples) times.push_back(sample.at.value());
    for (const auto& [name, member] : kSeries) {
      json::array& values = out[name].emplace_array();
      for (const api::Sample& sample : node.report->samples) values.push_back(sample.*member);
    }
    nodes.push_back(std::move(out));
  }
  return {{"interval_ms", api::kSampleInterval.count()}, {"nodes", std::move(nodes)}};
}

json::object load_json(const api::Survey& survey) {
  json::array rows, columns;
  for (const api::LoadMap::Row& row : survey.load.rows) {
    rows.push_back(json::object{{"first_shard", row.first.value()},
                                {"last_shard", row.last.value()},
                                {"shards", row.shards},
                                {"keyspace", row.keyspace},
                                {"group", row.group.value()}});
  }
  for (const auto& [at, operations] : survey.load.columns) {
    columns.push_back(json::object{{"at_ms", at.value()},
                                   {"operations_per_second", json::array(operations.begin(), operations.end())}});
  }
  return {{"interval_ms", api::kLoadInterval.count()}, {"rows", std::move(rows)}, {"columns", std::move(columns)}};
}

json::object all_slow_json(const api::Survey& survey) {
  std::multimap<WallMillis, json::object, std::greater<>> newest_first;
  for (const api::NodeAnswer& node : survey.nodes) {
    if (!node.report) continue;
    for (const api::SlowRequest& slow : node.report->slow) {
      newest_first.emplace(slow.at, slow_request_json(slow))->second["node"] = node.name;
    }
  }
  json::array requests;
  for (auto& [at, request] : newest_first) requests.push_back(std::move(request));
  return {{"requests", std::move(requests)}};
}

json::object locks_json(const api::Survey& survey) {
  std::multimap<uint64_t, json::object, std::greater<>> oldest_first;
  json::array silent;
  for (const api::NodeAnswer& node : survey.nodes) {
    if (!node.answers) silent.emplace_back(node.name);
    if (!node.report) continue;
    for (const api::ShownLock& lock : node.report->locks) {
      const bool has_key = api::keyspace_at(lock.first_key).has_value() && lock.keys > 0;
      oldest_first.emplace(lock.age_ms,
                           json::object{{"transaction", lock.id},
                                        {"group", lock.group.value()},
                                        {"coordinator", lock.coordinator.value()},
                                        {"age_ms", lock.age_ms},
                                        {"keys", lock.keys},
                                        {"ranges", lock.ranges},
                                        {"first_key", has_key ? api::key_text(api::decoded_key(lock.first_key)) : ""}});
    }
  }
  json::array locks;
  for (auto& [age, lock] : oldest_first) locks.push_back(std::move(lock));
  return {{"locks", std::move(locks)}, {"silent_nodes", std::move(silent)}};
}

template <auto describe>
void answer_survey(const api::SurveyRequest& wanted, const LoopServices& services, Respond respond) {
  services.admin->survey(wanted,
                         [respond = std::move(respond)](const Status& status, const api::Survey* survey) mutable {
                           respond(survey != nullptr ? compact(describe(*survey)) : error_response(status));
                         });
}

// `after` is the member of the request that the parameter after_ms sets.
template <auto after, auto describe>
void get_measurements(const Request& request, const LoopServices& services, Respond respond) {
  if (Status status = request.check_parameters({"after_ms"}); !status.ok()) return respond(error_response(status));
  const Result<uint64_t> millis = request.number("after_ms", 0);
  if (!millis.ok()) return respond(error_response(millis.status()));
  api::SurveyRequest wanted;
  wanted.*after = WallMillis(*millis);
  answer_survey<describe>(wanted, services, std::move(respond));
}

void get_all_slow(const Request&, const LoopServices& services, Respond respond) {
  answer_survey<all_slow_json>({.slow_requests = true}, services, std::move(respond));
}

void get_locks(const Request&, const LoopServices& services, Respond respond) {
  answer_survey<locks_json>({}, services, std::move(respond));
}

}  // namespace

void add_survey_operations(Operations& operations) {
  const auto add = [&](const char* path, std::string_view what, Operation::Handler handler, std::string_view right,
                       std::vector<Parameter> parameters = {}) {
    operations.push_back({.method = "GET",
                          .path = path,
                          .what = what,
                          .handler = handler,
                          .command = right,
                          .parameters = std::move(parameters),
                          .is_untimed = true});
  };
  constexpr Parameter kAfter{"query", "after_ms", "Only what was measured after this time, in milliseconds since 1970"};
  add("/cluster/findings", "How the cluster is, and what needs attention", get_findings, "info");
  add("/cluster/samples", "The last hour of each node's rate, latency, memory, disk and lag",
      get_measurements<&api::SurveyRequest::samples_after, samples_json>, "info", {kAfter});
  add("/cluster/load", "The last hour of the load of the shards",
      get_measurements<&api::SurveyRequest::loads_after, load_json>, "info", {kAfter});
  add("/cluster/slow", "The newest slow requests of all nodes", get_all_slow, "slowlog");
  // It shows keys, as the slow requests do.
  add("/cluster/locks", "The locks that transactions over groups hold, the oldest first", get_locks, "slowlog");
}

}  // namespace flux::server::http
