#include "server/etcd_operations.h"

#include <fmt/core.h>

#include "api/key_text.h"
#include "api/system_keys.h"
#include "types/etcd/sending.h"

namespace flux::server {
namespace {

namespace store = types::etcd;

constexpr uint64_t kShownKeysMax = 100;
constexpr size_t kShownLeasesMax = 100;

// Calls done(Result<store::Reply>). A store that is being imported refuses, and tells only its head.
template <typename Request>
void ask_store(const LoopServices& services, std::string name, const Request& request, auto done) {
  if (!api::is_reserved(name)) name.insert(0, api::kReservedPrefix);
  const std::optional<api::KeyspaceRef> keyspace = services.admin->reserved_keyspace(name);
  if (!keyspace) return done(Status(ErrorCode::kNotFound, "there is no etcd store " + api::key_text(name)));
  store::send(*services.kv, store::Encoded::of({.timeline = services.admin->timeline()}, request),
              {.keyspace = *keyspace},
              [done = std::move(done)](const Result<std::string_view>& answer, const api::Position&) mutable {
                done(answer.ok() ? store::read_reply(*answer) : Result<store::Reply>(answer.status()));
              });
}

template <typename Answer>
Result<Answer> body_of(const Result<store::Reply>& reply) {
  FLUX_RETURN_IF_ERROR(reply.status());
  if (reply->refusal != store::Refusal::kNone) return Status(ErrorCode::kPrecondition, "the store is being imported");
  return read_fields<Answer>(reply->body, "the answer of an etcd store");
}

std::string lease_text(int64_t id) { return id == 0 ? "" : fmt::format("{:016x}", static_cast<uint64_t>(id)); }

void describe_head(const store::Head& head, admin::EtcdStore& view) {
  view.revision = static_cast<uint64_t>(head.revision);
  view.compacted = static_cast<uint64_t>(std::max<int64_t>(head.compacted, 0));
  view.keys = head.keys, view.leases = head.leases, view.bytes = head.bytes;
  view.is_importing = head.import.has_value();
}

void add_heads(const LoopServices& services, admin::EtcdStoreList list, size_t next, OperatorRow::Done done) {
  if (next == list.stores.size()) return done(admin::to_json(std::move(list)));
  const std::string name = list.stores[next].keyspace;
  ask_store(
      services, name, store::ReadHead(),
      [&services, list = std::move(list), next, done = std::move(done)](const Result<store::Reply>& reply) mutable {
        reply.ok() ? describe_head(reply->head, list.stores[next])
                   : void(list.stores[next].problem = reply.status().message());
        add_heads(services, std::move(list), next + 1, std::move(done));
      });
}

void add_clients(const api::Survey& survey, admin::EtcdStoreList& list) {
  for (const api::NodeAnswer& node : survey.nodes) {
    if (!node.report || !node.report->details) {
      list.missing_nodes.push_back(node.name);
      continue;
    }
    for (const api::StoreClients& clients : node.report->details->stores) {
      const auto found = std::ranges::find(list.stores, clients.keyspace, &admin::EtcdStore::keyspace);
      if (found != list.stores.end()) found->doors.push_back({node.name, clients.connections, clients.watchers});
    }
  }
}

}  // namespace

void list_etcd_stores(const OperatorRow::Call& call, const admin::Nothing&, OperatorRow::Done done) {
  const LoopServices& services = call.services;
  services.admin->cluster_part(
      {}, 0, 0, [&services, done = std::move(done)](const Result<api::ClusterView>& view) mutable {
        if (!view.ok()) return done(view.status());
        admin::EtcdStoreList list;
        for (const api::KeyspaceView& keyspace : view->keyspaces) {
          if (api::is_reserved(keyspace.name)) list.stores.push_back({.keyspace = keyspace.name});
        }
        if (list.stores.empty()) return done(admin::to_json(std::move(list)));
        services.admin->survey({.readiness = true}, [&services, list = std::move(list), done = std::move(done)](
                                                        const Status& status, const api::Survey* survey) mutable {
          if (survey == nullptr) return done(status);
          add_clients(*survey, list);
          add_heads(services, std::move(list), 0, std::move(done));
        });
      });
}

void show_etcd_store(const OperatorRow::Call& call, const admin::EtcdQuestion& request, OperatorRow::Done done) {
  const std::string end = api::after_prefix(request.prefix), from = std::max(request.prefix, request.from);
  const store::ReadKeys read{.range = {from, end.empty() ? store::Range::kNoEnd : end},
                             .limit = kShownKeysMax,
                             .values = false,
                             .counts = false};
  const auto add_leases = [](admin::EtcdContents contents,
                             const Result<store::Reply>& reply) -> Result<boost::json::object> {
    FLUX_TRY(const auto leases, body_of<std::vector<store::LeaseInfo>>(reply));
    for (const store::LeaseInfo& lease : std::span(leases).first(std::min(leases.size(), kShownLeasesMax))) {
      const uint64_t ticks = lease.due - std::min(lease.due, reply->head.tick + 1);
      contents.leases.push_back(
          {lease_text(lease.id), static_cast<uint64_t>(lease.seconds), ticks / store::kTicksInSecond});
    }
    return admin::to_json(std::move(contents));
  };
  ask_store(call.services, request.store, read,
            [&services = call.services, name = request.store, add_leases,
             done = std::move(done)](const Result<store::Reply>& reply) mutable {
              const Result<store::KeyPage> page = body_of<store::KeyPage>(reply);
              if (!page.ok()) return done(page.status());
              admin::EtcdContents contents{.next = page->resume.value_or("")};
              store::for_each_record<store::Entry>(page->entries, [&](const store::Entry& entry) {
                const store::State& state = entry.state;
                contents.keys.push_back({std::string(entry.key), static_cast<uint64_t>(state.at.revision),
                                         static_cast<uint64_t>(state.version), state.size, lease_text(state.lease)});
              });
              ask_store(services, name, store::ReadLeases(),
                        [contents, add_leases, done = std::move(done)](const Result<store::Reply>& leases) mutable {
                          done(add_leases(std::move(contents), leases));
                        });
            });
}

void bump_etcd_revision(const OperatorRow::Call& call, const admin::EtcdStoreName& request, OperatorRow::Done done) {
  access::AuditLine line(call.services.access->audit_log(), call.services.loop->wall_now(), call.by, "etcd/bump",
                         api::key_text(request.store));
  ask_store(call.services, request.store, store::Jump{.is_forced = true},
            [name = request.store, line = std::move(line),
             done = std::move(done)](const Result<store::Reply>& reply) mutable {
              const Status status = body_of<store::Nothing>(reply).status();
              line.end(status);
              if (!status.ok()) return done(status);
              admin::EtcdStore view{.keyspace = name};
              describe_head(reply->head, view);
              done(admin::to_json(std::move(view)));
            });
}

}  // namespace flux::server
