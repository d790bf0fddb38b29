#include "server/resp/operators/eviction_setting.h"

#include "server/resp/session.h"

namespace flux::server::resp {

std::string_view eviction_policy_name(const api::AdminService& admin, std::string_view keyspace) {
  const std::optional<api::KeyspaceRef> found = admin.keyspace(keyspace);
  return to_string(found ? admin.eviction_of(*found) : api::EvictionPolicy::kNoEviction);
}

void get_eviction_policy(Session& session, std::string_view command, PolicyDone done) {
  const std::string_view keyspace = session.keyspace_name();
  if (relay_of(session) == nullptr || !session.has_version(kVersion2)) {
    return done(eviction_policy_name(session.context().admin, keyspace));
  }
  RelayRequest request{.subscriber = 0, .words = {"config", "get", kEvictionSetting, keyspace}};
  if (command == "info") request.words = {"info", keyspace};
  relay_of(session)->send(request, std::move(done));
}

void set_eviction_policy(api::AdminService& admin, std::string_view keyspace, api::EvictionPolicy policy,
                         api::AdminDone done) {
  // Start-up scripts set what is set already.
  if (policy == api::EvictionPolicy::kNoEviction && admin.cluster_version() < kVersion2) return done({});
  admin.change_cluster(
      {.request = api::SetEviction{.keyspace = std::string(keyspace), .policy = policy}, .expected = {}},
      [done = std::move(done)](const api::ClusterReply& reply) mutable { done(reply.status); });
}

void set_eviction_policy(Session& session, api::EvictionPolicy policy, api::AdminDone done) {
  if (relay_of(session) == nullptr) {
    return set_eviction_policy(session.context().admin, session.keyspace_name(), policy, std::move(done));
  }
  relay_of(session)->send(
      {.subscriber = 0, .words = {"config", "set", kEvictionSetting, to_string(policy), session.keyspace_name()}},
      [done = std::move(done)](const Result<std::string_view>& answer) mutable { done(answer.status()); });
}

}  // namespace flux::server::resp
