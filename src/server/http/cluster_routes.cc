#include "server/http/cluster_routes.h"

#include "admin/changes.h"

namespace flux::server::http {
namespace {

constexpr std::string_view kPrefix = "/cluster/";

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

}  // namespace

void add_cluster_operations(Operations& operations) {
  operations.push_back({.method = "GET",
                        .path = "/cluster",
                        .what = "Describes the cluster",
                        .handler = get_cluster,
                        .command = "info",
                        .parameters = {{"query", "config", "The number of an older configuration"},
                                       {"query", "first_shard", "Leaves out so many shards"},
                                       {"query", "shards_max", "The most shards of the answer"}},
                        .answer_schema = admin::schema_of<api::ClusterView>});
  operations.push_back({.method = "GET",
                        .path = "/cluster/replication",
                        .what = "The mode of replication, and the lag of each standby and reader",
                        .handler = get_replication,
                        .command = "info",
                        .answer_schema = admin::schema_of<api::ReplicationStatus>});
  for (const admin::Change& row : admin::changes()) {
    operations.push_back({.method = "POST",
                          .path = std::string(kPrefix).append(row.path),
                          .what = row.summary,
                          .handler = post_cluster,
                          .command = kAdministration,
                          .body_type = "application/json",
                          .body_schema = [&row] { return admin::body_schema(row); },
                          .answer_schema = admin::schema_of<api::ClusterReply>});
  }
}

}  // namespace flux::server::http
