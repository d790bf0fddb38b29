#include "server/http/cluster_routes.h"

#include <boost/json/serialize.hpp>
#include "admin/changes.h"
#include "server/operations.h"

namespace flux::server::http {
namespace {

constexpr std::string_view kPrefix = "/cluster/";
constexpr std::string_view kPreviewPrefix = "/preview/";

void get_cluster(const Request& request, const LoopServices& services, Respond respond) {
  const Result<uint64_t> num = request.number("config", 0);
  if (!num.ok()) {
    return respond(error_response(
        Status(ErrorCode::kInvalidArgument, "config must be the number of a configuration, as in /cluster?config=7")));
  }
  const Result<uint64_t> first = request.number("first_shard", 0), count = request.number("shards_max", SIZE_MAX);
  if (!first.ok() || !count.ok()) return respond(error_response(first.ok() ? count.status() : first.status()));
  services.admin->cluster_part(ConfigNum(*num), *first, *count, respond_with<api::ClusterView>(std::move(respond)));
}

void get_replication(const Request&, const LoopServices& services, Respond respond) {
  services.admin->replication_status(respond_with<api::ReplicationStatus>(std::move(respond)));
}

void post_cluster(const Request& request, const LoopServices& services, Respond respond) {
  const admin::Change& row = *admin::find_change(std::string_view(request.path).substr(kPrefix.size()));
  Result<api::ClusterChange> change = admin::parse_change(row, request.body);
  if (!change.ok()) return respond(error_response(change.status()));
  services.admin->change_cluster(std::move(change).value(),
                                 [respond = std::move(respond)](const api::ClusterReply& reply) mutable {
                                   if (!reply.status.ok()) return respond(error_response(reply.status));
                                   respond({.body = pretty(admin::to_json(reply))});
                                 });
}

void post_preview(const Request& request, const LoopServices& services, Respond respond) {
  const admin::Change* const row = admin::find_change(std::string_view(request.path).substr(kPreviewPrefix.size()));
  Result<api::ClusterChange> change =
      row != nullptr ? admin::parse_change(*row, request.body) : invalid_argument("there is no such change");
  if (!change.ok()) return respond(error_response(change.status()));
  change->is_preview = true;
  services.admin->change_cluster(std::move(change).value(),
                                 [respond = std::move(respond)](const api::ClusterReply& reply) mutable {
                                   respond({.body = pretty(boost::json::object{{"refusal", reply.status.message()}})});
                                 });
}

void run_operator_row(const Request& request, const LoopServices& services, Respond respond) {
  const OperatorRow& row = *std::ranges::find(operator_rows(), request.path, &OperatorRow::path);
  boost::json::object query;
  // A route without fields takes any query, such as one that defeats a cache.
  if (!row.request_schema().at("properties").get_object().empty()) {
    for (const auto& [name, value] : request.query) query[name] = value;
  }
  row.run({services, request.client()}, row.method == "GET" ? serialize(query) : request.body,
          [respond = std::move(respond)](Result<boost::json::object> answer) mutable {
            respond(answer.ok() ? Response{.body = pretty(*std::move(answer))} : error_response(answer.status()));
          });
}

Operation operation_of(const OperatorRow& row) {
  Operation operation{.method = row.method,
                      .path = std::string(row.path),
                      .what = row.summary,
                      .handler = run_operator_row,
                      .policy = row.policy,
                      .is_untimed = true,
                      .answer_schema = row.answer_schema};
  if (row.method == "POST") operation.body_type = "application/json", operation.body_schema = row.request_schema;
  const boost::json::object fields = row.request_schema().at("properties").get_object();
  if (fields.contains("node")) operation.parameters = {{"query", "node", "Name or id of the node"}};
  if (fields.contains("prefix")) {
    operation.parameters = {{"query", "store", "Name of the store"},
                            {"query", "prefix", "Only the keys that begin so"},
                            {"query", "from", "The field `next` of the page before"}};
  }
  return operation;
}

// Who may report a backup may as well withdraw its report.
bool forgets_one_backup(const Request& request) {
  const Result<api::ClusterChange> change = admin::parse_change(admin::change_of(api::ForgetBackups()), request.body);
  return change.ok() && std::get<api::ForgetBackups>(change->request).repository != 0;
}

}  // namespace

void add_cluster_operations(Operations& operations) {
  for (const OperatorRow& row : operator_rows()) operations.push_back(operation_of(row));
  operations.push_back({.method = "GET",
                        .path = "/cluster",
                        .what = "Describes the cluster",
                        .handler = get_cluster,
                        .policy = {"info", kNoLine, kAddsNothing},
                        .parameters = {{"query", "config", "The number of an older configuration"},
                                       {"query", "first_shard", "Leaves out so many shards"},
                                       {"query", "shards_max", "The most shards of the answer"}},
                        .answer_schema = admin::schema_of<api::ClusterView>});
  operations.push_back({.method = "GET",
                        .path = "/cluster/replication",
                        .what = "The mode of replication, and the lag of each standby and reader",
                        .handler = get_replication,
                        .policy = {"info", kNoLine, kAddsNothing},
                        .answer_schema = admin::schema_of<api::ReplicationStatus>});
  operations.push_back({.method = "POST",
                        .path = std::string(kPreviewPrefix) + "{change}",
                        .what = "Why the cluster would refuse a change such as node/drain; changes nothing",
                        .handler = post_preview,
                        .policy = {kAdministration, kNoLine, kAddsNothing},
                        .body_type = "application/json"});
  for (const admin::Change& row : admin::changes()) {
    operations.push_back({.method = "POST",
                          .path = std::string(kPrefix).append(row.path),
                          .what = row.summary,
                          .handler = post_cluster,
                          .policy = {kAdministration, line_for_each(row.path), kAddsNothing},
                          .body_type = "application/json",
                          .body_schema = [&row] { return admin::body_schema(row); },
                          .answer_schema = admin::schema_of<api::ClusterReply>});
    if (std::holds_alternative<api::ForgetBackups>(row.request)) operations.back().serves_export = forgets_one_backup;
  }
}

}  // namespace flux::server::http
