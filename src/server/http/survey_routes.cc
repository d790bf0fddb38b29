#include "server/http/survey_routes.h"

#include <algorithm>
#include <boost/json.hpp>
#include <functional>
#include <map>

#include "admin/views.h"
#include "api/key_text.h"
#include "api/survey.h"
#include "doctor/diagnosis.h"
#include "server/gather_facts.h"

namespace flux::server::http {
namespace {

namespace json = boost::json;

// A console asks often, so these answers are not indented.
Response compact(const json::object& answer) { return {.body = json::serialize(answer) + "\n"}; }

Response findings_response(doctor::Facts facts) {
  const doctor::Diagnosis diagnosis = doctor::diagnose(facts);
  admin::Diagnosis out{.state = std::string(name_of(diagnosis.state)), .summary = diagnosis.summary};
  for (const doctor::Finding& each : diagnosis.findings) {
    out.findings.push_back(
        {std::string(each.kind), std::string(name_of(each.severity)), each.title, each.cause, each.command});
  }
  for (api::GroupView& group : facts.cluster.groups) group.leader = facts.leader_of(group);
  out.now = facts.now;
  out.node = facts.self;
  out.nodes = std::move(facts.nodes);
  out.cluster = std::move(facts.cluster);
  return compact(admin::to_json(std::move(out)));
}

void get_findings(const Request& request, const LoopServices& services, Respond respond) {
  // The prefixes of keys need the right to the slow requests, which show keys.
  const access::AccountPtr account = request.principal != nullptr ? request.principal->account() : nullptr;
  const bool shows_keys = account != nullptr && account->user.may({.command = acl::find_command("slowlog|get")});
  gather_facts(services, [shows_keys, respond = std::move(respond)](Result<doctor::Facts> facts) mutable {
    if (!facts.ok()) return respond(error_response(facts.status()));
    for (api::NodeAnswer& node : facts->nodes) {
      if (node.report && !shows_keys) node.report->trouble.crossing.clear();
    }
    respond(findings_response(std::move(facts).value()));
  });
}

json::object samples_json(const api::Survey& survey) { return admin::to_json(admin::Samples{survey.nodes}); }

json::object load_json(const api::Survey& survey) { return admin::to_json(survey.load); }

json::object all_slow_json(const api::Survey& survey) {
  std::multimap<WallMillis, admin::SlowRequests::Request, std::greater<>> newest_first;
  for (const api::NodeAnswer& node : survey.nodes) {
    if (!node.report) continue;
    for (const api::SlowRequest& slow : node.report->slow)
      newest_first.insert({slow.at, {.slow = slow, .node = node.name}});
  }
  admin::SlowRequests all;
  for (auto& [at, request] : newest_first) all.requests.push_back(std::move(request));
  return admin::to_json(std::move(all));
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
  const auto add = [&](const char* path, std::string_view what, Operation::Handler handler, Policy policy,
                       Operation::Schema schema, std::vector<Parameter> parameters = {}) {
    operations.push_back({.method = "GET",
                          .path = path,
                          .what = what,
                          .handler = handler,
                          .policy = policy,
                          .parameters = std::move(parameters),
                          .is_untimed = true,
                          .answer_schema = std::move(schema)});
  };
  constexpr Parameter kAfter{"query", "after_ms", "Only what was measured after this time, in milliseconds since 1970"};
  const Policy description{"info", kNoLine, kAddsNothing};
  add("/cluster/findings", "How the cluster is, and what needs attention", get_findings, description,
      admin::schema_of<admin::Diagnosis>);
  add("/cluster/samples", "The last hour of each node's rate, latency, memory, disk and lag",
      get_measurements<&api::SurveyRequest::samples_after, samples_json>, description, admin::schema_of<admin::Samples>,
      {kAfter});
  add("/cluster/load", "The last hour of the load of the shards",
      get_measurements<&api::SurveyRequest::loads_after, load_json>, description, admin::schema_of<api::LoadMap>,
      {kAfter});
  add("/cluster/slow", "The newest slow requests of all nodes", get_all_slow,
      {"slowlog|get", counted_line("SLOWLOG GET"), kAddsNothing}, admin::schema_of<admin::SlowRequests>);
  // It shows keys, as the slow requests do.
  add("/cluster/locks", "The locks that transactions over groups hold, the oldest first", get_locks,
      {"slowlog|get", counted_line("txn/list"), kAddsNothing}, nullptr);
}

}  // namespace flux::server::http
