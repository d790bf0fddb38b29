#include "server/http/upkeep_routes.h"

#include <algorithm>
#include <boost/json.hpp>

#include "admin/views.h"
#include "api/backup_calls.h"
#include "api/limits.h"
#include "api/tool_calls.h"
#include "api/upkeep.h"
#include "server/http/json.h"
#include "server/http/metrics.h"
#include "server/http/tool_audit.h"

namespace flux::server::http {
namespace {

namespace json = boost::json;

using admin::hex_id;

json::value backups_json(const api::NodeStatus& status) {
  admin::Backups all;
  for (const auto& [id, report] : status.upkeep->backups) {
    const bool has_cut = report.complete_at != WallMillis();
    all.backups.push_back({id, report, has_cut ? status.now - std::min(report.complete_at, status.now) : 0});
  }
  if (status.upkeep->restore) all.restoring = hex_id(status.upkeep->restore->repository.value());
  return admin::to_json(std::move(all));
}

json::value timelines_json(const api::NodeStatus& status) {
  constexpr const char* kCauses[] = {"first_backup", "restore", "recovery"};
  json::array timelines;
  for (const api::Timeline& timeline : status.upkeep->timelines) {
    json::array forks, dropped, removed;
    for (const api::Fork& fork : timeline.forks) {
      forks.push_back(json::object{{"group", fork.group.value()},
                                   {"index", fork.last.index.value()},
                                   {"term", fork.last.term.value()},
                                   {"time_ms", fork.time.value()},
                                   {"node", fork.node.value()},
                                   {"verdict", api::name_of(fork.verdict)},
                                   {"missing_entries", fork.missing},
                                   {"last_contact_ms", fork.last_contact.value()}});
    }
    for (const GroupId group : timeline.dropped) dropped.push_back(group.value());
    for (const NodeId node : timeline.removed) removed.push_back(node.value());
    timelines.push_back(json::object{{"id", hex_id(timeline.id.value())},
                                     {"cause", kCauses[static_cast<size_t>(timeline.cause) - 1]},
                                     {"began_at_ms", timeline.began.value()},
                                     {"forks", std::move(forks)},
                                     {"dropped_groups", std::move(dropped)},
                                     {"removed_nodes", std::move(removed)}});
  }
  return json::object{{"cluster_id", status.cluster_id}, {"timelines", std::move(timelines)}};
}

json::value scrubs_json(const api::NodeStatus& status) {
  admin::Scrubs all{.every_ms = status.upkeep->scrub_every_ms, .groups = {}};
  for (const auto& [id, record] : status.upkeep->scrubs) all.groups.push_back({id, record, has_diverged(record)});
  return admin::to_json(std::move(all));
}

template <auto describe>
void get_upkeep(const Request&, const LoopServices& services, Respond respond) {
  services.admin->status([respond = std::move(respond)](const api::NodeStatus& status) mutable {
    if (status.upkeep == nullptr) return respond(error_response({ErrorCode::kUnsupported, "ask a node"}));
    respond({.body = pretty(describe(status))});
  });
}

// A backup tells as much.
bool only_describes(const Request& request) {
  if (request.body.size() > 1_KiB) return false;
  const Result<std::string_view> bytes = api::without_checksum(request.body);
  const Result<api::RestoreCall> call = read_fields<api::RestoreCall>(bytes.ok() ? *bytes : "", "a call");
  return call.ok() && (std::holds_alternative<api::GetState>(*call) || std::holds_alternative<api::CountKeys>(*call));
}

template <api::Tool tool>
void post_call(const Request& request, const LoopServices& services, Respond respond) {
  const Result<std::string_view> call = api::without_checksum(request.body);
  if (!call.ok()) return respond(error_response(invalid_argument(call.status().message())));
  access::AuditLine line =
      request.principal != nullptr ? audit_tool_call(*request.principal, tool, *call) : access::AuditLine();
  services.admin->call(tool, std::string(*call),
                       [line = std::move(line), respond = std::move(respond)](Result<std::string> answer) mutable {
                         line.end(answer.status());
                         if (!answer.ok()) return respond(error_response(answer.status()));
                         api::append_checksum(*answer);
                         respond({.content_type = "application/octet-stream", .body = std::move(answer).value()});
                       });
}

}  // namespace

void add_upkeep_operations(Operations& operations) {
  const auto add_get = [&](const char* path, std::string_view what, Operation::Handler handler,
                           Operation::Schema schema) {
    operations.push_back({.method = "GET",
                          .path = path,
                          .what = what,
                          .handler = handler,
                          .policy = {"info", kNoLine, kAddsNothing},
                          .answer_schema = std::move(schema)});
  };
  add_get("/cluster/backups", "The backups that agents have reported", get_upkeep<backups_json>,
          admin::schema_of<admin::Backups>);
  add_get("/cluster/timelines", "The restores and recoveries of the cluster", get_upkeep<timelines_json>, nullptr);
  add_get("/cluster/scrubs", "The newest comparison of each group's replicas", get_upkeep<scrubs_json>,
          admin::schema_of<admin::Scrubs>);
  const auto add_call = [&](api::Tool tool, std::string_view what, Operation::Handler handler, Policy policy,
                            size_t bytes_max) {
    operations.push_back({.method = "POST",
                          .path = std::string(api::path_of(tool)),
                          .what = what,
                          .handler = handler,
                          .policy = policy,
                          .body_type = "application/octet-stream",
                          .answer_type = "application/octet-stream",
                          .body_bytes_max = bytes_max});
  };
  using enum api::Tool;
  add_call(kBackup, "A call of 'fluxkv backup'", post_call<kBackup>, {"flux.backup", line_of_request(), kAddsNothing},
           1_MiB);
  add_call(kRestore, "A call of 'fluxkv restore'", post_call<kRestore>, {"flux.restore", line_of_request(), kAddsData},
           api::kEntryBytesMax);
  operations.back().serves_export = only_describes;
  add_call(kRecovery, "A call of 'fluxctl recover'", post_call<kRecovery>,
           {kAdministration, line_of_request("recover"), kAddsNothing}, 8_MiB);
}

}  // namespace flux::server::http
